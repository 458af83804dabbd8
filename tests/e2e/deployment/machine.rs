//! Several services and several users on one machine. `make lab SUITE=machines` covers the same under
//! systemd.

use std::{
    net::SocketAddr,
    process::Command,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use test_support::{
    free_port,
    server::{Reply, Server},
};

use crate::harness::{
    host::{Host, Launch, Plugins, linked_program},
    lab, recipe,
};

const NAMESPACES: [&str; 7] =
    ["--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];

#[test]
#[ignore = "needs namespaces, ip, curl, python3"]
fn long_one_file_and_one_command_cover_all_services() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/e2e/deployment/one_machine.sh");
    recipe::output(Command::new("unshare").args(NAMESPACES).args(["bash", script]).arg(linked_program()));
}

#[test]
#[ignore = "needs namespaces, ip, nft, jq, python3"]
fn long_the_entrypoint_drains_leaves_and_returns_the_applications_exit_code() {
    lab::run(8, |_| {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/e2e/deployment/entrypoint.sh");
        let own_processes = ["--pid", "--fork", "--kill-child", "--mount-proc"];
        recipe::output(
            Command::new("unshare").args(own_processes).args(["bash", script]).arg(linked_program()),
        );
    });
}

#[test]
#[ignore = "needs namespaces, root"]
fn as_root_another_users_file_in_tmp_hides_no_daemon() {
    let script = r#"
        mount -t tmpfs -o mode=755 none /run
        install "$0" /run/cluster-host-program
        mount -t tmpfs -o mode=1777 none /tmp
        install -d -o 901 -g 901 -m 750 /run/cluster-host
        echo 'node.name = "real@127.0.0.1"' > /run/cluster.toml
        export STATE_DIRECTORY=/run/cluster-host/state
        setpriv --reuid 901 --regid 901 --clear-groups /run/cluster-host-program run --config /run/cluster.toml --socket-group 901 &

        application='setpriv --reuid 902 --regid 902 --groups 901 env -u XDG_RUNTIME_DIR /run/cluster-host-program'
        $application wait --members 1
        setpriv --reuid 903 --regid 903 --clear-groups touch /tmp/cluster-host-902.sock /tmp/cluster-host@web-902.sock
        $application members
        $application hold
    "#;
    let program = env!("CARGO_BIN_EXE_cluster-host-bare");
    recipe::output(Command::new("unshare").args(&NAMESPACES[1..]).args(["bash", "-ec", script, program]));
}

#[test]
#[ignore = "needs namespaces, root"]
fn as_root_only_a_file_of_the_daemons_user_or_root_holds_the_machine() {
    let script = r#"
        mount -t tmpfs -o mode=755 none /run
        install "$0" /run/program
        cd /run
        echo 'node.name = "app@127.0.0.1"' > cluster.toml
        mkdir -m 777 volume
        echo other-user > volume/hold
        chown 902 volume/hold
        STATE_DIRECTORY=/run/volume setpriv --reuid 901 --regid 901 --clear-groups \
            ./program run --config cluster.toml --listen unix:/run/volume/api 2> log &

        ./program wait --members 1 --api unix:/run/volume/api
        grep 'ignoring a hold' log

        # A file of root counts even if the daemon can't read it.
        install -m 600 /dev/null volume/hold
        ./program wait --members 1 --state leaving --api unix:/run/volume/api
    "#;
    let program = env!("CARGO_BIN_EXE_cluster-host-bare");
    recipe::output(Command::new("unshare").args(&NAMESPACES[1..]).args(["bash", "-ec", script, program]));
}

#[test]
#[ignore = "needs namespaces, root"]
fn as_root_an_application_of_another_user_follows_the_services_hold() {
    let script = r#"
        mount -t tmpfs -o mode=1777 none /run
        install "$0" /run/program
        mode=$(sed -n 's/^StateDirectoryMode=//p' "$1")
        mount -t tmpfs -o mode=755 none /var/lib
        install -d -o 901 -m "$mode" /var/lib/cluster-host /var/lib/cluster-host-machine
        ip link set lo up
        cd /run
        common='"cluster": "shop", "secret": "the secret of the tests", "seeds": ["127.0.0.1"]'
        printf '%s\n' 'cluster = "shop"' 'secret = "the secret of the tests"' 'seeds = ["127.0.0.1"]' \
            'services.web = { port = 8080, interface = "lo" }' > cluster.toml
        chmod 644 cluster.toml
        unset CLUSTER_HOST_HOLD_FILE
        export CLUSTER_HOST_API=unix:/run/api
        umask 077

        STATE_DIRECTORY=/var/lib/cluster-host:/var/lib/cluster-host-machine setpriv --reuid 901 --regid 901 --clear-groups \
            ./program run --config cluster.toml --listen unix:/run/api &
        ./program wait --members 1 --service web
        ./program hold --instance web
        ./program hold --reason disk

        application='setpriv --reuid 902 --regid 902 --clear-groups'
        node='"node": {"service": "shop", "port": 4000, "interface": "lo"}'
        (echo "{\"incarnation\": 1, \"config\": {$common, $node}}"; sleep infinity) | $application ./program run --stdio > /dev/null &
        ./program wait --members 1 --service shop --state leaving --attribute maintenance=disk
        ./program hold --cancel
        ./program wait --members 1 --service shop
        ./program hold

        readable=$(find /var/lib -mindepth 1 -exec $application test -r {} ';' -print)
        test "$readable" = /var/lib/cluster-host-machine/hold
    "#;
    let program = env!("CARGO_BIN_EXE_cluster-host-bare");
    let unit = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/systemd/cluster-host.service");
    recipe::output(
        Command::new("unshare").args(&NAMESPACES[1..]).args(["bash", "-ec", script, program, unit]),
    );
}

/// The check hangs during the drain, so only the request itself can record the application's socket.
#[test]
fn a_drain_ends_with_a_restart_that_follows_at_once() {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let (gate, checks) = (Arc::new(Mutex::new(())), Arc::new(AtomicUsize::new(0)));
    let serve = || {
        let (gate, checks) = (Arc::clone(&gate), Arc::clone(&checks));
        Server::at(address, move |_| {
            checks.fetch_add(1, Ordering::Relaxed);
            drop(gate.lock().unwrap());
            checks.fetch_sub(1, Ordering::Relaxed);
            Reply::new(200, "")
        })
    };
    let application = serve();
    let plugins = Plugins::with(&[]);
    let config =
        format!("[node]\nname = 'web@127.0.0.1'\ncheck = {{ http = 'http://{address}/', timeout = '60s' }}");
    let mut host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    host.wait_up(&["web@127.0.0.1"]);

    let closed = gate.lock().unwrap();
    host.wait_for("a check in flight", || (checks.load(Ordering::Relaxed) > 0).then_some(()));
    assert!(host.cli("drain").status.success());
    host.kill();
    drop(closed);
    drop(application);

    let _application = serve();
    host.restart_with_state();
    host.wait_up(&["web@127.0.0.1"]);
}
