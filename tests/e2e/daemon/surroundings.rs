//! The daemon works wherever it runs: behind a proxy, under an odd parent, in a container, and before its files arrive.

use std::{fs, net::TcpListener, process::Command};

use test_support::{
    free_port,
    server::{Reply, Server},
    write_file,
};

use crate::harness::{
    host::{BASIC, Host, Launch, Plugins, cluster_host, linked_program, outcome, private_directory},
    recipe,
};

const SECRET: &str = "0f1e2d3c4b5a69788796a5b4c3d2e1f0";

fn start(plugins: &Plugins, config: String, launch: Launch) -> Host {
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..launch })
}

/// Runs a script as process 1 of a container, in an empty directory. `$0` is the program, and `$1` has its plugins.
fn in_container(script: &str) {
    let plugins = Plugins::with(&[BASIC]);
    let directory = private_directory();
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command
        .args(["timeout", "100", "bash", "-exc", script])
        .arg(linked_program())
        .arg(plugins.path())
        .current_dir(&directory);
    recipe::output(command.env("XDG_STATE_HOME", directory.path()).env("CLUSTER_HOST_API", "unix:api.sock"));
}

#[test]
fn a_request_for_loopback_bypasses_the_proxy() {
    let source = Server::http(|_| Reply::ok("local@10.0.0.1"));
    let proxy = Server::http(|_| Reply::ok("remote@10.0.0.2"));
    let topology = |name, url| format!("[topologies.{name}]\nstrategy = 'http'\nconfig.url = '{url}'\n");
    let config = topology("local", source.url("/")) + &topology("remote", "http://nodes.invalid/".to_owned());
    let env = [("HTTP_PROXY", proxy.url("")), ("NO_PROXY", "other.invalid".to_owned())];

    let plugins = Plugins::with(&[BASIC]);
    let env = Vec::from(env.map(|(name, value)| (name.to_owned(), value)));
    let host = start(&plugins, config, Launch { env, ..Launch::default() });

    host.wait_up(&["local@10.0.0.1", "remote@10.0.0.2"]);
}

#[test]
#[ignore = "needs python3"]
fn long_commands_work_whatever_signals_the_parent_ignores_or_blocks() {
    let parent = "import os, signal, sys
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
os.execv(sys.argv[1], sys.argv[1:])";
    let script = "sleep 100 & kill $!; wait; echo web@10.0.0.1";
    let config = format!("[topologies.web]\nstrategy = 'exec'\nconfig.command = ['sh', '-c', '{script}']\n");

    let plugins = Plugins::with(&[BASIC]);
    let starter = ["python3", "-c", parent].map(str::to_owned).into();
    let host = start(&plugins, config, Launch { starter, ..Launch::default() });

    host.wait_up(&["web@10.0.0.1"]);
    assert_eq!(host.terminate().code(), Some(0));
}

#[test]
fn a_reload_is_tried_again_once_a_missing_file_arrives() {
    let port = free_port();
    let config = |secret: &str, node: &str| {
        format!(
            "[topologies.web]\nstrategy = 'exec'\nconfig.command = ['echo', '{node}']\nprune.after = '0s'\n\
             failure_detector = false\n[failure_detector]\nbind = '127.0.0.1'\nport = {port}\nsecret = {secret}\n"
        )
    };
    let plugins = Plugins::with(&[BASIC]);
    let host = start(&plugins, config(&format!("'{SECRET}'"), "old@10.0.0.1"), Launch::default());
    host.wait_up(&["old@10.0.0.1"]);

    write_file(&host.config_file(), &config("{ file = 'secrets/key' }", "new@10.0.0.2"));
    host.wait_line("new configuration rejected");
    let directory = host.config_file().with_file_name("secrets");
    fs::create_dir(&directory).unwrap();
    write_file(&directory.join("key"), SECRET);

    host.wait_up(&["new@10.0.0.2"]);
    assert_eq!(host.log().matches("new configuration rejected").count(), 1, "{}", host.log());
}

/// The systemd units restart the daemon after any other code.
#[test]
fn run_exits_with_2_only_for_what_a_retry_cannot_fix() {
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = busy.local_addr().unwrap();
    for (config, expected) in [
        (format!("dns.listen = '{address}'"), 1),
        (format!("api.probe_listen = '{address}'"), 1),
        ("secret = { file = 'late' }".to_owned(), 1),
        ("secret = { file = 'late' }\nready.min_members = 'all'".to_owned(), 2),
        ("cluser = 'shop'".to_owned(), 2),
    ] {
        let directory = private_directory();
        let file = directory.path().join("host.toml");
        write_file(&file, &config);
        let listen = format!("unix:{}/api.sock", directory.path().display());

        let output = cluster_host(&["run", "--config", file.to_str().unwrap(), "--listen", &listen]);

        let (code, _, errors) = outcome(&output);
        assert_eq!(code, Some(expected), "{config}\n{errors}");
    }
}

#[test]
#[ignore = "needs namespaces"]
fn long_a_file_that_is_mounted_by_itself_and_replaced_gets_a_warning() {
    in_container(
        r#"
        mkdir host container
        echo web@10.0.0.1 > host/nodes
        echo 'topologies.web = { strategy = "file", config = { path = "nodes", interval = "1s" } }' > host/cluster.toml
        for file in nodes cluster.toml; do touch container/$file; mount --bind host/$file container/$file; done
        "$0" run --config container/cluster.toml --plugins "$1" --listen unix:api.sock &
        "$0" wait --members 1
        if { "$0" reload; "$0" topologies; } | grep 'was replaced'; then exit 1; fi

        sed -i s/1/2/ host/*
        "$0" reload 2>&1 | grep 'cluster.toml.*was replaced'
        until "$0" topologies | grep 'nodes.*was replaced'; do sleep 0.2; done
        "$0" members | grep web@10.0.0.1
    "#,
    );
}

#[test]
#[ignore = "needs namespaces"]
fn long_as_process_1_the_daemon_reaps_orphans_and_obeys_signals() {
    in_container(
        r#"
        touch runs
        cat > cluster.toml <<'END'
        [node]
        name = "web@127.0.0.1"
        service = "web"
        check = { exec = ["sh", "-c", "(true &); echo >> runs"], interval = "50ms", timeout = "30s" }
END
        unshare --pid --fork --mount-proc "$0" run --config cluster.toml --listen unix:api.sock &
        container=$!
        "$0" wait --members 1
        until [ "$(wc -l < runs)" -gt 40 ]; do sleep 0.2; done
        [ "$(grep -ls '^State:.Z' /proc/[0-9]*/status | wc -l)" -lt 10 ]

        kill "$(grep -ls "^PPid:.$container$" /proc/[0-9]*/status | cut -d / -f 3)"
        wait $container
    "#,
    );
}
