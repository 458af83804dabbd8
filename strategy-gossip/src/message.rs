//! Messages of the gossip protocol: heartbeats, leave messages, and lists of members.
//!
//! A message is a map in Erlang's external term format. Its first key is the kind of the message, and the
//! value is the sender:
//!
//! ```text
//! 131                          version of the format
//! 116  pairs (u32)             a map
//!   119 5 "alive"              109 LLLLLLLL NAME   heartbeat
//!   119 7 "leaving"            109 LLLLLLLL NAME   the node is about to end
//!   119 7 "request"            109 LLLLLLLL NAME   request for a page of the member list
//!   119 4 "page"               109 LLLLLLLL NAME   page of the member list
//!   119 9 "listening"          109 LLLLLLLL NAME   start, challenge or answer of a daemon without a node
//!
//!   119 7 "cluster"            109 LLLLLLLL TEXT   name of the cluster; absent: that of the receiver
//!   119 11 "incarnation"       109 00000008 U64    grows with each restart of the node; big-endian
//!
//!   119 6 "record"             109 LLLLLLLL BYTES  heartbeat: addresses and attributes, as in `cluster_core::Node`
//!   119 8 "interval"           109 00000004 U32    heartbeat: time until the next one at most, in milliseconds
//!   119 7 "members"            109 00000004 U32    heartbeat: number of members that the sender knows
//!   119 7 "unicast"            109 00000002 U16    heartbeat: port at which the sender needs heartbeats by unicast
//!   119 9 "monitored"          109 00000000        heartbeat: the sender needs no frequent heartbeats
//!   119 6 "newest"             109 00000008 U64    heartbeat: incarnation of the node that has joined the sender last
//!
//!   119 2 "to"                 109 LLLLLLLL NAME   request: node that has to answer; page: node that requested it
//!   119 5 "after"              109 LLLLLLLL NAME   last name before the page; empty for the first page
//!   119 5 "nodes"              109 LLLLLLLL BYTES  page: a `cluster_core::NodeList`
//!   119 10 "heartbeats"        109 LLLLLLLL BYTES  page: for each node a [`LastHeartbeat`], 14 bytes
//!   119 4 "rest"               109 00000004 U32    page: number of members after it
//! ```
//!
//! libcluster nodes ignore these messages. For them, each heartbeat is sent a second time in the format of
//! libcluster:
//!
//! ```text
//! 131 116 00000001
//!   118 0004 "node"            119 LL NAME         118 LLLL NAME if the name has more than 255 bytes
//! ```
//!
//! libcluster after 3.5 accepts only this map. Other daemons ignore this copy, because it has no cluster.
//! They recognise it by the tag 118 of the key: Erlang writes this key with tag 100 (until OTP 25) or 119.
//! There is no such copy of a leave message, because libcluster would connect to the leaving node.
//!
//! The keys are a few constant atoms, and the values are binaries, because an Erlang node never frees an
//! atom. Atoms are read in all four encodings, and unknown keys and kinds are skipped. [`crate::protection`] describes
//! the rest of a datagram.

use std::{borrow::Cow, net::Ipv4Addr, num::NonZeroU16, time::Duration};

use cluster_sdk::{LocalNode, Node, NodeList, NodeName};

use crate::etf::{Reader, VERSION, tag, write_atom, write_binary, write_long_atom, write_map};

/// Message of one node to all others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    pub(crate) sender: NodeName,
    /// Name of the cluster. libcluster sends none.
    pub(crate) cluster: Option<Cow<'a, str>>,
    /// Incarnation of the sender. libcluster sends none.
    pub(crate) incarnation: Option<u64>,
    pub(crate) content: Content<'a>,
}

