//! Runs the commands of a page.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{
    page::{Block, Language, Page},
    repository,
};
use crate::harness::{
    host::{outcome, private_directory},
    recipe::{SECRET, SECRET_FILE},
};

/// Time limit for the commands of one page. Some pages build a plugin, and wait for each other.
const SECONDS_MAX: &str = "900";
/// Lines of a failed page that are shown.
const LINES_SHOWN_MAX: usize = 80;
/// Lines that complete a partial configuration.
const NODE: &str = "[node]\nname = \"shop@127.0.0.1\"\n";
const TOPOLOGY: &str = "[topologies.shop]\nstrategy = \"epmd\"\nconfig = { hosts = [\"b@127.0.0.1\"] }\n";
/// Checks a configuration on a machine with one address.
const CHECK: &str = "ip link set lo up; ip link add eth0 up type bridge; ip address add 10.0.0.5/24 dev eth0
cluster-host check --config checked.toml";
/// Start of each script. An empty /run hides the files of the machine, such as the default socket of the
/// daemon.
const PRELUDE: &str = "set -euo pipefail
umask 022
exec 2>&1
cp --archive --link \"$GUIDE_PREFIX\" ~/.local
PATH=~/.local/bin:$PATH:/usr/sbin:/sbin
ip link set lo up
mount -t tmpfs tmpfs /run
";
/// Checks the service's unit with a drop-in. systemd requires that the program exists, and splits its path at
/// spaces.
const VERIFY: &str = "verify() {
    mkdir -p unit/cluster-host.service.d
    ln -s \"$(command -v cluster-host)\" unit/program
    sed \"s|/usr/bin/cluster-host|$PWD/unit/program|\" \
        \"$GUIDE_SOURCE/deploy/systemd/cluster-host.service\" > unit/cluster-host.service
    cp \"$1\" unit/cluster-host.service.d/override.conf
    systemd-analyze verify --man=no --recursive-errors=yes ./unit/cluster-host.service
    rm -r unit
}";

/// Runs a page in an empty directory, as root of new namespaces. Only loopback is reachable, and all
/// processes end with the page.
pub(super) fn page(page: &Page, prefix: &Path) -> Result<(), String> {
    let directory = private_directory();
    let apart = private_directory();
    let mut script = PRELUDE.to_owned();
    for block in &page.blocks {
        if let Some(commands) = commands(block, apart.path()) {
            writeln!(script, "echo '@@ {}'\n{commands}", block.line).unwrap();
        }
    }
    script.push_str("echo '@@ 0'\n");
    let file = apart.path().join("page.sh");
    fs::write(&file, script).unwrap();
    let mut command = namespaced(directory.path());
    command.arg("bash").arg(&file).env("GUIDE_PREFIX", prefix).env("GUIDE_SOURCE", repository());
    let (code, out, errors) = outcome(&command.output().unwrap());
    if code != Some(0) {
        let lines: Vec<_> = out.lines().collect();
        let line = lines.iter().rev().find_map(|line| line.strip_prefix("@@ ")).unwrap_or("0");
        let last = lines[lines.len().saturating_sub(LINES_SHOWN_MAX)..].join("\n");
        return Err(format!("{}:{line}: exit code {code:?}\n{last}\n{errors}", page.name));
    }
    outputs(page, &out)
}

