//! A secret that changes while the daemon runs.

use std::fs;

use rustix::process::Signal;
use test_support::{free_port, write_file};

use crate::harness::host::{Host, Launch, Plugins, outcome};

const NODES: [&str; 3] = ["a@127.0.0.1", "b@127.0.0.1", "c@127.0.0.1"];
const OLD: &str = "'the secret of last year'";
const NEW: &str = "'the secret of this year'";

/// Starts daemons that have this `secret`, and waits until they have joined.
fn start(plugins: &Plugins, secret: &str) -> [Host; 3] {
    let seed = free_port();
    let hosts = NODES.map(|name| {
        let port = if name == NODES[0] { seed } else { free_port() };
        let config = format!(
            "secret = {secret}\ncluster = 'shop'\nseeds = ['127.0.0.1:{seed}']\nreload.watch = false\n\
             node = {{ name = '{name}', service = 'web' }}\nfailure_detector = {{ bind = '127.0.0.1', port = {port} }}\n"
        );
        Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() })
    });
    for host in &hosts {
        host.wait_up(&NODES);
    }
    hosts
}

/// Replaces the config file's first line, and waits until the daemon has logged the change.
fn set_secret(host: &Host, secret: &str) {
    let changes = || host.log().matches("secret changed added=").count();
    let before = changes();
    let config = fs::read_to_string(host.config_file()).unwrap();
    write_file(&host.config_file(), &format!("secret = {secret}\n{}", config.split_once('\n').unwrap().1));
    assert!(host.cli("reload").status.success());
    host.wait_for("the change in the log", || (changes() > before).then_some(()));
}

fn status(host: &Host) -> String {
    outcome(&host.cli("status")).1
}

#[test]
#[ignore = "make test-long"]
fn long_status_names_an_overwritten_secret_until_the_members_are_back() {
    let plugins = Plugins::with(&[]);
    let file = tempfile::NamedTempFile::new().unwrap();
    write_file(file.path(), "the secret of last year");
    let [a, ..] = &start(&plugins, OLD);
    let config = fs::read_to_string(a.config_file()).unwrap();
    write_file(&a.config_file(), &config.replace(OLD, &format!("{{ file = {:?} }}", file.path())));
    assert!(a.cli("reload").status.success());

    write_file(file.path(), "a secret from a secret manager");
    let warning = "no answer since this daemon's secret changed: b@127.0.0.1, c@127.0.0.1";
    let shown = a.wait_for("the warning", || Some(status(a)).filter(|shown| shown.contains(warning)));
    assert!(shown.contains("[OLD, NEW]"), "{shown}");

    set_secret(a, OLD);
    a.wait_up(&NODES);
    assert!(!status(a).contains("secret changed"), "{}", status(a));
}

#[test]
fn secrets_fails_until_the_daemon_has_applied_the_edit() {
    let plugins = Plugins::with(&[]);
    let [a, b, c] = &start(&plugins, OLD);
    let config = fs::read_to_string(a.config_file()).unwrap();

    for edit in [format!("[{OLD}, {{ file = 'missing' }}]"), format!("[{OLD}"), format!("[{OLD}, {NEW}]")] {
        write_file(&a.config_file(), &config.replace(OLD, &edit));
        let (code, _, errors) = outcome(&a.cli("secrets"));
        assert_eq!(code, Some(1), "{edit}");
        assert!(errors.contains("aren't the ones in use"), "{errors}");
    }

    for host in [a, b, c] {
        set_secret(host, &format!("[{OLD}, {NEW}]"));
    }
    a.wait_for("all daemons to agree", || a.cli("secrets").status.success().then_some(()));
}

#[test]
fn secrets_fails_as_soon_as_a_secrets_file_is_overwritten() {
    let plugins = Plugins::with(&[]);
    let file = tempfile::NamedTempFile::new().unwrap();
    write_file(file.path(), "the secret of next year");
    let [a, _b, _c] = &start(&plugins, &format!("[{OLD}, 'the secret of next year']"));
    let config = fs::read_to_string(a.config_file()).unwrap();
    let from_file = format!("{{ file = {:?} }}", file.path());
    write_file(&a.config_file(), &config.replace("'the secret of next year'", &from_file));
    assert!(a.cli("reload").status.success());
    a.wait_for("all daemons to agree", || a.cli("secrets").status.success().then_some(()));

    write_file(file.path(), "a secret of another cluster");
    assert_eq!(a.cli("secrets").status.code(), Some(1));
}

/// A daemon that hangs looks just like one with another secret.
#[test]
#[ignore = "make test-long"]
fn long_a_correct_rotation_is_not_blamed_for_a_member_that_hangs_afterwards() {
    let plugins = Plugins::with(&[]);
    let hosts = start(&plugins, OLD);
    for step in [&format!("[{OLD}, {NEW}]"), &format!("[{NEW}, {OLD}]"), NEW] {
        for host in &hosts {
            set_secret(host, step);
            assert!(!status(host).contains("secret changed"), "{}", status(host));
        }
        for host in &hosts {
            host.wait_for("all daemons to agree", || host.cli("secrets").status.success().then_some(()));
        }
    }

    let [a, b, c] = &hosts;
    c.signal(Signal::STOP);
    for host in [a, b] {
        host.wait("the report", |view| !view.up().contains(NODES[2]));
        assert!(!status(host).contains("secret changed"), "{}", status(host));
        assert!(!host.log().contains("no answer since this daemon's secret changed"));
    }
}
