//! Collects a node's settings, and derives the rest: its address, its port and its name.

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    net::{IpAddr, SocketAddr},
    num::NonZeroU16,
    time::Duration,
};

use cluster_core::{
    LocalKey, Node, NodeName, PORT_NAME_HELP, SERVICE_ATTRIBUTE, Snapshot, TopologyName, is_port_name,
    port_attribute,
};
use cluster_detector::{ADVERTISE_ATTRIBUTE, PORTS};
use cluster_types::{Secret, plugin::Configured};
use libcluster_engine::{
    DesiredNode, DesiredState, DetectorOptions, EngineBuilder, EventWriter, MachineHold, Sockets, StartError,
    limits::{PORT_DEFAULT, SERVICE_BYTES_MAX, TIMEOUT_DEFAULT, is_service_name},
    net::{
        ALL_INTERFACES, InterfaceAddress, announced_addresses, choose_address, host_and_port, is_absent,
        pod_address,
    },
};
use tracing::info;

use crate::{
    closure::{Discovered, Peer},
    cluster::{Cluster, check_secrets, reserved_attribute},
    dropped::{DropNotice, wait_for_ports},
    topology::Topology,
};

/// The daemon uses the same name for its top-level `seeds`, so the two find each other.
const DEFAULT_TOPOLOGY: &str = "default";
/// What a node without a service is called.
const DEFAULT_BASENAME: &str = "node";

/// Configures and starts a [`Cluster`]. Any mistake in the settings is reported by [`start`](Self::start).
#[derive(Debug, Clone)]
#[must_use = "call `start`"]
pub struct ClusterBuilder {
    cluster: String,
    secrets: Vec<Secret>,
    /// This holds at most one entry. A second one is kept so that it can be refused rather than ignored.
    services: Vec<(String, u16)>,
    name: Option<String>,
    address: Option<IpAddr>,
    interface: Option<String>,
    attributes: BTreeMap<String, String>,
    named_ports: BTreeMap<String, u16>,
    bind: Option<SocketAddr>,
    advertise: Option<SocketAddr>,
    timeout: Duration,
    is_ready: bool,
    ignores_hold: bool,
    default_topology: Option<Topology>,
    /// Whether `seeds` was called. The first node of a cluster passes an empty list.
    uses_seeds: bool,
    topologies: Vec<(String, Topology)>,
}

// This is here because the builder depends on the cluster, and not the other way around.
impl Cluster {
    /// Starts describing a node of the cluster with this name.
    ///
    /// Only nodes with the same name and secret talk to each other, so give each environment its own. The secret encrypts
    /// their messages, and should have at least 16 random bytes.
    pub fn builder(cluster: &str, secret: Secret) -> ClusterBuilder {
        ClusterBuilder {
            cluster: cluster.to_owned(),
            secrets: vec![secret],
            services: Vec::new(),
            name: None,
            address: None,
            interface: None,
            attributes: BTreeMap::new(),
            named_ports: BTreeMap::new(),
            bind: None,
            advertise: None,
            timeout: TIMEOUT_DEFAULT,
            is_ready: true,
            ignores_hold: false,
            default_topology: None,
            uses_seeds: false,
            topologies: Vec::new(),
        }
    }
}

impl ClusterBuilder {
    /// Makes this node an instance of a service, which your program serves on `port`. Without one, it's only a member.
    pub fn service(mut self, name: &str, port: u16) -> Self {
        self.services.push((name.to_owned(), port));
        self
    }

    /// Sets the node's name, as `name@host`. Without `@`, the node's address is added. It must be unique in the cluster.
    ///
    /// The default is `SERVICE@ADDRESS` on port 7950, and `SERVICE-PORT@ADDRESS` if the failure detector has any other, so
    /// several nodes can share a machine. Give each of those a fixed port with [`bind`](Self::bind), or their names
    /// depend on the order in which they start.
    pub fn name(mut self, name: &str) -> Self {
        self.name = Some(name.to_owned());
        self
    }

    /// Sets the address at which other machines reach this one. Gossip uses that address's network.
    ///
    /// By default, it's taken from `advertise`, `bind`, `name` or `$POD_IP`, in that order. Failing that, it's the machine's
    /// only address, the one with the route to the seeds, or loopback if all seeds are written that way.
    pub fn address(mut self, address: impl Into<IpAddr>) -> Self {
        self.address = Some(address.into());
        self
    }

