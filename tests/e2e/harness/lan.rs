//! A simulated local network: a UDP port on loopback. Daemons on the same port receive each other's multicast
//! heartbeats.

use test_support::free_port;

use crate::harness::host::{GOSSIP, Host, Launch, Plugins};

/// A UDP port, and the plugin directory of the daemons that use it.
pub(crate) struct Lan {
    pub(crate) port: u16,
    pub(crate) plugins: Plugins,
}

impl Lan {
    pub(crate) fn new() -> Self {
        Self::with(Plugins::with(&[GOSSIP]))
    }

    pub(crate) fn with(plugins: Plugins) -> Self {
        Self { port: free_port(), plugins }
    }

    /// Returns a configuration with a topology `lan`. `options` are additional lines for the options of its
    /// strategy.
    pub(crate) fn config(&self, node: &str, options: &str) -> String {
        let port = self.port;
        format!(
            r#"cluster = "test"
[node]
name = "{node}"
[topologies.lan]
strategy = "gossip"
connect = "none"
[topologies.lan.config]
port = {port}
multicast_if = "127.0.0.1"
{options}
"#
        )
    }

    pub(crate) fn start(&self, node: &str, options: &str) -> Host {
        self.start_with(self.config(node, options))
    }

    pub(crate) fn start_with(&self, config: String) -> Host {
        Host::start(Launch { config, plugins: self.plugins.path().to_owned(), ..Launch::default() })
    }
}

/// Returns a heartbeat of libcluster in the encoding of OTP 26 and later.
pub(crate) fn heartbeat(node: &str) -> Vec<u8> {
    let mut bytes = b"heartbeat::\x83\x74\0\0\0\x01\x77\x04node\x77".to_vec();
    bytes.push(u8::try_from(node.len()).expect("a short name"));
    bytes.extend_from_slice(node.as_bytes());
    bytes
}
