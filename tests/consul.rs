//! The configuration of `docs/consul.md` with a real Consul. Debian has no package for Consul.

use std::{env, fs, process::Command, time::Duration};

use rustix::process::Signal;
use serde_json::json;
use test_support::{Process, free_port, now, tied, write_file};

use crate::host::{BASIC, Host, Launch, Plugins, private_directory};

fn start_consul(port: u16) -> Process {
    let settings = format!(
        "disable_update_check = true\n\
         ports {{ http = {port}, server = {}, serf_lan = {}, serf_wan = -1, dns = -1, grpc = -1 }}",
        free_port(),
        free_port()
    );
    let consul = Process::start(tied(env::var("CONSUL").unwrap()).args(["agent", "-dev", "-hcl", &settings]));
    consul.wait_line("Synced node info");
    consul
}

fn register(port: u16, address: &str, status: &str) {
    let check = json!({ "Name": "alive", "Status": status });
    let entry =
        json!({ "Node": address, "Address": address, "Service": { "Service": "shop" }, "Check": check });
    let url = format!("http://127.0.0.1:{port}/v1/catalog/register");
    let output = Command::new("curl").args(["-f", "-XPUT", "-d", &entry.to_string(), &url]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
#[ignore = "make test-real"]
fn changes_arrive_immediately_and_an_outage_changes_no_member() {
    let (port, plugins, directory) = (free_port(), Plugins::with(&[BASIC]), private_directory());
    let consul = start_consul(port);
    let token = directory.path().join("token");
    write_file(&token, "secret");
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/consul.md")).unwrap();
    let block = page.split("```").find_map(|block| block.strip_prefix("toml\n")).unwrap();
    let config = block
        .replace("8500", &port.to_string())
        .replace("/run/secrets/consul", token.to_str().unwrap())
        .replace("{ tcp = { port = 9000 } }", "\"none\"");
    register(port, "127.0.0.2", "passing");
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    host.wait_up(&["shop@127.0.0.2"]);

    // A request that waits for the complete interval does not exceed its time limit.
    host.wait_for("a response without a change", || (host.counter("shop", "rounds") >= 2).then_some(()));
    assert_eq!(host.counter("shop", "failed_rounds"), 0);

    let begin = now();
    register(port, "127.0.0.3", "passing");
    host.wait_up(&["shop@127.0.0.2", "shop@127.0.0.3"]);
    println!("registration to node_up: {:?}", begin.elapsed());
    assert!(begin.elapsed() < Duration::from_secs(2));

    consul.signal(Signal::STOP);
    host.wait_health("shop", "degraded", &["no complete response"]);
    consul.signal(Signal::CONT);
    host.wait_health("shop", "running", &[]);
    assert_eq!(host.view().count("node_down"), 0);

    register(port, "127.0.0.2", "critical");
    host.wait_up(&["shop@127.0.0.3"]);
}
