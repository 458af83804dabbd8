//! Plugins in their own processes. Their faults do not affect the daemon and other topologies.

mod connectors;
mod faults;
mod files;
mod rights;
mod thousand;

use std::path::Path;

use crate::{
    harness::host::{FAULTY, Host, Launch, Plugins, children},
    plugins::faulty_strategies::{SELF, STEADY, check_steady},
};

/// Starts a daemon with these topologies, and with a topology `steady` that has no faults.
fn start(topologies: &str) -> Host {
    start_with(topologies, &[])
}

fn start_with(topologies: &str, env: &[(&str, &str)]) -> Host {
    let plugins = Plugins::with(&[FAULTY]);
    let config = format!(
        r#"
[node]
name = "{SELF}"
[topologies.steady]
strategy = "fixed"
connect = "none"
config = {{ nodes = {STEADY:?} }}
{topologies}
"#
    );
    let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let launch = Launch { config, plugins: plugins.path().to_owned(), env, ..Launch::default() };
    let host = Host::start(launch);
    host.wait("the nodes of the topology steady", |view| {
        STEADY.iter().all(|node| view.state(node) == Some("up"))
    });
    host
}

fn is_alive(pid: u32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}