/// Content of a [`Message`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Content<'a> {
    /// Heartbeat of the sender.
    Heartbeat(Heartbeat),
    /// Copy of a heartbeat that libcluster reads.
    ForLibcluster,
    /// The sender announces no node. Only the header of the datagram has an effect.
    Listening,
    /// Leave message of the sender.
    Leave,
    /// The sender requests a page of the member list.
    Request(Request<'a>),
    /// Page of the member list.
    Page(Page<'a>),
    /// Message of a later version. It has no effect.
    Unknown,
}

/// Heartbeat of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    /// The sender with its addresses and attributes.
    pub(crate) node: Node,
    /// Maximum time until its next heartbeat. libcluster sends none.
    pub(crate) interval: Option<Duration>,
    /// Number of members that the sender knows, including itself. 0 for libcluster.
    pub(crate) members: u32,
    /// Port of the sender, if it has seeds. Then multicast may not reach it.
    pub(crate) port: Option<NonZeroU16>,
    /// [`LocalNode::monitored`] of the sender. Without it, the sender needs frequent heartbeats.
    pub(crate) monitored: bool,
    /// Incarnation of the node that has joined the sender last. It reveals a missed join, as in a partition.
    pub(crate) newest: Option<u64>,
}

impl Heartbeat {
    /// Creates a heartbeat without the values that only daemons send.
    pub(crate) fn of_libcluster(node: Node) -> Self {
        Self { node, interval: None, members: 0, port: None, monitored: false, newest: None }
    }
}

/// Request for a page of the member list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Request<'a> {
    /// Node that has to answer.
    pub(crate) to: Cow<'a, str>,
    /// Last name before the page.
    pub(crate) after: Cow<'a, str>,
}

/// Page of the member list: some members in the order of their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Page<'a> {
    /// Node that requested the page.
    pub(crate) to: Cow<'a, str>,
    /// Last name before the page.
    pub(crate) after: Cow<'a, str>,
    pub(crate) nodes: NodeList,
    /// Last heartbeat of each node.
    pub(crate) heartbeats: Vec<LastHeartbeat>,
    /// Number of members that follow the page.
    pub(crate) rest: u32,
}

/// Last heartbeat of a node in a [`Page`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LastHeartbeat {
    /// Address from which the heartbeat came.
    pub(crate) from: Ipv4Addr,
    /// See [`Heartbeat::port`].
    pub(crate) port: Option<NonZeroU16>,
    pub(crate) age: Duration,
    pub(crate) interval: Duration,
}

impl<'a> Message<'a> {
    /// Creates a message of the local node. `None` if it has no name.
    pub(crate) fn of(local: &'a LocalNode, content: Content<'a>) -> Option<Self> {
        let (cluster, incarnation) = (Some(Cow::Borrowed(&*local.cluster)), Some(local.incarnation));
        Some(Self { sender: local.name.clone()?, cluster, incarnation, content })
    }

    /// Creates the message of a libcluster node, which contains only its name.
    pub(crate) fn of_libcluster(sender: NodeName) -> Self {
        let content = Content::Heartbeat(Heartbeat::of_libcluster(Node::new(sender.clone())));
        Self { sender, cluster: None, incarnation: None, content }
    }

