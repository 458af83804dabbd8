//! A daemon that runs out of file descriptors.

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use serde_json::json;
use test_support::{
    server::{Reply, Server},
    write_file,
};

use crate::harness::host::{BASIC, Host, Launch, Plugins, private_directory};

#[test]
fn a_daemon_without_descriptors_blames_neither_its_members_nor_its_application() {
    let (plugins, directory) = (Plugins::with(&[BASIC]), private_directory());
    let server = Server::http(|_| Reply::ok(""));
    let url = server.url("/");
    let port = url.trim_end_matches('/').rsplit_once(':').unwrap().1;
    let nodes = directory.path().join("nodes");
    write_file(&nodes, &json!(["a@127.0.0.1", "b@localhost"]).to_string());

    for check in
        [format!("http = '{url}'"), format!("tcp = 'localhost:{port}'"), "exec = ['true']".to_owned()]
    {
        let config = format!(
            "node = {{ name = 'me@127.0.0.1', check = {{ {check}, interval = '20ms', timeout = '1m' }} }}\n\
             [topologies.t]\nstrategy = 'file'\nconfig = {{ path = {nodes:?}, interval = '1h' }}\n\
             connect.tcp = {{ port = {port}, interval = '20ms', dead_after = '1m' }}"
        );
        let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
        host.wait_up(&["a@127.0.0.1", "b@localhost", "me@127.0.0.1"]);

        let pid = Pid::from_raw(host.pid().try_into().unwrap());
        let none = Rlimit { current: Some(0), ..getrlimit(Resource::Nofile) };
        let normal = prlimit(pid, Resource::Nofile, none).unwrap();
        host.wait_line("cannot run the check");
        host.wait("the cause", |view| {
            let mut statuses = view.events.iter().map(|event| &event["status"]);
            statuses
                .any(|it| it["health"] == "degraded" && it["reason"].to_string().contains("out of resources"))
        });

        prlimit(pid, Resource::Nofile, normal).unwrap();
        host.wait_line("check runs again");
        host.wait_health("t", "running", &[]);
        assert_eq!(host.view().count("node_down"), 0, "{check}");
    }
}
