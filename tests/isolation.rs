//! Plugins in their own processes. Their faults do not affect the daemon and other topologies.

mod confinement;
mod connectors;
mod faults;
mod files;
mod thousand;

use std::{fs, path::Path};

use crate::{
    faults::{SELF, STEADY, check_steady},
    host::{FAULTY, Host, Launch, Plugins},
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

/// Returns the child processes of a daemon.
pub(crate) fn children(host: &Host) -> Vec<u32> {
    let pid = host.pid();
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    children.split_whitespace().map(|pid| pid.parse().unwrap()).collect()
}

fn is_alive(pid: u32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}