    /// Reads the message at the start of the bytes, and returns it with the remaining bytes. Returns `None`
    /// if any part of the message is not valid.
    pub(crate) fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let mut reader = Reader::open(bytes)?;
        let mut fields = Fields::default();
        let pairs = reader.map()?;
        let mut first_pair = reader;
        for _ in 0..pairs {
            fields.read_pair(&mut reader)?;
        }
        // Only daemons send an incarnation, and their first value is always the sender.
        if fields.subject.is_none() && fields.incarnation.is_some() {
            first_pair.atom()?;
            fields.subject = Some((Kind::Unknown, text(&mut first_pair)?.into()));
        }
        Some((fields.message()?, reader.rest()))
    }

    /// Encodes the message.
    pub(crate) fn encode(&self, buffer: &mut Vec<u8>) {
        buffer.push(VERSION);
        let mut map = Map::default();
        match &self.content {
            Content::ForLibcluster => {
                write_map(buffer, 1);
                write_long_atom(buffer, "node");
                return write_atom(buffer, self.sender.as_str());
            }
            Content::Listening => map.text("listening", self.sender.as_str()),
            Content::Unknown => map.text("unknown", self.sender.as_str()),
            Content::Leave => map.text("leaving", self.sender.as_str()),
            Content::Heartbeat(heartbeat) => {
                map.text("alive", self.sender.as_str());
                if !heartbeat.node.entry_bytes().is_empty() {
                    map.binary("record", heartbeat.node.entry_bytes());
                }
                if let Some(interval) = heartbeat.interval {
                    map.binary("interval", &millis(interval).to_be_bytes());
                    map.binary("members", &heartbeat.members.to_be_bytes());
                }
                if let Some(port) = heartbeat.port {
                    map.binary("unicast", &port.get().to_be_bytes());
                }
                if let Some(newest) = heartbeat.newest {
                    map.binary("newest", &newest.to_be_bytes());
                }
                if heartbeat.monitored {
                    map.binary("monitored", &[]);
                }
            }
            Content::Request(request) => {
                map.text("request", self.sender.as_str());
                map.text("to", &request.to);
                map.text("after", &request.after);
            }
            Content::Page(page) => {
                map.text("page", self.sender.as_str());
                map.text("to", &page.to);
                map.text("after", &page.after);
                map.binary("nodes", page.nodes.as_bytes());
                map.binary(
                    "heartbeats",
                    &page.heartbeats.iter().copied().flat_map(LastHeartbeat::to_bytes).collect::<Vec<_>>(),
                );
                map.binary("rest", &page.rest.to_be_bytes());
            }
        }
        if let Some(cluster) = &self.cluster {
            map.text("cluster", cluster);
        }
        if let Some(incarnation) = self.incarnation {
            map.binary("incarnation", &incarnation.to_be_bytes());
        }
        write_map(buffer, map.pairs);
        buffer.extend_from_slice(&map.bytes);
    }
}

impl LastHeartbeat {
    /// Size of an encoded value in bytes.
    pub(crate) const BYTES: usize = 14;

    fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        let parts = self.from.octets().into_iter().chain(self.port.map_or(0, NonZeroU16::get).to_be_bytes());
        let parts = parts.chain(millis(self.age).to_be_bytes()).chain(millis(self.interval).to_be_bytes());
        bytes.iter_mut().zip(parts).for_each(|(byte, part)| *byte = part);
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (from, rest) = bytes.split_first_chunk::<4>()?;
        let (port, rest) = rest.split_first_chunk::<2>()?;
        let (age, interval) = rest.split_first_chunk::<4>()?;
        let duration = |bytes: [u8; 4]| Duration::from_millis(u32::from_be_bytes(bytes).into());
        Some(Self {
            from: (*from).into(),
            port: NonZeroU16::new(u16::from_be_bytes(*port)),
            age: duration(*age),
            interval: duration(interval.try_into().ok()?),
        })
    }
}

fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// Pairs of a map while it is written.
#[derive(Default)]
struct Map {
    pairs: usize,
    bytes: Vec<u8>,
}

impl Map {
    fn binary(&mut self, key: &str, value: &[u8]) {
        self.pairs += 1;
        write_atom(&mut self.bytes, key);
        write_binary(&mut self.bytes, value);
    }

    fn text(&mut self, key: &str, value: &str) {
        self.binary(key, value.as_bytes());
    }
}

/// Kind of a message, by its key for the sender.
#[derive(Debug, Clone, Copy)]
enum Kind {
    Alive,
    ForLibcluster,
    Leaving,
    Listening,
    Request,
    Page,
    Unknown,
}

/// Values of a map while it is read.
#[derive(Default)]
struct Fields<'a> {
    subject: Option<(Kind, Cow<'a, str>)>,
    cluster: Option<&'a str>,
    incarnation: Option<u64>,
    record: Option<&'a [u8]>,
    interval: Option<u32>,
    members: Option<u32>,
    port: Option<u16>,
    monitored: Option<[u8; 0]>,
    newest: Option<u64>,
    to: Option<&'a str>,
    after: Option<&'a str>,
    nodes: Option<&'a [u8]>,
    heartbeats: Option<&'a [u8]>,
    rest: Option<u32>,
}