/// Returns the commands that test a block.
fn commands(block: &Block, apart: &Path) -> Option<String> {
    if block.no_run.is_some() {
        return None;
    }
    let write = |text: &str, extension: &str| {
        let file = apart.join(format!("{}.{extension}", block.line));
        fs::write(&file, text).unwrap();
        file
    };
    match block.language {
        Language::Sh => Some(block.text.clone()),
        Language::Toml => {
            let is_topology = block.is_part || block.text.starts_with("[topologies.");
            let node = if is_topology { NODE } else { "" };
            let before = if block.is_part { TOPOLOGY } else { "" };
            // Relative paths start at the configuration, so it must be in the directory of the page.
            let text = block.text.replace(SECRET_FILE, &format!("{SECRET:?}"));
            let file = write(&format!("{node}{before}{text}"), "toml");
            Some(format!(
                "cp '{0}' checked.toml\nunshare --net sh -ec '{CHECK}'\nrm checked.toml",
                file.display()
            ))
        }
        Language::Elixir => {
            let file = write(&block.text, "exs");
            let read = format!("File.read!(\"{}\")", file.display());
            let is_config = block.text.starts_with("config ");
            let expression = if is_config {
                format!("Config.Reader.eval!(\"config.exs\", \"import Config\\n\" <> {read})")
            } else {
                format!("Code.string_to_quoted!({read})")
            };
            Some(format!("elixir -e '{expression}'"))
        }
        Language::Script => {
            Some(format!("cp '{}' '{}'", write(&block.text, "script").display(), block.file.as_ref()?))
        }
        Language::Ini => Some(format!("{VERIFY}\nverify '{}'", write(&block.text, "conf").display())),
        Language::Yaml if block.text.starts_with("scrape_configs:") => {
            let file = write(&block.text, "yml");
            Some(format!("promtool check config --syntax-only '{}'", file.display()))
        }
        Language::PromQl => {
            let expression = serde_json::Value::from(block.text.as_str());
            let rules =
                format!("{{groups: [{{name: page, rules: [{{record: it, expr: {expression}}}]}}]}}\n");
            Some(format!("promtool check rules '{}'", write(&rules, "yml").display()))
        }
        Language::Text
        | Language::Json
        | Language::Yaml
        | Language::Rust
        | Language::Dockerfile
        | Language::Proxy => None,
    }
}

/// Returns a command that runs in new namespaces. Cargo works offline there.
fn namespaced(directory: &Path) -> Command {
    let host = Path::new(env!("CARGO_BIN_EXE_cluster-host-bare"));
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    let home = PathBuf::from(variable("HOME"));
    let tools = |name: &str, directory: &str| {
        std::env::var_os(name).map_or_else(|| home.join(directory), PathBuf::from)
    };
    let mut command = Command::new("timeout");
    command
        .args(["--signal=KILL", SECONDS_MAX, "unshare", "--user", "--map-root-user"])
        .args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"])
        .current_dir(directory)
        .env_clear()
        .env("PATH", variable("PATH"))
        // The complete program, for the Elixir package.
        .env("GUIDE_PROGRAM", host.with_file_name("cluster-host"))
        .env("HOME", directory)
        .env("CLUSTER_HOST_SDK", repository())
        .env("LD_LIBRARY_PATH", variable("LD_LIBRARY_PATH"))
        .env("LANG", "C.UTF-8")
        .env("ERL_AFLAGS", variable("ERL_AFLAGS"))
        .env("CARGO_HOME", tools("CARGO_HOME", ".cargo"))
        .env("RUSTUP_HOME", tools("RUSTUP_HOME", ".rustup"))
        .env("CARGO_NET_OFFLINE", "true")
        .env("CARGO_TERM_COLOR", "never")
        .env("NO_COLOR", "1")
        // Reuses the compiled dependencies of this workspace. The results are in the `target` of the new
        // crate.
        .env("CARGO_BUILD_BUILD_DIR", host.ancestors().nth(2).unwrap());
    for (name, value) in [
        ("POD_IP", "127.0.0.1"),
        ("POD_NAME", "shop-0"),
        ("RELEASE_NODE", "shop@127.0.0.1"),
        ("RELEASE_COOKIE", "galleta"),
    ] {
        command.env(name, value);
    }
    command
}

