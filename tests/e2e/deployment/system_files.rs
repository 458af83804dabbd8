//! Files of the package: shells load the completions, and systemd checks the service.

use std::{fs, os::unix::fs::symlink, path::Path, process::Command};

use crate::harness::host::{outcome, private_directory};

const PROGRAM: &str = env!("CARGO_BIN_EXE_cluster-host-bare");
const UNIT: &str = "deploy/systemd/cluster-host.service";

/// Runs a program of a Debian package. Fails if the program fails or prints errors, and returns its output.
#[track_caller]
fn run(command: &mut Command, package: &str) -> String {
    let program = command.get_program().to_owned();
    let output = command.output();
    let output =
        output.unwrap_or_else(|error| panic!("{program:?} (package {package}) cannot be run: {error}"));
    let (code, text, errors) = outcome(&output);
    assert_eq!((code, errors.as_str()), (Some(0), ""), "{text}");
    text
}

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Writes the completions for a shell to a file, and returns its path.
fn script(directory: &Path, shell: &str) -> String {
    let text = run(Command::new(PROGRAM).args(["completions", shell]), "cluster-host");
    let path = directory.join(format!("_cluster-host.{shell}"));
    fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

/// bash completes commands, subcommands, options and their values.
#[test]
fn completions_work_in_bash() {
    let directory = private_directory();
    let script = script(directory.path(), "bash");
    let complete = |line: &str| {
        let program = format!(
            "source {script}; COMP_WORDS=({line}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); cur=${{COMP_WORDS[-1]}}; \
             prev=${{COMP_WORDS[-2]}}; $(complete -p cluster-host | sed 's/.*-F \\([^ ]*\\) .*/\\1/') cluster-host \"$cur\" \"$prev\"; \
             printf '%s\\n' \"${{COMPREPLY[@]}}\""
        );
        run(Command::new("bash").args(["--norc", "-c", &program]), "bash").trim().to_owned()
    };
    assert_eq!(complete("cluster-host mem"), "members");
    assert_eq!(complete("cluster-host plugins insp"), "inspect");
    assert_eq!(complete("cluster-host run --log-f"), "--log-format");
    assert_eq!(complete("cluster-host run --log-format j"), "json");
    assert_eq!(complete("cluster-host completions f"), "fish");
}

/// fish completes commands, options and their values.
#[test]
#[ignore = "make test-long"]
fn long_completions_work_in_fish() {
    let directory = private_directory();
    let script = script(directory.path(), "fish");
    let complete = |line: &str| {
        let program = format!("source {script}; complete --do-complete '{line}'");
        let mut fish = Command::new("fish");
        fish.args(["--no-config", "--command", &program]).env("HOME", directory.path());
        let text = run(&mut fish, "fish");
        text.lines().map(|line| line.split('\t').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(complete("cluster-host mem"), ["members"]);
    assert_eq!(complete("cluster-host run --log-f"), ["--log-format"]);
    assert_eq!(complete("cluster-host run --log-format j"), ["json"]);
}

/// zsh loads the script as the completion of `cluster-host`.
#[test]
#[ignore = "make test-long"]
fn long_completions_work_in_zsh() {
    let directory = private_directory();
    fs::rename(script(directory.path(), "zsh"), directory.path().join("_cluster-host")).unwrap();
    let program = format!(
        "fpath=({} $fpath); autoload -Uz compinit; compinit -u -d {}; print ${{_comps[cluster-host]}}; \
         autoload +X _cluster-host; functions _cluster-host",
        directory.path().display(),
        directory.path().join("dump").display()
    );
    let text = run(Command::new("zsh").args(["--no-rcs", "-c", &program]), "zsh");
    assert!(text.starts_with("_cluster-host\n") && text.contains("members"), "{text}");
}

/// `systemd-analyze` finds no error in the unit, and its exposure is below the limit that the documentation
/// names.
#[test]
#[ignore = "make test-long"]
fn long_the_unit_is_valid_and_well_protected() {
    let text = fs::read_to_string(root().join(UNIT)).unwrap();
    assert!(text.contains("ExecStart=/usr/bin/cluster-host run "), "{text}");
    let directory = private_directory();
    let unit = directory.path().join("cluster-host.service");
    // systemd requires that the program exists, and splits its path at spaces.
    let program = directory.path().join("program");
    symlink(PROGRAM, &program).unwrap();
    fs::write(&unit, text.replace("/usr/bin/cluster-host", program.to_str().unwrap())).unwrap();
    let verified = run(
        Command::new("systemd-analyze").args(["verify", "--man=no", "--recursive-errors=yes"]).arg(&unit),
        "systemd",
    );
    assert_eq!(verified, "");
    let mut security = Command::new("systemd-analyze");
    security.args(["security", "--offline=true", "--no-pager"]).arg(&unit).env("LC_ALL", "C.UTF-8");
    let text = run(&mut security, "systemd");
    let line =
        text.lines().find_map(|line| line.split_once("Overall exposure level for cluster-host.service: "));
    let score = line.unwrap_or_else(|| panic!("{text}")).1.split(' ').next().unwrap().to_owned();
    // The exact score depends on the release of systemd.
    assert!(score.parse::<f64>().unwrap() < 1.5, "{text}");
    let page = fs::read_to_string(root().join("docs/operations/deployment.md")).unwrap();
    assert!(
        page.contains("`systemd-analyze security`: below 1.5"),
        "the documented limit is wrong: the score is {score}"
    );
}

/// systemd.exec(5) calls the option incompatible with just-in-time compilers, and checks and hooks would inherit it.
#[test]
fn the_unit_lets_commands_run_node_and_java() {
    let text = fs::read_to_string(root().join(UNIT)).unwrap();
    assert!(!text.lines().any(|line| line.starts_with("MemoryDenyWriteExecute")), "{text}");
}

#[test]
fn the_unit_for_further_daemons_differs_only_in_its_paths() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let template = read("deploy/systemd/cluster-host@.service");
    let template = String::from_iter(
        template
            .split_inclusive('\n')
            .filter(|line| !line.contains("%i.toml") && !line.starts_with("# cluster-host.service")),
    );
    let template = template.replace("--instance %i", "--config /etc/cluster-host/cluster.toml");
    assert_eq!(template.replace("@%i", "").replace(", for %i", ""), read(UNIT));
}
