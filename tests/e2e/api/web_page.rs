//! The web page in a real browser, which has only the loopback network.

mod filter;
mod freshness;
mod layout;
mod load;
mod machines;
mod opening;
mod safety;
mod services;
mod tabs;
mod token;
mod visit;

use std::path::PathBuf;

use serde_json::Value;
use tempfile::TempDir;
use test_support::{free_port, http::Client, write_file};

use crate::harness::{
    browser::Browser,
    host::{BASIC, Host, Launch, Plugins, private_directory},
};

/// A daemon whose API listens on a TCP port, so that a browser can open the page.
struct WebHost {
    host: Host,
    port: u16,
}

/// A file that lists nodes, and the plugin that reads it.
struct NodeList {
    plugins: Plugins,
    directory: TempDir,
}

/// Script that tells whether the page calls its data current.
const IS_LIVE: &str = "document.getElementById('as-of')?.textContent === 'live'";

impl NodeList {
    fn new(nodes: &Value) -> Self {
        let list = Self { plugins: Plugins::with(&[BASIC]), directory: private_directory() };
        list.set(nodes);
        list
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("nodes.json")
    }

    fn set(&self, nodes: &Value) {
        write_file(&self.path(), &nodes.to_string());
    }

    /// Returns the config of a topology `shop` with these nodes.
    fn topology(&self) -> String {
        format!("[topologies.shop]\nstrategy = 'file'\nconnect = 'none'\nconfig.path = {:?}\n", self.path())
    }

    /// Returns the config of the member `app@HOST`, whose failure detector waits 10 minutes for an answer.
    fn member(&self, host: &str) -> String {
        let detector = format!("{{ secret = 's', bind = '{host}', timeout = '10m' }}");
        format!("node.name = 'app@{host}'\nfailure_detector = {detector}\n{}", self.topology())
    }

    /// Starts a member without a web page.
    fn start_peer(&self, host: &str) -> Host {
        Host::start(Launch {
            config: self.member(host),
            plugins: self.plugins.path().to_owned(),
            ..Launch::default()
        })
    }

    /// Starts a watcher of these nodes.
    fn watch(&self) -> WebHost {
        WebHost::start(&self.plugins, self.topology())
    }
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

    /// Starts one that also has its Unix socket, through which commands may change it.
    fn start_with_socket(plugins: &Plugins, config: String) -> Self {
        let port = free_port();
        let starter =
            ["sh", "-c", &format!("exec \"$@\" --listen 127.0.0.1:{port}"), "sh"].map(str::to_owned).into();
        let host =
            Host::start(Launch { config, plugins: plugins.path().to_owned(), starter, ..Launch::default() });
        let web_host = Self { host, port };
        web_host.wait_ready();
        web_host
    }

    fn wait_ready(&self) {
        self.host.wait_for("the API to respond", || Client::port(self.port).get("/v1/topologies").ok());
    }

    fn address(&self) -> String {
        format!("http://127.0.0.1:{}/", self.port)
    }

    /// Opens the page in a new browser, and waits for its verdict.
    #[track_caller]
    fn open(&self, summary: &str) -> Browser {
        let browser = Browser::start();
        browser.open(&self.address());
        browser.wait_text("#summary", summary);
        browser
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
