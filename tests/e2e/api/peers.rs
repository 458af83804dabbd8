//! Peers in DNS, in the API and in `wait`.

use hickory_proto::rr::RecordType;

use crate::harness::{
    dns::ask_name,
    host::{Host, Launch, outcome},
    lab::{self, Lab},
};

/// The health checks of etcd and NATS only pass once the instances have found each other.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_instances_find_each_other_before_any_of_them_is_healthy() {
    lab::run(3, |lab| {
        let [daemon, _second, third] = [1, 2, 3].map(|machine| start_unhealthy(lab, machine));
        let wait_dns = |name: &str, expected: &str| {
            let ask = || lab.within(1, || ask_name(8600, name, RecordType::A));
            daemon.wait_for(&format!("{name} to be {expected}"), || (ask() == expected).then_some(()));
        };

        let waited = outcome(&daemon.cli("wait --members 3 --peers --service db"));
        assert_eq!((waited.0, waited.1.as_str()), (Some(0), "3 members are answering\n"));
        wait_dns("db.peers", "10.77.0.1 10.77.0.2 10.77.0.3");
        wait_dns("db.service", "NXDomain");
        wait_dns("db-10-77-0-1.node", "10.77.0.1");
        daemon.wait_for("three peers in the API", || {
            daemon.get("/v1/endpoints/db?peers=true")["endpoints"].get(2).cloned()
        });
        assert_eq!(daemon.client().get("/v1/endpoints/db?peers=true&tag=a").unwrap().status(), 400);

        drop(third);
        wait_dns("db.peers", "10.77.0.1 10.77.0.2");
        let (code, line, _) = outcome(&daemon.cli("wait --members 3 --peers --timeout 5s"));
        assert!(code == Some(1) && line.contains("not answering: db@10.77.0.3"), "{line}");
    });
}
/// Starts the daemon of a `db` instance whose health check never passes.
fn start_unhealthy(lab: &Lab, machine: usize) -> Host {
    let address = lab.address(machine);
    let seeds = Vec::from_iter(lab.all().map(|seed| lab.address(seed).to_string()));
    let config = format!(
        "cluster = 'test'
         secret = 'the secret of the tests'
         seeds = {seeds:?}
         dns.listen = '127.0.0.1:8600'
         [node]
         service = 'db'
         addresses = ['{address}:7000']
         check.exec = ['false']"
    );

    let plugins = lab.plugins().to_owned();
    Host::start(Launch { config, plugins, starter: lab.starter(machine), ..Launch::default() })
}
