//! Problems with DNS.

use expect_test::expect;

use super::{DNS, Knot, Plugins, RECORDS};
use crate::doctor::Setup;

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
fn reports_an_unknown_name_and_a_server_that_does_not_respond() {
    let (mut knot, plugins) = (Knot::start(&[("example.", RECORDS)]), Plugins::with(&[DNS]));
    let address = knot.address();
    let port = address.rsplit(':').next().unwrap().to_owned();
    setup(&knot, &plugins, "app.example").diagnose().check_passed();
    setup(&knot, &plugins, "ap.example").diagnose().hide(&port, "PORT").check(&expect![[r#"
        fail discovery [t] 0 nodes in N ms, but ap.example. at 127.0.0.1:PORT: NXDOMAIN
          fix: check the spelling; a headless Service has no name while no pod is ready, unless publishNotReadyAddresses is true
        check failed: discovery (t): 0 nodes in N ms, but ap.example. at 127.0.0.1:PORT: NXDOMAIN; to fix it: check the spelling; a headless Service has no name while no pod is ready, unless publishNotReadyAddresses is true.
    "#]]);
    knot.kill();
    setup(&knot, &plugins, "app.example").diagnose().hide(&port, "PORT").check(&expect![[r#"
        fail discovery [t] app.example. (A, AAAA) at 127.0.0.1:PORT: no answer within 500ms
          fix: check that the DNS server runs, and that UDP port PORT is open
        check failed: discovery (t): app.example. (A, AAAA) at 127.0.0.1:PORT: no answer within 500ms; to fix it: check that the DNS server runs, and that UDP port PORT is open.
    "#]]);
}
