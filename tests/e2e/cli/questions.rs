//! An operator's everyday questions, asked of a daemon in a cluster with library nodes.

use libcluster::{Cluster, Secret};
use serde_json::{Value, json};
use test_support::free_port;

use crate::harness::host::{Host, Launch, Plugins, outcome};

const SECRET: &str = "the secret of the tests";
const DAEMON: &str = "proxy@127.0.0.1";

struct Site {
    daemon: Host,
    port: u16,
    _plugins: Plugins,
}

impl Site {
    /// Starts a daemon with these lines in its config file.
    fn start(lines: &str) -> Self {
        let (plugins, port) = (Plugins::with(&[]), free_port());
        let config = format!(
            "cluster = 'questions-{port}'\nsecret = '{SECRET}'\nseeds = ['127.0.0.1']\n\
             failure_detector = {{ port = {port}, timeout = '5s' }}\n{lines}"
        );
        let daemon = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
        daemon.wait_line("cluster-host started");
        Self { daemon, port, _plugins: plugins }
    }

    fn with_node() -> Self {
        Self::start(&format!("node = {{ name = '{DAEMON}', service = 'proxy', attributes.zone = 'a' }}"))
    }

    /// Adds an instance of `web`, and waits until it's up.
    fn add(&self, name: &str, port: u16, zone: &str) -> Cluster {
        let builder =
            Cluster::builder(&format!("questions-{}", self.port), Secret::inline(SECRET)).ignore_hold(true);
        let builder = builder.bind(([127, 0, 0, 1], 0)).seeds([format!("127.0.0.1:{}", self.port)]);
        let node = builder.name(name).service("web", port).attribute("zone", zone).start().unwrap();
        let name = node.name().as_str();
        self.daemon.wait(name, |view| view.members.get(name).is_some_and(|it| it["state"] == "up"));
        node
    }

    #[track_caller]
    fn wait_endpoints(&self, query: &str, expected: &[&str]) {
        self.daemon.wait_for(query, || {
            let list = self.daemon.try_get(&format!("/v1/endpoints/web?{query}")).ok()?;
            let addresses = Vec::from_iter(list["endpoints"].as_array()?.iter().map(|it| &it["address"]));
            (json!(addresses) == json!(expected)).then_some(())
        });
    }

    /// Returns a command's exit code, and all of its output.
    fn ask(&self, command: &str) -> (Option<i32>, String) {
        let (code, out, err) = outcome(&self.daemon.cli(command));
        (code, out + &err)
    }
}

#[test]
fn endpoints_can_be_narrowed_to_a_zone() {
    let site = Site::with_node();
    let (near, _far) = (site.add("near", 1, "a"), site.add("far", 2, "b"));

    site.wait_endpoints("attribute=zone=b", &["127.0.0.1:2"]);
    site.wait_endpoints("prefer=zone", &["127.0.0.1:1"]);
    let (_, listed) = site.ask("services web --prefer zone");
    assert!(listed.contains("near@") && !listed.contains("far@"), "{listed}");

    drop(near);
    site.wait_endpoints("prefer=zone", &["127.0.0.1:2"]);
    site.wait_endpoints("attribute=zone=a", &[]);
}

#[test]
fn a_watcher_has_to_give_the_value_that_it_prefers() {
    let site = Site::start("");
    let (code, text) = site.ask("services web --prefer zone");
    assert!(code == Some(2) && text.contains("prefer=zone=eu-1"), "{text}");
}

#[test]
fn the_api_lists_the_services_that_the_command_shows() {
    let site = Site::with_node();
    let _web = site.add("one", 1, "a");
    site.wait_endpoints("", &["127.0.0.1:1"]);

    let listed = site.daemon.get("/v1/services");
    let web = json!({ "name": "web", "up": 1, "not_up": [], "endpoints": 1, "stale": false });
    assert_eq!((&listed["services"][0]["name"], &listed["services"][1]), (&json!("proxy"), &web));
    assert_eq!(serde_json::from_str::<Value>(&site.ask("services --json").1).unwrap(), listed);
}

#[test]
fn explain_says_where_a_node_went_and_takes_an_address() {
    let site = Site::with_node();
    let (one, _two) = (site.add("one", 1, "a"), site.add("two", 2, "a"));
    drop(one);
    site.daemon.wait("the goodbye", |view| !view.members.contains_key("one@127.0.0.1"));

    for asked in ["one@127.0.0.1", "127.0.0.1:1"] {
        let (code, text) = site.ask(&format!("explain {asked}"));
        assert!(code == Some(1) && text.starts_with("one@127.0.0.1 was removed"), "{text}");
        assert!(
            text.contains("the node left") && text.contains("node_up") && !text.contains("two@"),
            "{text}"
        );
    }

    let (code, text) = site.ask("explain 127.0.0.1");
    assert_eq!(code, Some(0));
    for answer in ["one@127.0.0.1 was removed", "two@127.0.0.1 has been up", "(this node) has been up"] {
        assert!(text.contains(answer), "{text}");
    }
    let (code, text) = site.ask("explain 127.0.0.10");
    assert!(code == Some(1) && text.contains("no node is at 127.0.0.10"), "{text}");
}

#[test]
fn doctor_examines_only_the_node_that_it_is_asked_about() {
    let site = Site::with_node();
    let (_fine, broken) = (site.add("fine", 1, "a"), site.add("broken", 2, "a"));
    broken.set_ready(false);
    site.wait_endpoints("", &["127.0.0.1:1"]);

    let (code, text) = site.ask("doctor --node fine@127.0.0.1");
    assert!(code == Some(0) && !text.contains("broken"), "{text}");
    let (code, text) = site.ask("doctor --node broken@127.0.0.1");
    assert!(
        code == Some(1) && text.contains("its application is not ready") && !text.contains("fine"),
        "{text}"
    );
    let (code, text) = site.ask("doctor --node absent@127.0.0.1");
    assert!(code == Some(1) && text.contains("absent@127.0.0.1") && !text.contains("broken"), "{text}");
}

#[test]
fn a_hold_names_the_members_on_the_machine_that_ignore_it() {
    let site = Site::with_node();
    assert_eq!(site.ask("hold").1.lines().next(), Some("this machine is held"));

    let (_embedded, warming) = (site.add("embedded", 1, "a"), site.add("warming", 2, "a"));
    warming.set_ready(false);
    site.wait_endpoints("", &["127.0.0.1:1"]);
    let (code, text) = site.ask("hold");
    assert!(code == Some(1) && !text.contains("this machine is held"), "{text}");
    let (held, serving) = text.split_once("still serving:").unwrap();
    assert!(held.contains(&format!("{DAEMON} is leaving")), "{text}");
    assert!(serving.contains("embedded@127.0.0.1: ") && serving.contains("set_draining"), "{text}");
    assert!(serving.contains("warming@127.0.0.1: "), "{text}");
}
