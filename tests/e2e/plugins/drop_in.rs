//! The shortest way to use a plugin: `cp` it into `plugins/`, name it in `cluster.toml`, and run `cluster-host run`.

use std::{fs, process::Command};

use tempfile::TempDir;
use test_support::{Process, free_port, tied};

use crate::harness::{
    host::{
        BASIC, DNS, EPMD, FAULTY, GOSSIP, Host, Launch, Plugins, built, outcome, private_directory,
        with_version,
    },
    recipe,
};

/// Several distributions give their users this umask, which makes every copy group-writable.
const LOGIN: &str = "umask 002";

/// A user's working directory, with the program and some plugins in `target/`.
struct Checkout(TempDir);

impl Checkout {
    fn with(plugins: &[&str]) -> Self {
        let checkout = Self(private_directory());
        checkout.run(r#"mkdir target plugins; ln -s "$PROGRAM" target/cluster-host"#);

        // Cargo leaves a library with every permission that the umask allows.
        for plugin in plugins {
            checkout.run(&format!(r#"cp "$BUILT/{plugin}" target/; chmod +rwx target/{plugin}"#));
        }
        checkout
    }

    /// Replaces the program with an installed one, which has this plugin in its own directory.
    fn install(&self, plugin: &str) {
        // The program finds its directory through its real path, so a symbolic link wouldn't do.
        self.run("mkdir -p prefix/bin prefix/lib/cluster-host/plugins; cp target/cluster-host prefix/bin/");
        self.run("ln -sf ../prefix/bin/cluster-host target/");
        self.run(&format!(r#"cp "$BUILT/{plugin}" prefix/lib/cluster-host/plugins/"#));
    }

    /// In the script, `$PROGRAM` is the built `cluster-host`, and `$BUILT` the directory of the built plugins.
    fn shell(&self, script: &str) -> Command {
        let home = self.0.path();
        let mut command = tied("sh");
        command.args(["-ec", &format!("{LOGIN}\nPATH=$PWD/target:$PATH\n{script}")]);
        command.current_dir(home).env("HOME", home).env("XDG_STATE_HOME", home);
        command.env("CLUSTER_HOST_API", "unix:one.sock");
        command.env("PROGRAM", env!("CARGO_BIN_EXE_cluster-host-bare"));
        command.env("BUILT", built(GOSSIP).parent().unwrap());
        command
    }

    #[track_caller]
    fn run(&self, script: &str) -> String {
        recipe::output(&mut self.shell(script))
    }

    fn configure(&self, text: &str) {
        self.run(&format!("cat > next.toml <<'EOF'\n{text}\nEOF\nmv next.toml cluster.toml"));
    }

    /// Starts a daemon. Other tests run at the same time, so it can't have the default socket.
    fn start(&self, name: &str) -> Process {
        let daemon = Process::start(
            &mut self.shell(&format!("NAME={name} exec cluster-host run --listen unix:{name}.sock")),
        );
        daemon.wait_line("cluster-host started");
        daemon
    }

    /// Gives a plugin in `target/` another version, as a new build would.
    fn rebuild(&self, plugin: &str, version: &str) {
        let file = self.0.path().join("target").join(plugin);
        fs::write(file, with_version(plugin, version)).unwrap();
    }
}

/// Returns a config for several daemons that meet by gossip, on ports that no other test uses.
fn gossip_config() -> String {
    let gossip_port = free_port();
    // Each further daemon on a machine takes the next port.
    let [first, _, _] = [free_port(), free_port(), free_port()];
    format!(
        "failure_detector.port = {first}
secret = {{ file = 'secret' }}
node = {{ service = '${{NAME:-one}}', interface = '127.0.0.1' }}

[topologies.lan]
strategy = 'authenticated_gossip'
config = {{ port = {gossip_port}, multicast_if = '127.0.0.1' }}
"
    )
}

#[test]
fn cp_installs_and_upgrades_our_plugin_and_that_of_a_third_party() {
    let checkout = Checkout::with(&[GOSSIP, FAULTY]);
    let config = gossip_config();
    checkout.run(&format!("cp target/{GOSSIP} plugins/; cluster-host keygen secret"));
    checkout.configure(&config);
    let one = checkout.start("one");
    let _two = checkout.start("two");
    checkout.run("cluster-host wait --members 2 --timeout 2m");

    checkout.run(&format!("cp target/{FAULTY} plugins/"));
    checkout.configure(&format!(
        "{config}[topologies.theirs]\nstrategy = 'fixed'\nconfig.nodes = ['listed@127.0.0.1']\nfailure_detector = false"
    ));
    checkout.run("cluster-host wait --members 3 --timeout 2m");

    // `cp` writes into the very file that the daemons have loaded.
    for (plugin, version) in [(GOSSIP, "8.8.8"), (FAULTY, "9.9.9")] {
        checkout.rebuild(plugin, version);
        checkout.run(&format!("cp target/{plugin} plugins/"));
        one.wait_for(version, || {
            checkout.run("cluster-host topologies --json").contains(version).then_some(())
        });
    }

    let _three = checkout.start("three");
    checkout.run("cluster-host wait --members 4 --timeout 2m");
    assert!(!checkout.run("cluster-host events --since 0").contains("node_left"));
}

#[test]
fn an_installed_program_also_searches_beside_the_config_file() {
    let checkout = Checkout::with(&[GOSSIP, FAULTY]);
    checkout.install(GOSSIP);

    // As in the README, the reader copies a build of a plugin that the installation has too.
    let mut other_build = fs::read(built(GOSSIP)).unwrap();
    other_build.extend(b"another build");
    fs::write(checkout.0.path().join("plugins").join(GOSSIP), other_build).unwrap();

    checkout.run(&format!("cp target/{FAULTY} plugins/; cluster-host keygen secret"));
    checkout.configure(&format!(
        "{}[topologies.theirs]\nstrategy = 'fixed'\nconfig.nodes = ['listed@127.0.0.1']\nfailure_detector = false",
        gossip_config()
    ));
    let one = checkout.start("one");
    checkout.run("cluster-host wait --members 2 --timeout 2m");
    assert!(checkout.run("cluster-host topologies --json").contains("prefix/lib/cluster-host/plugins"));

    // An upgrade that is passed over must not go unnoticed.
    checkout.rebuild(GOSSIP, "9.9.9");
    checkout.run(&format!("cp target/{GOSSIP} plugins/"));
    one.wait_for("the warning", || {
        checkout.run("cluster-host status || true").contains("comes first").then_some(())
    });
}

#[test]
fn a_plugin_directory_can_be_created_while_the_daemon_runs() {
    let checkout = Checkout::with(&[FAULTY]);
    checkout.run("rmdir plugins");
    checkout.configure("");
    let daemon = checkout.start("one");

    checkout.run(&format!("mkdir plugins; cp target/{FAULTY} plugins/"));
    daemon.wait_line(&format!("plugins/{FAULTY} added"));
}

#[test]
fn nothing_is_searched_beside_a_pipe() {
    let checkout = Checkout::with(&[FAULTY]);
    checkout.run(&format!("cp target/{FAULTY} plugins/"));
    checkout.configure("[topologies.t]\nstrategy = 'fixed'\nconfig.nodes = []");

    let script = "mkfifo pipe; cat cluster.toml > pipe & exec cluster-host run --config pipe";
    let daemon = Process::start(&mut checkout.shell(&format!("{script} --listen unix:one.sock")));
    daemon.wait_line("no plugin has the strategy");
}

/// The volume of a Kubernetes Secret is sticky. `other_users.sh` has the directories of other owners.
#[test]
fn a_sticky_directory_does_not_hide_the_callers_own_plugins() {
    let checkout = Checkout::with(&[FAULTY]);
    checkout.run(&format!("cp target/{FAULTY} plugins/"));
    checkout.configure("[topologies.t]\nstrategy = 'fixed'\nconfig.nodes = ['a@h']");

    let daemon =
        Process::start(&mut checkout.shell("chmod +t .; exec cluster-host run --listen unix:one.sock"));
    daemon.wait_line("node up");
}

#[test]
fn a_file_with_only_a_topology_makes_a_watcher() {
    for (plugin, topology) in [
        (
            GOSSIP,
            format!("strategy = 'gossip'\nconfig = {{ multicast_if = '127.0.0.1', port = {} }}", free_port()),
        ),
        (EPMD, "strategy = 'epmd'\nconfig.hosts = ['a@127.0.0.1']".to_owned()),
        (BASIC, "strategy = 'exec'\nconfig.command = ['echo', 'a@127.0.0.1']".to_owned()),
        (FAULTY, "strategy = 'fixed'\nconfig.nodes = ['a@127.0.0.1']".to_owned()),
    ] {
        let checkout = Checkout::with(&[plugin]);
        checkout.run(&format!("cp target/{plugin} plugins/"));
        checkout.configure(&format!("[topologies.t]\n{topology}"));

        let daemon = checkout.start("one");
        daemon.wait_line("running as a watcher");
        daemon.wait_line("topology healthy");
    }
}

#[test]
fn an_error_says_where_the_plugin_is_and_where_it_belongs() {
    let checkout = Checkout::with(&[DNS]);
    checkout.run(&format!("cp target/{DNS} plugins/; mkdir installed"));
    checkout.configure("[topologies.t]\nstrategy = 'dns'");

    let (code, _, error) = outcome(&checkout.shell("cluster-host run --plugins installed").output().unwrap());
    assert_eq!(code, Some(2), "{error}");
    let root = checkout.0.path().canonicalize().unwrap();
    for path in [root.join("installed"), root.join("plugins").join(DNS)] {
        assert!(error.contains(path.to_str().unwrap()), "{error}");
    }
}

#[test]
fn a_replaced_in_process_version_keeps_no_thread_and_only_the_documented_descriptors() {
    const UPGRADES: u64 = 3;
    let plugins = Plugins::with(&[FAULTY]);
    let config = "reload.watch = false\n[topologies.t]\nstrategy = 'fixed'\nconnect = 'none'\n\
                  config.nodes = ['a@h']\nopts.isolation = 'in-process'";
    let host = Host::start(Launch {
        config: config.to_owned(),
        plugins: plugins.path().into(),
        ..Launch::default()
    });
    host.wait_up(&["a@h"]);
    let (threads, descriptors) = (host.threads(), host.descriptors());

    for upgrade in 1..=UPGRADES {
        let version = format!("9.0.{upgrade}");
        fs::write(plugins.path().join(FAULTY), with_version(FAULTY, &version)).unwrap();
        assert!(host.cli("reload").status.success());
        host.wait_topology("t", "the new version", |it| {
            it["plugin_version"] == *version && it["health"] == "running"
        });
    }
    host.wait_for("the old versions to let go", || {
        (host.threads() <= threads && host.descriptors() <= descriptors + 3 * UPGRADES).then_some(())
    });
}
