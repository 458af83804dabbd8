//! The Rust library's example, which picks this strategy by name. `tests/e2e/library.rs` runs the same binary with others.

use std::{env, fs};

use test_apiserver::objects::pod;
use test_support::{Process, tied};

use crate::cluster::{Cluster, NAMESPACE, PODS, TOKEN};

/// The test has only loopback, which the API server accepts for a pod, but not for a Service's endpoint.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_a_rust_program_forms_a_cluster_with_the_strategy_that_its_config_file_names() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[PODS]);
    cluster.create_pod(pod(NAMESPACE, "cache-x7k2p").label("app", "cache").node("node-a").ip("127.0.0.1"));

    let account = cluster.account(TOKEN);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("production.toml");
    let config = format!(
        "[cluster]\n\
         strategy = 'kubernetes'\n\
         [cluster.config]\n\
         kubernetes_ip_lookup_mode = 'pods'\n\
         kubernetes_selector = 'app=cache'\n\
         kubernetes_master = '{}'\n\
         kubernetes_service_account_path = {:?}",
        cluster.server().url(),
        account.path(),
    );
    fs::write(&file, config).unwrap();

    // `make debug` builds the example. The second node gets the next port, and a name that the API server doesn't know.
    let program = env::current_exe().unwrap().parent().unwrap().with_file_name("examples").join("by-name");
    let variables = [("CLUSTER_SECRET", "a secret for the tests"), ("POD_IP", "127.0.0.1")];
    let nodes = [(); 2].map(|()| Process::start(tied(&program).arg(&file).envs(variables)));
    for node in &nodes {
        node.wait_line("instances: cache-7951@127.0.0.1 cache@127.0.0.1");
    }
}
