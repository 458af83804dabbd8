//! Problems with DNS.

use expect_test::expect;

use super::{DNS, Knot, Plugins, RECORDS};
use crate::harness::doctor::Setup;

fn setup(knot: &Knot, plugins: &Plugins, query: &str) -> Setup {
    let config = format!(
        "[topologies.t]\nstrategy = \"dns\"\nconnect = \"none\"\n[topologies.t.config]\nquery = \"{query}\"\n\
         node_basename = \"app\"\nnameservers = [\"{}\"]\ntimeout = \"500ms\"\nattempts = 2\n",
        knot.address()
    );
    Setup::new(&config, plugins.path())
}

#[test]
#[ignore = "needs knotd"]
fn long_reports_an_unknown_name_and_a_server_that_does_not_respond() {
    let (mut knot, plugins) = (Knot::start(&[("example.", RECORDS)]), Plugins::with(&[DNS]));
    let address = knot.address();
    let port = address.rsplit(':').next().unwrap().to_owned();
    setup(&knot, &plugins, "app.example").diagnose().check_passed();
    setup(&knot, &plugins, "ap.example").diagnose().hide(&port, "PORT").check(&expect![[r#"
        fail discovery [t] 0 nodes in N ms, but ap.example. at 127.0.0.1:PORT: NXDOMAIN
          fix: check the spelling; /etc/hosts, HOSTALIASES and mDNS aren't used; a headless Service has no name while no pod is ready, unless publishNotReadyAddresses is true
        check failed: discovery (t): 0 nodes in N ms, but ap.example. at 127.0.0.1:PORT: NXDOMAIN; to fix it: check the spelling; /etc/hosts, HOSTALIASES and mDNS aren't used; a headless Service has no name while no pod is ready, unless publishNotReadyAddresses is true.
    "#]]);
    knot.kill();
    setup(&knot, &plugins, "app.example").diagnose().hide(&port, "PORT").check(&expect![[r#"
        fail discovery [t] app.example. (A, AAAA) at 127.0.0.1:PORT: no answer within 500ms
          fix: check that the DNS server runs, and that UDP port PORT is open; if it's slow, raise timeout
        check failed: discovery (t): app.example. (A, AAAA) at 127.0.0.1:PORT: no answer within 500ms; to fix it: check that the DNS server runs, and that UDP port PORT is open; if it's slow, raise timeout.
    "#]]);
}

/// These are the records of `coredns` for a Service with a cluster IP.
#[test]
#[ignore = "needs knotd"]
fn long_reports_a_service_that_is_not_headless() {
    let records = "app.prod.svc 5 A 10.96.0.7\napp.prod.svc 5 SRV 0 100 80 app.prod.svc";
    let (knot, plugins) = (Knot::start(&[("cluster.local.", records)]), Plugins::with(&[DNS]));
    let config = format!(
        "[topologies.t]\nstrategy = 'kubernetes_dns'\nconnect = 'none'\n[topologies.t.config]\n\
         service = 'app.prod.svc.cluster.local'\napplication_name = 'app'\nnameservers = ['{}']\n",
        knot.address()
    );
    Setup::new(&config, plugins.path()).diagnose().check(&expect![[r#"
        fail discovery [t] the Service app.prod.svc.cluster.local. is not headless: its name has a virtual address, and not those of its pods
          fix: create a second Service with `clusterIP: None` and the same selector, and use its name
        check failed: discovery (t): the Service app.prod.svc.cluster.local. is not headless: its name has a virtual address, and not those of its pods; to fix it: create a second Service with `clusterIP: None` and the same selector, and use its name.
    "#]]);
}