impl<'a> Fields<'a> {
    /// Reads one pair. Returns `None` if it is not valid, or if its key is repeated.
    fn read_pair(&mut self, reader: &mut Reader<'a>) -> Option<()> {
        if !reader.at_atom() {
            reader.skip()?;
            return reader.skip();
        }
        let is_double = match reader.atom_bytes()? {
            (tag::ATOM_UTF8, b"node") => {
                self.subject.replace((Kind::ForLibcluster, reader.atom()?)).is_some()
            }
            (_, b"node") => self.subject.replace((Kind::Alive, reader.atom()?)).is_some(),
            (_, b"alive") => self.subject.replace((Kind::Alive, text(reader)?.into())).is_some(),
            (_, b"leaving") => self.subject.replace((Kind::Leaving, text(reader)?.into())).is_some(),
            (_, b"listening") => self.subject.replace((Kind::Listening, text(reader)?.into())).is_some(),
            (_, b"request") => self.subject.replace((Kind::Request, text(reader)?.into())).is_some(),
            (_, b"page") => self.subject.replace((Kind::Page, text(reader)?.into())).is_some(),
            (_, b"cluster") => self.cluster.replace(text(reader)?).is_some(),
            (_, b"incarnation") => self.incarnation.replace(u64::from_be_bytes(array(reader)?)).is_some(),
            (_, b"record") => self.record.replace(reader.binary()?).is_some(),
            (_, b"interval") => self.interval.replace(u32::from_be_bytes(array(reader)?)).is_some(),
            (_, b"members") => self.members.replace(u32::from_be_bytes(array(reader)?)).is_some(),
            (_, b"unicast") => self.port.replace(u16::from_be_bytes(array(reader)?)).is_some(),
            (_, b"monitored") => self.monitored.replace(array(reader)?).is_some(),
            (_, b"newest") => self.newest.replace(u64::from_be_bytes(array(reader)?)).is_some(),
            (_, b"to") => self.to.replace(text(reader)?).is_some(),
            (_, b"after") => self.after.replace(text(reader)?).is_some(),
            (_, b"nodes") => self.nodes.replace(reader.binary()?).is_some(),
            (_, b"heartbeats") => self.heartbeats.replace(reader.binary()?).is_some(),
            (_, b"rest") => self.rest.replace(u32::from_be_bytes(array(reader)?)).is_some(),
            _ => {
                reader.skip()?;
                false
            }
        };
        (!is_double).then_some(())
    }

    fn message(self) -> Option<Message<'a>> {
        let (kind, name) = self.subject.as_ref()?;
        let sender = NodeName::try_new(name).ok()?;
        let content = match kind {
            Kind::ForLibcluster => Content::ForLibcluster,
            // A leave message applies to one incarnation of the node.
            Kind::Leaving => self.incarnation.map(|_incarnation| Content::Leave)?,
            Kind::Alive => Content::Heartbeat(Heartbeat {
                node: Node::from_entry_bytes(sender.clone(), self.record.unwrap_or_default()).ok()?,
                interval: self.interval.map(|millis| Duration::from_millis(millis.into())),
                members: self.members.unwrap_or_default(),
                port: self.port.and_then(NonZeroU16::new),
                monitored: self.monitored.is_some(),
                newest: self.newest,
            }),
            Kind::Unknown => Content::Unknown,
            Kind::Listening => Content::Listening,
            Kind::Request => Content::Request(Request { to: self.to?.into(), after: self.after?.into() }),
            Kind::Page => Content::Page(self.page()?),
        };
        let cluster = self.cluster.map(Cow::Borrowed);
        Some(Message { sender, cluster, incarnation: self.incarnation, content })
    }

    fn page(&self) -> Option<Page<'a>> {
        let nodes = NodeList::parse(self.nodes?.to_vec()).ok()?;
        let heartbeats: Vec<_> = self
            .heartbeats?
            .chunks(LastHeartbeat::BYTES)
            .map(LastHeartbeat::from_bytes)
            .collect::<Option<_>>()?;
        let page =
            Page { to: self.to?.into(), after: self.after?.into(), nodes, heartbeats, rest: self.rest? };
        (page.nodes.len() == page.heartbeats.len()).then_some(page)
    }
}

fn text<'a>(reader: &mut Reader<'a>) -> Option<&'a str> {
    str::from_utf8(reader.binary()?).ok()
}

fn array<const N: usize>(reader: &mut Reader<'_>) -> Option<[u8; N]> {
    reader.binary()?.try_into().ok()
}

#[cfg(test)]
mod tests;