/// Checks that each command has printed the output that the page shows.
fn outputs(page: &Page, out: &str) -> Result<(), String> {
    let mut before: Option<&Block> = None;
    for block in &page.blocks {
        match block.language {
            Language::Sh if !block.is_hidden => before = Some(block),
            Language::Text if !block.is_part => {
                let Some(before) = before else {
                    return Err(format!("{}:{}: no command is before this output", page.name, block.line));
                };
                if before.no_run.is_some() {
                    continue;
                }
                let printed = out.split_once(&format!("@@ {}\n", before.line)).map_or("", |(_, after)| after);
                let printed = printed.split("\n@@ ").next().unwrap_or_default();
                if let Err(missing) = is_shown(&block.text, printed) {
                    let place = format!("{}:{}", page.name, block.line);
                    return Err(format!("{place}: not printed: {missing}\nbut\n{printed}"));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks that the shown lines were printed in this order, possibly with other lines between them. Returns
/// the first missing line as the error.
fn is_shown<'a>(shown: &'a str, printed: &str) -> Result<(), &'a str> {
    let mut printed = printed.lines();
    for line in shown.lines().filter(|line| !line.trim().is_empty() && line.trim() != "…") {
        if !printed.any(|other| is_alike(line, other)) {
            return Err(line);
        }
    }
    Ok(())
}

/// Whether two lines have the same words, except for times and long numbers. `…` matches the rest of the
/// line.
fn is_alike(shown: &str, printed: &str) -> bool {
    let mut words = printed.split_whitespace();
    for word in shown.split_whitespace() {
        if let Some(beginning) = word.strip_suffix('…') {
            return masked(words.next().unwrap_or_default()).starts_with(&masked(beginning));
        }
        if words.next().is_none_or(|other| masked(word) != masked(other)) {
            return false;
        }
    }
    words.next().is_none()
}

/// Replaces times, durations and long numbers in a word by `#`.
fn masked(word: &str) -> String {
    let mut masked = String::new();
    // In JSON, a time is in quotes.
    let time = word.trim_matches(|c: char| !c.is_ascii_alphanumeric());
    let date = time.get(..11).unwrap_or_default();
    if date.ends_with('T') && date.split('-').count() == 3 && time.ends_with('Z') {
        return word.replace(time, "#");
    }
    for piece in word.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let bare = piece.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        let digits = bare.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let (number, unit) = bare.split_at(digits.len());
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let is_time = is_number(number) && ["ms", "s", "m", "h", "d"].contains(&unit);
        let is_hex = bare.len() == 16 && bare.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_long = bare.len() >= 6 && is_number(bare);
        if is_time || is_hex || is_long {
            masked.push('#');
            masked.push_str(piece.strip_prefix(bare).unwrap_or_default());
        } else {
            masked.push_str(piece);
        }
    }
    masked
}

#[test]
fn only_times_and_long_numbers_may_differ() {
    for (shown, printed) in [
        ("shop=… down", "shop=connecting at all"),
        ("2026-11-26T11:02:10.333Z node_up", "2026-11-26T11:02:11Z node_up"),
        ("\"at\": \"2026-11-26T11:02:10Z\",", "\"at\": \"2026-11-27T11:02:11.333Z\","),
        ("a@h  up  2s", "a@h   up   17m"),
        ("since 1795649507505; next try in 3s.", "since 1795649507666; next try in 250ms."),
        ("0192a5c7d1e8f402:17 up", "0192a5c7d1e8f4ff:17 up"),
        ("SEVERAL …", "SEVERAL lines of it"),
    ] {
        assert!(is_alike(shown, printed), "{shown} {printed}");
    }
    for (shown, printed) in [
        ("a@h up", "a@h down"),
        ("a@h up", "a@h up now"),
        ("a@h up now", "a@h up"),
        ("port 9000", "port 9001"),
        ("2s", "two"),
    ] {
        assert!(!is_alike(shown, printed), "{shown} {printed}");
    }
    assert_eq!(is_shown("a\n…\nb\n", "log\na\nlog\nb\n"), Ok(()));
    assert_eq!(is_shown("b\na\n", "a\nb\n"), Err("a"));
}