    /// Takes the node's address from an interface or a subnet, such as `eth1` or `10.0.0.0/8`. IPv6 needs a subnet.
    ///
    /// In a container with several networks, pass `*`. The node then announces every address that it has when it starts,
    /// except for loopback, link-local ones and container bridges. Each other node uses one that it can reach.
    pub fn interface(mut self, interface: &str) -> Self {
        self.interface = Some(interface.to_owned());
        self
    }

    /// Adds an attribute that the other nodes see, such as a zone or a version.
    ///
    /// A node has room for 64 of them, and for 700 bytes together with its name and address, because it has to fit in one
    /// datagram. The keys `service`, `roles`, `maintenance`, `daemon_node` and `failure_detector` are reserved.
    ///
    /// For larger data, announce a version number, and let the peers fetch the data itself.
    pub fn attribute(mut self, key: &str, value: &str) -> Self {
        self.attributes.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Adds a further port, such as `metrics`, which clients ask for with [`ServiceQuery::with_port`](crate::ServiceQuery::with_port).
    ///
    /// It's the attribute `port.NAME`. The name has letters, digits, `-` and `_`, and isn't a number.
    pub fn named_port(mut self, name: &str, port: u16) -> Self {
        self.named_ports.insert(name.to_owned(), port);
        self
    }

    /// Sets whether the node starts out ready, as it does by default. If not, nobody sees it as `up` until you call
    /// [`Cluster::set_ready`].
    pub fn ready(mut self, is_ready: bool) -> Self {
        self.is_ready = is_ready;
        self
    }

    /// Sets whether the node keeps serving while its machine is held, as it should in your tests.
    ///
    /// By default, `cluster-host hold` makes the node `leaving` until that's canceled. The node reads the file `hold` in
    /// `/var/lib/cluster-host-machine` and in `~/.local/state/cluster-host`, or else the one in `$CLUSTER_HOST_HOLD_FILE`. If that
    /// variable is empty, it ignores the hold too.
    pub fn ignore_hold(mut self, ignores_hold: bool) -> Self {
        self.ignores_hold = ignores_hold;
        self
    }

    /// Sets where the failure detector listens, for both UDP and TCP. With port 0, [`Cluster::local_addr`] has the result.
    ///
    /// By default, it listens on all addresses, at the first free port from 7950 to 7965. A port that you set here is also
    /// the default for the seeds.
    pub fn bind(mut self, address: impl Into<SocketAddr>) -> Self {
        self.bind = Some(address.into());
        self
    }

    /// Sets where other nodes reach the failure detector if NAT changes that, as with a published container port.
    pub fn advertise(mut self, address: impl Into<SocketAddr>) -> Self {
        self.advertise = Some(address.into());
        self
    }

    /// Sets how long a node may be unreachable before it's `down`, from 200 ms to 10 minutes. The default is 800 ms.
    ///
    /// A longer one rides out longer outages, but delays every report. Keep it above three round trips.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Also accepts nodes with another secret, as a node that starts during a [rotation](Cluster::set_secrets) has to.
    pub fn accept_secret(mut self, secret: Secret) -> Self {
        self.secrets.push(secret);
        self
    }

    /// Adds nodes to join through. See [`Topology::seeds`].
    pub fn seeds(mut self, seeds: impl IntoIterator<Item: ToString>) -> Self {
        self.uses_seeds = true;
        self.change_default(|topology| topology.seeds(seeds))
    }

    /// Finds the other nodes with a strategy. See [`Topology::strategy`].
    pub fn strategy(self, strategy: impl Into<Configured>) -> Self {
        self.change_default(|topology| topology.strategy(strategy))
    }

    /// Finds the other nodes with a closure. See [`Topology::discover`].
    pub fn discover<F, T, E>(self, lookup: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Vec<T>, E>> + Send + 'static,
        T: Discovered,
        E: Into<Box<dyn Error>> + 'static,
    {
        self.change_default(|topology| topology.discover(lookup))
    }

    /// Keeps a connection to each of the other members. See [`Topology::connect`].
    pub fn connect<F, E>(self, session: impl Fn(Peer) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn Error>> + 'static,
    {
        self.change_default(|topology| topology.connect(session))
    }

    /// Connects the members with a plugin's connector. See [`Topology::connector`].
    pub fn connector(self, connector: impl Into<Configured>) -> Self {
        self.change_default(|topology| topology.connector(connector))
    }

    /// Adds a topology. With seeds, it needs the same name on all nodes.
    ///
    /// The methods from [`seeds`](Self::seeds) to [`connector`](Self::connector) describe the one that is named `default`.
    pub fn topology(mut self, name: &str, topology: Topology) -> Self {
        self.topologies.push((name.to_owned(), topology));
        self
    }

    /// Starts the node, without waiting for any other. If it has closures, call this from the runtime that should run them.
    ///
    /// To choose among several addresses, this may block while it looks up the seeds. If this process has just dropped a
    /// node, it also waits up to a second for that one's port, so that the new node gets the same port and name.
    ///
    /// # Errors
    /// Returns a [`StartError`] if a setting is invalid, the secret can't be read, or the port is taken. Seeds that don't
    /// answer are no error: the node keeps trying, and its topology is `degraded` until then.
    pub fn start(mut self) -> Result<Cluster, StartError> {
        self.check_connector_has_nodes()?;
        if self.default_topology.is_some() || self.topologies.is_empty() {
            self.topologies
                .push((DEFAULT_TOPOLOGY.to_owned(), self.default_topology.take().unwrap_or_default()));
        }
        check_secrets(&self.secrets)?;
        let address = self.choose_address()?;
        self.check_bind_reaches(address)?;

        let thread = EngineBuilder::start_thread()?;
        let timer = thread.timer();
        let on_thread = thread.enter();
        let sockets = self.bind_sockets()?;
        drop(on_thread);

        let bound = sockets.address;
        let drop_notice = DropNotice(sockets.watch());
        let public = self.advertise.unwrap_or_else(|| SocketAddr::new(address, bound.port()));
        let local_addr =
            if bound.ip().is_unspecified() { SocketAddr::new(address, bound.port()) } else { bound };
        let node = self.node(address, public.port())?;
        let listing = listing(&node, public);

        let mut desired = DesiredState {
            detector: Some(self.detector(public)),
            cluster: self.cluster,
            locals: [(LocalKey::ANCHOR, node)].into(),
            finders: [].into(),
            takes_erlang: false,
            topologies: BTreeMap::new(),
            connectors: Vec::new(),
        };
        for (name, mut topology) in self.topologies {
            if topology.is_sourceless() {
                info!(topology = name, address = %public, "no seeds; waiting for other nodes to join");
                topology = topology.seeds([local_addr]);
            }
            let invalid = |problem: String| StartError::invalid(format!("topology {name}"), problem);
            let name = TopologyName::try_new(&name).map_err(|error| invalid(error.to_string()))?;
            topology.add_to(name, &mut desired).map_err(invalid)?;
        }

        let engine = EngineBuilder::with_sockets(desired, thread, Some(sockets))?
            .with_ready(self.is_ready)
            .with_machine_hold(if self.ignores_hold { None } else { MachineHold::read() })
            .start(EventWriter::starting_with(Snapshot::default()));
        Ok(Cluster { engine, node: listing, local_addr, timer, _drop_notice: drop_notice })
    }

    fn change_default(mut self, change: impl FnOnce(Topology) -> Topology) -> Self {
        self.default_topology = Some(change(self.default_topology.take().unwrap_or_default()));
        self
    }

    fn all_seeds(&self) -> Vec<String> {
        self.topologies.iter().flat_map(|(_, topology)| topology.seeds.clone()).collect()
    }

    /// Catches a connector on the builder that was meant for a named topology, and would never be called.
    fn check_connector_has_nodes(&self) -> Result<(), StartError> {
        let has_only_connector =
            !self.uses_seeds && self.default_topology.as_ref().is_some_and(Topology::is_sourceless);
        match self.topologies.first() {
            Some((name, _)) if has_only_connector => Err(StartError::invalid(
                "connect",
                format!(
                    "it applies to the default topology, which finds no nodes; set it on the topology {name} instead"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// A socket on loopback can't talk to other machines, so the node would stay alone.
    fn check_bind_reaches(&self, address: IpAddr) -> Result<(), StartError> {
        if self.advertise.is_some() || !self.bind.is_some_and(|bind| bind.ip().is_loopback()) {
            return Ok(());
        }

        let seeds = self.all_seeds();
        let seed_addresses = seeds.iter().filter_map(|seed| host_and_port(seed).0.parse::<IpAddr>().ok());
        match seed_addresses.chain([address]).find(|ip| !ip.is_loopback()) {
            Some(outside) => Err(StartError::invalid(
                "bind",
                format!(
                    "it's on loopback, but {outside} is not; bind 0.0.0.0, or one of this machine's addresses"
                ),
            )),
            None => Ok(()),
        }
    }

    fn choose_address(&self) -> Result<IpAddr, StartError> {
        if self.address.is_some_and(|address| address.is_unspecified() || address.is_multicast()) {
            return Err(StartError::invalid(
                "address",
                "other nodes can't connect to it; use one of this machine's addresses",
            ));
        }

        let selector = self.interface.as_deref();
        if self.address.is_some() && selector.is_some() {
            return Err(StartError::invalid("interface", "`address` is set too; remove one of them"));
        }

        let in_name = self.name.as_ref().and_then(|name| name.split_once('@')?.1.parse().ok());
        let given = [self.address, self.advertise.map(|it| it.ip()), self.bind.map(|it| it.ip()), in_name];
        if selector.is_none()
            && let Some(address) = given.into_iter().flatten().find(|ip| !ip.is_unspecified())
        {
            return Ok(address);
        }

        let all = InterfaceAddress::all();
        if let Some(of_pod) = pod_address(&all, selector, env::var("POD_IP").ok().as_deref()) {
            return Ok(of_pod.address.addr());
        }

        let chosen = choose_address(&all, selector, &self.all_seeds(), None);
        chosen.map(|chosen| chosen.address.addr()).map_err(|candidates| {
            if all.is_empty() {
                return StartError::invalid(
                    "address",
                    "the system lists no addresses; pass one to `.address(…)`",
                );
            }

            if let Some(selector) = selector {
                let problem = format!(
                    "{selector:?} must select one of [{}]; pass that address's subnet to `.interface(…)`",
                    list(&all)
                );
                return StartError::invalid("interface", problem);
            }

            StartError::invalid("address", undecided_address(&all, &candidates))
        })
    }

    fn bind_sockets(&self) -> Result<Sockets, StartError> {
        let port = self.bind.map_or(PORT_DEFAULT.get(), |address| address.port());
        let bound = match self.bind {
            Some(address) if port == 0 => Sockets::bind(Some(address.ip()), port),
            Some(address) => {
                wait_for_ports(&(port..=port));
                Sockets::bind_at(address)
            }
            None => {
                wait_for_ports(&(port..=port + PORTS - 1));
                Sockets::bind(None, port)
            }
        };
        bound.map_err(|error| StartError::Bind { port, error })
    }

    fn detector(&self, public: SocketAddr) -> DetectorOptions {
        // Other nodes only search the ports next to their own, so they have to be told about any other.
        let is_unusual = self.bind.is_some_and(|address| address.port() != PORT_DEFAULT.get());
        DetectorOptions {
            secrets: self.secrets.clone(),
            timeout: self.timeout,
            port: self.bind.and_then(|address| NonZeroU16::new(address.port())).unwrap_or(PORT_DEFAULT),
            bind: self.bind.map(|address| address.ip()),
            advertise: if is_unusual { Some(public) } else { self.advertise },
            disconnect_after: None,
        }
    }

    fn node(&self, address: IpAddr, detector_port: u16) -> Result<DesiredNode, StartError> {
        for key in self.attributes.keys() {
            if let Some(problem) = reserved_attribute(key) {
                return Err(StartError::invalid(format!("attribute {key:?}"), problem));
            }
        }

        let mut attributes = self.attributes.clone();
        for (name, port) in &self.named_ports {
            if !is_port_name(name) || *port == 0 {
                let problem = format!("give it a number other than 0, and in its name, {PORT_NAME_HELP}");
                return Err(StartError::invalid(format!("port {name:?}"), problem));
            }
            attributes.insert(port_attribute(name), port.to_string());
        }

        let hosts = announced_addresses(&InterfaceAddress::all(), self.interface.as_deref(), address);
        let mut addresses = Vec::from_iter(hosts.iter().map(ToString::to_string));
        let mut basename = DEFAULT_BASENAME;
        if let Some((service, port)) =
            self.checked_service().map_err(|problem| StartError::invalid("service", problem))?
        {
            attributes.insert(SERVICE_ATTRIBUTE.to_owned(), service.clone());
            addresses = hosts.iter().map(|host| SocketAddr::new(*host, *port).to_string()).collect();
            basename = service;
        }

        // No two nodes can have the same address and port, so the default name is always unique.
        let name = match &self.name {
            Some(name) if name.contains('@') => name.clone(),
            Some(name) => format!("{name}@{address}"),
            None if detector_port == PORT_DEFAULT.get() => format!("{basename}@{address}"),
            None => format!("{basename}-{detector_port}@{address}"),
        };

        let name =
            NodeName::try_new(&name).map_err(|error| StartError::invalid("name", error.to_string()))?;
        Ok(DesiredNode {
            addresses,
            attributes,
            interface: self.chosen_interface(address),
            ..DesiredNode::new(name)
        })
    }

    /// Returns the address of the interface that the program has chosen, if it has. Gossip then uses that network.
    fn chosen_interface(&self, own: IpAddr) -> Option<IpAddr> {
        if self.interface.as_ref().is_some_and(|selector| selector != ALL_INTERFACES) {
            return Some(own);
        }

        let bound = self.bind.map(|it| it.ip()).filter(|ip| !ip.is_unspecified());
        // Behind NAT, `address` belongs to another machine.
        bound.or_else(|| self.address.filter(|address| !is_absent(*address)))
    }

    fn checked_service(&self) -> Result<Option<&(String, u16)>, String> {
        match self.services.as_slice() {
            [] => Ok(None),
            [(name, _)] if !is_service_name(name) => Err(format!(
                "{name:?} is not a valid DNS label; use 1 to {SERVICE_BYTES_MAX} letters, digits, `-` or `_`"
            )),
            [(_, 0)] => {
                Err("nobody can connect to port 0; bind your listener first, and pass its port".to_owned())
            }
            [service] => Ok(Some(service)),
            _ => Err("a node has one service; start a node for each, or put the other ports in attributes"
                .to_owned()),
        }
    }
}

/// Explains why none of the machine's addresses was chosen, and which method to call.
fn undecided_address(all: &[InterfaceAddress], candidates: &[&InterfaceAddress]) -> String {
    let loopback = all.iter().find(|it| it.address.addr().is_loopback()).map_or("lo", |it| &it.interface);
    let on_this_machine = format!("for a cluster on this machine alone, call `.interface({loopback:?})`");

    match candidates.first() {
        // The network may just be late, and a node on loopback would then never find the others.
        None => format!(
            "none of [{}] is an IPv4 address that other machines can reach; {on_this_machine}, and otherwise wait \
             for the network, or pass an address to `.address(…)`",
            list(all)
        ),
        Some(first) => format!(
            "cannot tell at which of [{}] the other nodes reach this one; choose one, as in `.interface({:?})`, or \
             in a container, call `.interface(\"*\")`; {on_this_machine}",
            list(candidates),
            first.interface
        ),
    }
}

fn list(addresses: &[impl ToString]) -> String {
    Vec::from_iter(addresses.iter().map(ToString::to_string)).join(", ")
}

/// Returns the entry for a registry, which is complete even for a topology that doesn't use the failure detector.
fn listing(node: &DesiredNode, detector: SocketAddr) -> Node {
    let mut listing = Node::new(node.name.clone()).attribute(ADVERTISE_ATTRIBUTE, &detector.to_string());
    for address in &node.addresses {
        listing = listing.address(address);
    }
    if let Some(service) = node.attributes.get(SERVICE_ATTRIBUTE) {
        listing = listing.attribute(SERVICE_ATTRIBUTE, service);
    }
    listing
}
