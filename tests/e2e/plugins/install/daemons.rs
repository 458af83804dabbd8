//! The commands for plugins on a machine whose daemons run, which they find by their default sockets.

use std::{collections::BTreeMap, fs};

use rustix::process::Signal;
use test_support::{Process, tied};

use super::{Machine, NEEDS_PATH, PROGRAM, files};
use crate::harness::{c_plugin, lab};

/// The daemons of the machine, with the arguments that select them.
const DAEMONS: [(&str, &str); 2] = [("web.toml", ""), ("api.toml", "--instance api")];

impl Machine {
    /// Starts a daemon with the plugin directory `volume`, which no command would use by default.
    #[track_caller]
    fn start(&self, (config, instance): (&str, &str)) -> Process {
        let mut command = tied(PROGRAM);
        command.args(["run", "--config", config, "--plugins", "volume"]).args(instance.split_whitespace());
        command.env("STRATEGY", "machines");
        let daemon =
            Process::start(command.current_dir(self.0.path()).env("STATE_DIRECTORY", self.path("state")));
        daemon.wait_line("cluster-host started");
        daemon
    }

    /// Runs a command that finds the daemons as a user's command does.
    fn run(&self, command: &str) -> (Option<i32>, String) {
        self.shell(&format!("unset CLUSTER_HOST_API; cluster-host {command} >&2"))
    }

    #[track_caller]
    fn succeed(&self, command: &str) -> String {
        let (code, output) = self.run(command);
        assert_eq!(code, Some(0), "{command}: {output}");
        output
    }
}

