//! Which address a machine announces if it has both IPv4 and IPv6.

use std::{fs, path::Path};

use rustix::process::Signal;
use test_support::{Process, tied, wait_until};

use crate::harness::{
    host::private_directory,
    lab::{self, Lab, ip, tool},
};

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_ipv6_seeds_select_an_ipv6_address() {
    lab::run(1, |lab| {
        let directory = private_directory();
        let hosts = directory.path().join("hosts");
        fs::write(&hosts, "fdaa::1 six both\n10.77.0.2 both\n").unwrap();
        fs::write(directory.path().join("host.conf"), "multi on\n").unwrap();
        tool("mount", &["--bind", hosts.to_str().unwrap(), "/etc/hosts"], "");
        let start = |state, config| start(lab, directory.path(), state, config);

        // IPv6 arrives later than IPv4.
        let daemon = start("late", "seeds = ['fdaa::1']");
        daemon.wait_line("waiting for an address");
        ip(1, "address add fdbb::5/64 dev eth0 nodad\naddress add fdaa::5/64 dev eth0 nodad");
        check_announces(&daemon, "fdaa::5");

        check_announces(&start("named", "seeds = ['six']"), "fdaa::5");
        check_announces(&start("dual", "seeds = ['six', 'both']"), "10.77.0.1");

        // A saved or configured address wins.
        check_announces(&start("dual", "seeds = ['six']"), "10.77.0.1");
        check_announces(&start("named", "seeds = ['both']"), "fdaa::5");
        check_announces(
            &start("configured", "seeds = ['six']\nnode.interface = '10.77.0.0/16'"),
            "10.77.0.1",
        );

        // The daemon keeps to the stable address, although the kernel prefers a temporary one.
        lab.within(1, || fs::write("/proc/sys/net/ipv6/conf/eth0/use_tempaddr", "2").unwrap());
        ip(1, "address change fdaa::5/64 dev eth0 nodad mngtmpaddr");
        wait_until("a temporary address", || {
            !tool("ip", &["-netns", "n1", "route", "get", "fdaa::1"], "").contains("src fdaa::5 ")
        });
        check_announces(&start("private", "seeds = ['six']"), "fdaa::5");
    });
}

/// Starts a daemon with the state directory of this name.
fn start(lab: &Lab, directory: &Path, state: &str, config: &str) -> Process {
    let common = "cluster = 'c'\nsecret = 'the secret of the tests'\nnode.service = 'web'";
    fs::write(directory.join("cluster.toml"), format!("{common}\n{config}\n")).unwrap();

    let starter = lab.starter(1);
    let mut command = tied(&starter[0]);
    command.args(&starter[1..]).arg(env!("CARGO_BIN_EXE_cluster-host-bare"));
    command.args(["run", "--listen", "unix:/run/api"]).current_dir(directory);
    command
        .env("STATE_DIRECTORY", directory.join(state))
        .env("RESOLV_HOST_CONF", directory.join("host.conf"));
    Process::start(&mut command)
}

/// Checks the address in the node's name, and stops the daemon.
#[track_caller]
fn check_announces(daemon: &Process, address: &str) {
    let line = daemon.wait_line("cluster-host started");
    assert!(line.contains(&format!("web@{address} ")), "{line}");

    daemon.signal(Signal::TERM);
    assert!(daemon.wait().success());
}
