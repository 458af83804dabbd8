//! Mistakes that would go unnoticed if the daemon didn't report them.

use test_support::write_file;

use super::{CLUSTER, wait_status};
use crate::harness::{
    dns::ask,
    host::{BASIC, Host, Launch, Plugins, outcome},
    lab::{self, Lab},
};

const SECRET: &str = "secret = 'the secret of the tests'";
const WEB: &str = "node = { service = 'web', port = 8080 }";

fn start(lab: &Lab, machine: usize, plugins: &Plugins, lines: &[&str]) -> Host {
    let config = format!("{CLUSTER}\nfailure_detector.timeout = '5s'\n{}", lines.join("\n"));
    let (plugins, starter) = (plugins.path().into(), lab.starter(machine));
    Host::start(Launch { config, plugins, starter, ..Launch::default() })
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_node_that_cannot_join_is_not_ready_and_says_so() {
    lab::run(3, |lab| {
        const SOURCE: &str =
            "topologies.default = { strategy = 'file', config.path = '/run/list', seeds = true }";
        const STRICT: &str = "ready.require_peer = true\ndns.listen = '127.0.0.1:8600'";
        let plugins = Plugins::with(&[BASIC]);
        write_file("/run/list".as_ref(), "web@10.77.0.1\nweb@10.77.0.3");
        let serving = start(lab, 1, &plugins, &[SECRET, WEB, SOURCE]);
        serving.wait_up(&["web@10.77.0.1"]);

        let newcomers = [
            // It has a wrong secret, and its source lists the node itself too.
            (3, "secret = 'another secret, by mistake'", SOURCE, "no other seed answers"),
            // Its only seed has a typo.
            (2, SECRET, "seeds = ['10.77.0.101']", "no seed answers"),
        ]
        .map(|(machine, secret, seeds, warning)| {
            (machine, start(lab, machine, &plugins, &[secret, WEB, STRICT, seeds]), warning)
        });

        // Readiness only blames the seeds once the startup period is over, which is when a node could slip through.
        for (machine, host, warning) in &newcomers {
            wait_status(host, &[warning, "hasn't joined through its seeds"]);
            assert_eq!(outcome(&host.cli("ready")).0, Some(1), "machine {machine}");
            assert_eq!(lab.within(*machine, || ask(8600, "db")), "ServFail", "machine {machine}");
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_status_gives_both_addresses_when_a_second_machine_takes_a_name() {
    lab::run(3, |lab| {
        const SEEDS: &str = "seeds = ['10.77.0.1']";
        const DB: &str = "node = { name = 'db@main', service = 'db', port = 5432 }";
        let plugins = Plugins::with(&[]);
        let seed = start(lab, 1, &plugins, &[SECRET, SEEDS, WEB]);
        let original = start(lab, 2, &plugins, &[SECRET, SEEDS, DB]);
        seed.wait_up(&["web@10.77.0.1", "db@main"]);
        wait_status(&seed, &["no warnings"]);

        let _copy = start(lab, 3, &plugins, &[SECRET, SEEDS, DB]);
        wait_status(&seed, &["same name", "db@main", "10.77.0.2:7950", "10.77.0.3:7950"]);
        wait_status(&original, &["same name", "db@main runs both on this machine and at 10.77.0.3:7950"]);
    });
}
