use std::{path::Path, process::Command};

use proptest::prelude::*;
use tempfile::TempDir;

use super::*;

#[track_caller]
fn check(text: &str, expected: Result<&[&str], &str>) {
    let found = parse(text);
    assert_eq!(
        found,
        expected.map(|hosts| hosts.iter().map(ToString::to_string).collect()).map_err(str::to_owned)
    );
}

#[test]
fn parses_atoms_and_ignores_comments_and_duplicates() {
    check("", Ok(&[]));
    check("% nothing\n\n", Ok(&[]));
    check(
        "'db1.example'.\ndb2.% two\n  '10.0.0.7' .  'fd00::1'.\ndb2.",
        Ok(&["db1.example", "db2", "10.0.0.7", "fd00::1"]),
    );
}

#[test]
fn reports_syntax_errors_with_their_line() {
    for entry in ["\"db2\".", "db1.example.", "db1", "my-host.", "'db1.", "10.0.0.7.", "['db1'].", "'a\\n'."]
    {
        check(
            &format!("db0.\n{entry}\n"),
            Err(&format!("2: expected a host followed by a dot, found {entry:?}")),
        );
    }
    let many: String = (0..=HOSTS_MAX).map(|number| format!("h{number}.\n")).collect();
    check(&many, Err("1025: more than 1024 hosts"));
}

#[test]
#[ignore = "needs erlang"]
fn long_reads_the_file_like_otp() {
    let text = "% comment\n'db1.example'. db2.\n\n'fd00::1'.%x\n";
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join(NAME), text).unwrap();
    let print = "[io:format(\"~s~n\", [H]) || H <- net_adm:host_file()], io:format(\"~s\", [code:root_dir()]), halt().";
    let erl = Command::new("erl").args(["-noshell", "-eval", print]).current_dir(directory.path()).output();
    let erl = erl.unwrap_or_else(|err| panic!("cannot start erl, install the package erlang-base: {err}"));
    let printed = String::from_utf8(erl.stdout).unwrap();
    let (hosts, root) = printed.rsplit_once('\n').unwrap();
    assert_eq!(parse(text).unwrap(), hosts.lines().collect::<Vec<_>>());
    let environment = ErlangEnvironment { path: env::var_os("PATH"), ..ErlangEnvironment::default() };
    assert_eq!(environment.otp_root(), Some(root.into()));
}

/// If no directory contains the file, the error lists all three.
#[test]
fn uses_the_first_directory_with_the_file() {
    let directories = [(); 3].map(|()| TempDir::new().unwrap());
    let [directory, home, root] = directories.each_ref().map(|directory| directory.path().to_owned());
    let environment = ErlangEnvironment {
        directory: Some(directory.clone()),
        home: Some(home.clone().into()),
        root: Some(root.clone().into()),
        path: None,
    };
    let found = || read(&environment.search_path()).map_err(|err| err.to_string());
    let file = |directory: &Path| directory.join(NAME).display().to_string();
    let tried =
        format!("no .hosts.erlang found: tried {}, {}, {}", file(&directory), file(&home), file(&root));
    assert_eq!(found(), Err(tried));
    for (directory, host) in [(&root, "c"), (&home, "b"), (&directory, "a")] {
        fs::write(directory.join(NAME), format!("{host}.\n")).unwrap();
        assert_eq!(found(), Ok(vec![host.to_owned()]));
    }
    fs::write(directory.join(NAME), "a\n\nb.").unwrap();
    assert!(found().unwrap_err().starts_with(&format!("{}:1: expected a host", file(&directory))));
    fs::write(directory.join(NAME), "").unwrap();
    assert_eq!(found(), Err(format!("{} contains no hosts", file(&directory))));
    fs::write(directory.join(NAME), b"\xff").unwrap();
    assert!(found().unwrap_err().starts_with(&format!("cannot read {}: ", file(&directory))));
    fs::remove_file(directory.join(NAME)).unwrap();
    fs::create_dir(directory.join(NAME)).unwrap();
    assert_eq!(found(), Err(format!("cannot read {}: not a regular file", file(&directory))));

    assert_eq!(read(&[home.join(NAME)]).unwrap(), ["b"]);
}

#[test]
#[ignore = "needs erlang"]
fn long_finds_the_root_of_a_release() {
    let directory = TempDir::new().unwrap();
    let bin = directory.path().join("erts-13.1/bin");
    fs::create_dir_all(&bin).unwrap();
    fs::write(bin.join("erl"), "").unwrap();
    let environment = ErlangEnvironment { path: Some(bin.into()), ..ErlangEnvironment::default() };
    assert_eq!(environment.otp_root(), Some(fs::canonicalize(directory.path()).unwrap()));
}

proptest! {
    /// Hosts in quotes are parsed without a change.
    #[test]
    fn no_text_causes_a_panic(text in "[ab'\"\\\\.%@\n -]{0,40}", hosts in proptest::collection::btree_set("h[a-z0-9-]{0,9}(\\.[a-z0-9]{1,9}){0,2}|fd00::[0-9a-f]{1,4}", 0..8)) {
        drop(parse(&text));
        let written: String = hosts.iter().map(|host| format!("'{host}'.\n")).collect();
        prop_assert_eq!(parse(&written).unwrap(), hosts.into_iter().collect::<Vec<_>>());
    }
}

#[test]
fn a_byte_order_mark_is_not_a_part_of_the_first_line() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "\u{feff}'db1.example'.\r\n").unwrap();
    assert_eq!(read(&[file.path().to_owned()]).unwrap(), ["db1.example"]);
}
