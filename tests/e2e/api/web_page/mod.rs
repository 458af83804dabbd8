//! The web page in a real browser, which has only the loopback network.

mod load;
mod opening;
mod safety;
mod services;
mod token;
mod visit;

use serde_json::Value;
use test_support::{free_port, http::Client};

use crate::harness::{
    browser::Browser,
    host::{Host, Launch, Plugins},
};

/// A daemon whose API listens on a TCP port, so that a browser can open the page.
struct WebHost {
    host: Host,
    port: u16,
}

impl WebHost {
    fn start(plugins: &Plugins, config: String) -> Self {
        let port = free_port();
        let listen = Some(format!("127.0.0.1:{port}"));
        let host =
            Host::start(Launch { config, plugins: plugins.path().to_owned(), listen, ..Launch::default() });
        let web_host = Self { host, port };
        web_host.wait_ready();
        web_host
    }

    fn wait_ready(&self) {
        self.host.wait_for("the API to respond", || self.try_get("/v1/topologies"));
    }

    fn address(&self) -> String {
        format!("http://127.0.0.1:{}/", self.port)
    }

    fn try_get(&self, path: &str) -> Option<Value> {
        let response = Client::port(self.port).get(path).ok().filter(|response| response.status() == 200)?;
        serde_json::from_str(response.body()).ok()
    }

    /// Returns the current revision of the daemon.
    fn revision(&self) -> u64 {
        self.try_get("/v1/topologies").unwrap()["revision"].as_u64().unwrap()
    }

    /// Waits until the page shows the current revision of the daemon.
    #[track_caller]
    fn wait_shown(&self, browser: &Browser) {
        let revision = self.revision();
        browser.wait(&format!("Number(document.getElementById('revision')?.textContent) >= {revision}"));
    }
}