fn machine() -> Machine {
    let machine = Machine::new();
    fs::remove_file(machine.path("cluster.toml")).unwrap();
    machine.succeed("plugins install one.so --plugins volume");
    for (config, _) in DAEMONS {
        machine.write(config, c_plugin::config("/dev/null"));
    }
    machine
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn after_any_command_that_succeeds_every_daemon_can_restart() {
    lab::run(0, |_| {
        let machine = machine();
        machine.build("needs-path.so", &NEEDS_PATH);
        machine.build("renamed.so", &[("s:machines", "s:engines")]);
        machine.build("rival.so", &[("\"strategy-c\"", "\"rival\"")]);
        machine.build(
            "crashes.so",
            &[("    char path[4096];\n    sink", "    char path[4096];\n    exit(3);\n    sink")],
        );
        machine.write("half.so", &machine.read("two.so")[..4_000]);
        let versions =
            ["one.so", "two.so", "needs-path.so", "renamed.so", "rival.so", "crashes.so", "half.so"];

        let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
        println!("seed {seed}");
        let mut random = fastrand::Rng::with_seed(seed);
        let mut daemons = DAEMONS.map(|daemon| machine.start(daemon));
        let mut outcomes = BTreeMap::<_, u32>::new();

        for _ in 0..200 {
            let (config, instance) = random.choice(DAEMONS).unwrap();
            let version = random.choice(versions).unwrap();
            let mut edited = match random.u8(..4) {
                0 => String::new(),
                1 => c_plugin::config("/dev/null").replace("file =", "path ="),
                _ => c_plugin::config("/dev/null"),
            };
            if random.u8(..3) == 0 {
                let hash = machine.hash(version);
                edited = format!("{edited}[plugins.machines]\nsource = '{version}'\nsha256 = '{hash}'\n");
            }
            machine.write("next.toml", edited);

            // The commands with `next.toml` are followed by putting that file in place.
            let (kind, command) = match random.u8(..10) {
                0..=2 => ("edit", "check --config next.toml".to_owned()),
                3 | 4 => ("install", format!("plugins install {version}")),
                5 => ("upgrade and edit", format!("plugins install {version} --config next.toml")),
                6 | 7 => ("install pinned", "plugins install".to_owned()),
                8 => ("rollback", "plugins rollback strategy-c".to_owned()),
                _ => {
                    ("remove", format!("plugins remove {}", random.choice(["strategy-c", "rival"]).unwrap()))
                }
            };
            let before = files(&machine.path("volume"));
            let (code, output) = machine.run(&format!("{command} {instance}"));
            println!("{command} {instance}: {code:?}\n{output}");
            *outcomes.entry((kind, code == Some(0))).or_default() += 1;

            if code != Some(0) {
                assert_eq!(code, Some(1));
                assert!(files(&machine.path("volume")) == before, "a refusal has changed the directory");
                continue;
            }
            // Like any edit, the file has to pass `check`, unless the command has made the daemon depend on it.
            if command.contains("next.toml")
                && (output.contains("put the new file in its place")
                    || machine.run(&format!("check --config next.toml {instance}")).0 == Some(0))
            {
                fs::rename(machine.path("next.toml"), machine.path(config)).unwrap();
            }
            for daemon in &daemons {
                daemon.signal(Signal::TERM);
                daemon.wait();
            }
            daemons = DAEMONS.map(|daemon| machine.start(daemon));
        }

        println!("{outcomes:?}");
        assert!(outcomes.len() >= 11, "nearly every command must both succeed and fail: {outcomes:?}");
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn root_validates_with_the_variables_of_the_running_daemon() {
    lab::run(0, |_| {
        let machine = machine();
        machine.build("needs-path.so", &NEEDS_PATH);
        machine.write("web.toml", c_plugin::config("/dev/null").replace("machines", "${STRATEGY:-another}"));
        let _daemon = machine.start(DAEMONS[0]);

        let (code, errors) = machine.run("plugins remove strategy-c");
        assert!(code == Some(1) && errors.contains("the topology hall of a running daemon"), "{errors}");

        let (code, errors) = machine.run("plugins install needs-path.so");
        assert!(code == Some(1) && errors.contains("is missing"), "{errors}");
    });
}

#[test]
fn a_next_file_with_an_older_problem_does_not_excuse_breaking_the_current_one() {
    let machine = machine();
    machine.build("needs-path.so", &NEEDS_PATH);
    machine.write("cluster.toml", c_plugin::config("/dev/null"));
    machine.write("next.toml", c_plugin::config("/dev/null").replace("machines", "misspelled"));

    let (code, errors) =
        machine.shell("cluster-host plugins install needs-path.so --plugins volume --config next.toml");
    assert!(code == Some(1) && errors.contains("misspelled"), "{errors}");
}

#[test]
fn a_variable_that_selects_a_plugin_must_be_set() {
    let machine = machine();
    for config in [
        c_plugin::config("/dev/null").replace("machines", "${UNSET}"),
        "plugins.other.sha256 = '${UNSET}'".into(),
    ] {
        machine.write("cluster.toml", config);
        let (code, errors) = machine.shell("cluster-host plugins remove strategy-c --plugins volume");
        assert!(
            code == Some(1) && (errors.contains("${UNSET}") || errors.contains("its variable must be set")),
            "{errors}"
        );
        assert!(machine.path("volume/libstrategy_c.so").exists());
    }
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn a_version_for_a_pin_is_kept_from_the_daemons_without_pins() {
    lab::run(0, |_| {
        let machine = machine();
        machine.build("needs-path.so", &NEEDS_PATH);
        machine.write("api.toml", format!("plugins.machines.sha256 = '{}'", machine.hash("one.so")));
        let _daemons = DAEMONS.map(|daemon| machine.start(daemon));

        machine.succeed("plugins install needs-path.so --instance api");
        assert_eq!(machine.hash("volume/libstrategy_c.so"), machine.hash("one.so"));
        assert!(machine.path(&format!("volume/libstrategy_c.so.{}", machine.hash("needs-path.so"))).exists());
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn a_rollback_skips_the_versions_that_never_ran() {
    lab::run(0, |_| {
        let machine = machine();
        machine
            .build("crashes.so", &[("    FILE *file", "    exit(3);\n    FILE *file"), ("0.1.0", "2.0.0")]);
        machine.write("crashes-too.so", [machine.read("crashes.so"), b"too".to_vec()].concat());
        let daemon = machine.start(DAEMONS[0]);
        daemon.wait_line("topology healthy");

        machine.succeed("plugins install crashes.so");
        daemon.wait_for("a restart of the strategy", || {
            machine.succeed("topologies --json").contains("exit status: 3").then_some(())
        });
        machine.succeed("plugins install crashes-too.so");
        machine.succeed("plugins rollback strategy-c");
        assert_eq!(machine.hash("volume/libstrategy_c.so"), machine.hash("one.so"));
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn commands_use_the_daemons_directory_and_hide_its_secret() {
    lab::run(0, |_| {
        let machine = machine();

        // A plugin process may read all of /etc, except for secrets.
        let overlay =
            "mkdir upper work; mount -t overlay -o lowerdir=/etc,upperdir=upper,workdir=work overlay /etc";
        assert_eq!(
            machine.shell(&format!("mkdir etc; mount -t tmpfs tmpfs etc; cd etc; {overlay}")),
            (Some(0), String::new())
        );
        let secret = "/etc/plugin-test-secret";
        fs::write(secret, "0123456789abcdef0123456789abcdef").unwrap();

        let probe = format!(r#"strcpy(name, fopen({secret:?}, "r") ? "open@h" : "denied@h"); size_t next ="#);
        machine.build("probe.so", &[("size_t next =", &probe)]);
        machine.succeed("plugins install probe.so --plugins volume");
        machine.write("nodes", "a@h");
        machine.write("web.toml", format!("secret = {{ file = '{secret}' }}\n{}", c_plugin::config("nodes")));
        let discover = "discover machines --config 'file = \"nodes\"'";
        assert!(
            machine.succeed(&format!("{discover} --plugins volume")).contains("open@h"),
            "no daemon has it yet"
        );

        let _daemon = machine.start(DAEMONS[0]);
        machine.succeed("strategies machines");
        machine.succeed("check --config web.toml");
        assert!(machine.succeed(discover).contains("denied@h"));
    });
}
