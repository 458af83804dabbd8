//! A simulated network of machines. Each machine is a network namespace with the address 10.77.0.N. All are
//! connected to one switch, which can be split into two halves.
//!
//! ```text
//!   n1 n2 …        … n50        network namespaces, eth0 = 10.77.0.N
//!    |  |           |  |
//!   [left ]==trunk==[right]     bridges; without the trunk, the network is partitioned
//! ```
//!
//! Such a test starts itself again with `unshare`, as root of its own user namespace. So it needs no root,
//! and the kernel removes the network when the test ends. Packets are dropped by nftables where a machine
//! receives them, because each distribution has nftables, but not netem. nftables also counts the dropped
//! packets.

use std::{
    env,
    fmt::Write as _,
    fs::{self, File},
    io::Write as _,
    net::Ipv4Addr,
    os::fd::AsFd as _,
    path::Path,
    process::{Command, Stdio},
    thread,
};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use test_support::{need, tool_path};

use crate::harness::{
    host::{GOSSIP, Host, Launch, Plugins},
    kind::Kind,
};

/// Environment variable for the test inside the lab: path of the file that it creates when it has finished.
const INSIDE: &str = "CLUSTER_E2E_LAB";
/// Environment variable for the test inside the lab: the table of the node under test.
const TABLE: &str = "CLUSTER_E2E_LAB_TABLE";
const SETUP: &str = "install it with `make setup-tests`";
/// Default port of gossip.
pub(crate) const GOSSIP_PORT: u16 = 45_892;

/// A network, and the plugin directory of its daemons.
pub(crate) struct Lab {
    plugins: Plugins,
    hosts: usize,
}

/// Runs `body` in a lab with this number of machines. `body` must be the complete test.
pub(crate) fn run<F: FnOnce(&Lab)>(hosts: usize, body: F) {
    let Some(end) = env::var_os(INSIDE) else {
        return enter(std::any::type_name::<F>(), Kind::Node);
    };
    let lab = Lab::build(hosts);
    body(&lab);
    fs::write(end, "").unwrap();
}

/// Like [`run`], but with a lab for each kind of local node. `service` names the service's table.
pub(crate) fn run_each_kind<F: FnOnce(&Lab, Kind)>(hosts: usize, service: &'static str, body: F) {
    let Ok(table) = env::var(TABLE) else {
        return Kind::each(service, |kind| enter(std::any::type_name::<F>(), kind));
    };
    let kind = if table == Kind::Node.table() { Kind::Node } else { Kind::Service(service) };
    run(hosts, |lab| body(lab, kind));
}

