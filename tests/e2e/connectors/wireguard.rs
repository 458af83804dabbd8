//! The guide's recipe for WireGuard, with real tunnels. They use wireguard-go, because not every kernel has the module.

use std::{fs, net::UdpSocket, path::Path, time::Duration};

use test_support::{Process, tied, wait_until, write_file};

use crate::harness::{
    host::{Host, Launch},
    lab::{self, Lab, tool},
    recipe::blocks,
};

/// A machine that follows the recipe.
struct Machine<'a> {
    lab: &'a Lab,
    number: usize,
    tunnel_address: &'static str,
    public_key: String,
    daemon: Host,
    /// WireGuard, and a loop that does the job of the path unit.
    processes: Vec<Process>,
}

#[test]
#[ignore = "make test-long"]
fn long_the_hook_carries_packets_through_a_new_key_restarts_and_a_reused_address() {
    lab::run(3, |lab| {
        for directory in ["/etc/wireguard", "/etc/systemd/system", "/usr/local/bin", "/var/lib"] {
            tool("mount", &["-t", "tmpfs", "tmpfs", directory], "");
        }
        fs::create_dir("/var/lib/cluster-host").unwrap();

        let first = Machine::set_up(lab, 1, "10.8.0.1");
        let mut peer = Machine::set_up(lab, 3, "10.8.0.2");
        first.exchange_packets(&peer);

        peer.change_key();
        wait_until("the new key", || first.wg("peers") == peer.public_key);
        wait_until("the new private key", || peer.wg("public-key") == peer.public_key);
        first.exchange_packets(&peer);

        // The daemon stays away long enough to be reported, and the tunnel doesn't notice.
        peer.daemon.terminate();
        first.wait_applied(&peer, "down");
        first.exchange_packets(&peer);
        peer.daemon.restart_with_state();
        first.wait_applied(&peer, "up");
        first.exchange_packets(&peer);

        peer.cut_power();
        first.wait_applied(&peer, "down");
        peer.boot();
        first.wait_applied(&peer, "up");
        first.exchange_packets(&peer);

        // The successor's name sorts before that of the dead machine, so only its state can win it the address.
        peer.cut_power();
        first.wait_applied(&peer, "down");
        let successor = Machine::set_up(lab, 2, peer.tunnel_address);
        first.wait_applied(&successor, "up");
        first.exchange_packets(&successor);
        assert_eq!(first.wg("peers").lines().count(), 2);
    });
}

impl<'a> Machine<'a> {
    fn set_up(lab: &'a Lab, number: usize, tunnel_address: &'static str) -> Self {
        let steps = recipe("sh", number, tunnel_address);
        let public_key = shell(lab, number, &steps[0]);
        shell(lab, number, &steps[1]);
        let processes = start_interface(lab, number, tunnel_address);

        let config = recipe("toml", number, tunnel_address).remove(0);
        let config =
            config.replace("10.0.0.2", &lab.address(1).to_string()).replace("PUBLIC_KEY", &public_key);
        let plugins = lab.plugins().to_owned();
        let daemon =
            Host::start(Launch { config, plugins, starter: lab.starter(number), ..Launch::default() });
        Self { lab, number, tunnel_address, public_key, daemon, processes }
    }

    fn change_key(&mut self) {
        let public_key = shell(self.lab, self.number, &recipe("sh", self.number, self.tunnel_address)[0]);
        let config = fs::read_to_string(self.daemon.config_file()).unwrap();
        write_file(&self.daemon.config_file(), &config.replace(&self.public_key, &public_key));
        self.public_key = public_key;
    }

    fn cut_power(&mut self) {
        self.lab.filter(self.number, "drop");
        self.daemon.kill();
        self.processes.clear();

        // If the script was in the middle of an update, `wg` has found the socket dead and removed it already.
        if let Err(error) = fs::remove_file(control_socket(self.number)) {
            assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
        }
    }

    fn boot(&mut self) {
        self.lab.filter(self.number, "");
        self.processes = start_interface(self.lab, self.number, self.tunnel_address);
        self.daemon.restart_with_state();
    }

    fn wg(&self, field: &str) -> String {
        shell(self.lab, self.number, &format!("wg show wg{} {field}", self.number))
    }

    /// Waits until the script has applied a member list in which the other machine has this state.
    #[track_caller]
    fn wait_applied(&self, other: &Self, state: &str) {
        let name = format!("mesh@{}", self.lab.address(other.number));
        self.daemon.wait_for(&format!("peers with {name} {state}"), || {
            let file = fs::read(format!("/var/lib/cluster-host/wg{}.applied", self.number)).ok()?;
            let document: serde_json::Value = serde_json::from_slice(&file).unwrap();
            let members = document["data"]["members"].as_array().unwrap();
            members.iter().any(|it| it["name"] == name && it["state"] == state).then_some(())
        });
    }

    /// Waits until a datagram has passed through the tunnel in each direction.
    #[track_caller]
    fn exchange_packets(&self, other: &Self) {
        let ours = self.socket();
        let theirs = other.socket();
        for (sender, receiver) in [(&ours, &theirs), (&theirs, &ours)] {
            self.daemon.wait_for("a packet through the tunnel", || {
                sender.send_to(b"hello", receiver.local_addr().unwrap()).ok()?;
                receiver.recv(&mut [0; 16]).ok()
            });
        }
    }

    fn socket(&self) -> UdpSocket {
        let address = self.tunnel_address;
        let socket = self.lab.within(self.number, || UdpSocket::bind((address, 0)).unwrap());
        socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        socket
    }
}

/// Returns the recipe's blocks for one machine. The machines share a file system, so each has its own interface name.
fn recipe(language: &str, number: usize, tunnel_address: &str) -> Vec<String> {
    let blocks = blocks("../../examples/wireguard/README.md", language);
    blocks
        .iter()
        .map(|it| it.replace("wg0", &format!("wg{number}")).replace("10.8.0.1", tunnel_address))
        .collect()
}

/// Does what the two systemd units do, but in the foreground, so that the processes end with the test.
fn start_interface(lab: &Lab, number: usize, tunnel_address: &str) -> Vec<Process> {
    let name = format!("wg{number}");
    let starter = lab.starter(number);
    let start =
        |script: &str| Process::start(tied(&starter[0]).args(&starter[1..]).args(["sh", "-c", script]));

    let wireguard = start(&format!("exec wireguard-go --foreground {name}"));
    wireguard.wait_for("its socket", || Path::new(&control_socket(number)).exists().then_some(()));
    let configure = format!(
        "wg setconf {name} <(wg-quick strip {name})
         ip address add {tunnel_address}/24 dev {name}
         ip link set {name} up"
    );
    shell(lab, number, &configure);

    let path_unit = start(&format!(
        "cd /var/lib/cluster-host
         while sleep 0.1; do
             test -e {name}.json && /usr/local/bin/update-{name} && mv {name}.taken {name}.applied
         done"
    ));
    vec![path_unit, wireguard]
}

fn control_socket(number: usize) -> String {
    format!("/run/wireguard/wg{number}.sock")
}

/// Runs a script on a machine, and returns its output.
fn shell(lab: &Lab, number: usize, script: &str) -> String {
    lab.within(number, || tool("bash", &["-ec", script], "")).trim().to_owned()
}