/// Runs the test that contains this closure again, in new namespaces. `closure` is the type name of the
/// closure.
fn enter(closure: &str, kind: Kind) {
    let test = closure.strip_suffix("::{{closure}}").and_then(|test| test.split_once("::"));
    let (_, test) = test.unwrap_or_else(|| panic!("{closure} must be a closure in a test function"));
    let namespaces = namespaces();
    let scratch = tempfile::tempdir().unwrap();
    let end = scratch.path().join("end");
    let output = Command::new("unshare")
        .args(namespaces)
        .args(["--", "setpriv", "--pdeathsig", "KILL", "--"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", test, "--include-ignored", "--nocapture", "--test-threads", "1"])
        .env(INSIDE, &end)
        .env(TABLE, kind.table())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    // The indentation separates the report of the inner test from that of the outer one.
    let text = |bytes: &[u8]| text(bytes).lines().map(|line| format!("  {line}\n")).collect::<String>();
    let (out, errors) = (text(&output.stdout), text(&output.stderr));
    assert!(
        output.status.success() && end.exists(),
        "the test in the lab failed: {}\n{out}\n{errors}",
        output.status
    );
    print!("{out}");
}

/// Returns the options of `unshare` that work on this machine. Fails if a tool is missing.
fn namespaces() -> &'static [&'static str] {
    for (tool, package) in
        [("unshare", "util-linux"), ("nsenter", "util-linux"), ("ip", "iproute2"), ("nft", "nftables")]
    {
        need(tool, package);
    }
    let candidates: [&[&str]; 2] =
        [&["--user", "--map-root-user", "--net", "--mount"], &["--net", "--mount"]];
    let mut errors = String::new();
    for options in candidates {
        let attempt = Command::new("unshare").args(options).args(["--", "true"]).output().unwrap();
        if attempt.status.success() {
            return options;
        }
        let error = String::from_utf8_lossy(&attempt.stderr);
        writeln!(errors, "  unshare {}: {}", options.join(" "), error.trim()).unwrap();
    }
    panic!(
        "cannot create network namespaces:\n{errors}Run the tests as root, or allow users to create user namespaces \
         (sysctl kernel.unprivileged_userns_clone=1, on Ubuntu kernel.apparmor_restrict_unprivileged_userns=0), in a \
         container with --privileged"
    );
}

impl Lab {
    fn build(hosts: usize) -> Self {
        // `ip netns` stores its namespaces in /run/netns.
        tool("mount", &["-t", "tmpfs", "tmpfs", "/run"], "");
        let mut links = String::from("link set lo up\n");
        for bridge in ["left", "right"] {
            // No machine sends IGMP reports here, so a bridge with multicast snooping would forward no
            // multicast.
            writeln!(links, "link add name {bridge} type bridge mcast_snooping 0\nlink set {bridge} up")
                .unwrap();
        }
        links.push_str("link add name trunk type veth peer name trunk-end\n");
        links.push_str("link set trunk master left up\nlink set trunk-end master right up\n");
        let lab = Self { plugins: Plugins::with(&[GOSSIP]), hosts };
        for host in lab.all() {
            let bridge = if lab.is_left(host) { "left" } else { "right" };
            writeln!(links, "netns add n{host}").unwrap();
            writeln!(links, "link add name port{host} type veth peer name eth0 netns n{host}").unwrap();
            writeln!(links, "link set port{host} master {bridge} up").unwrap();
        }
        tool("ip", &["-batch", "-"], &links);
        for host in lab.all() {
            let address = lab.address(host);
            let inside = format!(
                "link set lo up\nlink set eth0 up\naddress add {address}/16 dev eth0\nroute add 224.0.0.0/4 dev eth0\n"
            );
            ip(host, &inside);
        }
        lab
    }

    pub(crate) fn plugins(&self) -> &Path {
        self.plugins.path()
    }

    /// Returns the numbers of all machines.
    pub(crate) fn all(&self) -> std::ops::RangeInclusive<usize> {
        1..=self.hosts
    }

    /// Whether a machine is in the left half of the network.
    fn is_left(&self, host: usize) -> bool {
        host <= self.hosts.div_ceil(2)
    }

    pub(crate) fn address(&self, host: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, u8::try_from(host).expect("the number of a machine must be less than 256"))
    }

    pub(crate) fn node(&self, host: usize) -> String {
        format!("n{host}@{}", self.address(host))
    }

    /// Returns the node names of some machines.
    pub(crate) fn nodes(&self, hosts: impl IntoIterator<Item = usize>) -> Vec<String> {
        hosts.into_iter().map(|host| self.node(host)).collect()
    }

    /// Starts a daemon with a topology `lan`. `line` is an additional line of the topology, and `options` are
    /// options of its strategy.
    pub(crate) fn start(&self, host: usize, options: &str, line: &str) -> Host {
        let node = self.node(host);
        let config = format!(
            "[node]\nname = \"{node}\"\n[topologies.lan]\nstrategy = \"gossip\"\n{line}\n[topologies.lan.config]\n{options}\n"
        );
        let starter = self.starter(host);
        let plugins = self.plugins.path().to_owned();
        Host::start(Launch { config, plugins, starter, ..Launch::default() })
    }

    /// Returns the command that runs a program on a machine.
    pub(crate) fn starter(&self, host: usize) -> Vec<String> {
        vec!["nsenter".to_owned(), format!("--net=/run/netns/n{host}"), "--".to_owned()]
    }

    /// Adds a cable that bypasses the switch. Each end is a machine, with the name of its new interface.
    pub(crate) fn add_link(&self, (machine, name): (usize, &str), (peer, peer_name): (usize, &str)) {
        ip(machine, &format!("link add {name} up type veth peer name {peer_name} netns n{peer}"));
        ip(peer, &format!("link set {peer_name} up"));
    }

    /// Disconnects the left half of the network from the right half.
    pub(crate) fn partition(&self) {
        tool("ip", &["link", "set", "trunk", "down"], "");
    }

    /// Connects the two halves again.
    pub(crate) fn heal(&self) {
        tool("ip", &["link", "set", "trunk", "up"], "");
    }

    /// Replaces the firewall rules for packets that a machine receives.
    pub(crate) fn filter(&self, host: usize, rules: &str) {
        let table = format!(
            "table inet lab\ndelete table inet lab\ntable inet lab {{\nchain input {{\ntype filter hook input priority 0\n{rules}\n}}\n}}\n"
        );
        self.nft(host, &["-f", "-"], &table);
    }

    /// Returns the number of packets that the firewall rules of a machine have dropped.
    pub(crate) fn dropped(&self, host: usize) -> u64 {
        let rules = self.nft(host, &["list", "table", "inet", "lab"], "");
        let words: Vec<&str> = rules.split_whitespace().collect();
        words.windows(2).filter(|pair| pair[0] == "packets").map(|pair| pair[1].parse::<u64>().unwrap()).sum()
    }

    fn nft(&self, host: usize, arguments: &[&str], input: &str) -> String {
        let network = format!("--net=/run/netns/n{host}");
        let mut all = vec![network.as_str(), "--", "nft"];
        all.extend(arguments);
        tool("nsenter", &all, input)
    }

    /// Calls a function in the network namespace of a machine. Sockets that it creates stay in that network.
    pub(crate) fn within<T: Send>(&self, host: usize, function: impl FnOnce() -> T + Send) -> T {
        let network = File::open(Path::new("/run/netns").join(format!("n{host}"))).unwrap();
        thread::scope(|scope| {
            let inside = scope.spawn(|| {
                move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
                function()
            });
            inside.join().unwrap()
        })
    }
}

/// Runs commands of `ip` on a machine, one from each line.
pub(crate) fn ip(machine: usize, commands: &str) {
    tool("ip", &["-netns", &format!("n{machine}"), "-batch", "-"], commands);
}

/// Runs a program that must succeed, and returns its output.
pub(crate) fn tool(program: &str, arguments: &[&str], input: &str) -> String {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("PATH", tool_path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{program}: {error}; {SETUP}"));
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (out, errors) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "{program} {arguments:?}: {errors}{out}\ninput:\n{input}");
    out
}
