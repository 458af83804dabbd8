//! The failure detector that daemons run among themselves to decide which members are dead. It does no I/O.
//! The terms are those of [SWIM] and [Lifeguard].
//!
//! # States of a peer
//!
//! ```text
//!             no ack
//!   new ───────────────► unanswered ──────────────────────────────┐
//!    │ ack                  │ ack                                 │ a witness has found it dead
//!    ▼                      │                                     ▼
//!  alive ◄──────────────────┘            no ack     ┌─ dead ──────────────────────────┐
//!   ▲ ▲ └── late ack, or alert ──► suspect ───────► │  frozen ─────────────► stopped  │
//!   │ └──── ack: refutation ─────────┘              │    ▲     by its port      ▲     │
//!   └────── ack of a ping after the death ───────── │    └───► unreachable ◄────┘     │
//!                                                   └─────────────────────────────────┘
//! ```
//!
//! # A probe
//!
//! ```text
//! observer                witness                 suspect
//!    ── Ping n ──────────────────────────────────────►
//!    ── PingRequest n ───────► ── Ping n ────────────►
//!    ◄──────────────── Nack n ─
//!    ◄───────── IndirectAck n ─ ◄───────────── Ack n ─
//! ```
//!
//! # Rules
//!
//! 1. **Only an ack that echoes a recent ping's number proves life.** Any other message can at most cause a ping.
//! 2. **A ping subscribes its sender to news:** the receiver's description, and its alerts.
//! 3. **Each node names an *observer*,** which pings it twice per second. With equal lists, the observers form a
//!    ring, as with `FD_SOCK` of [JGroups]. A daemon that would receive no alert about a member observes that member
//!    itself. A *watcher* is a daemon that no other daemon lists.
//! 4. A suspect is pinged in rounds, directly and through *witnesses*. A round counts only if a witness sends its
//!    nack. So a daemon that is slow or cut off sends no alert, and decides for itself after the grace period.
//! 5. A TCP connection distinguishes a dead machine from a process that is paused or restarts. Such a process has a
//!    grace period. If its port is open, the ping is repeated by TCP, as in memberlist.
//! 6. The result is sent as an *alert*, as in [Rapid]. Each receiver verifies it with a short probe. This
//!    replaces SWIM's wait for a refutation by gossip.
//! 7. Each ack has a digest of the living members, which reveals lost news.
//! 8. An earlier incarnation of a name changes nothing while a later one answers, as in memberlist.
//! 9. Unanswered pings have a budget. If all replies are late, the rounds become longer: the *local health*.
//!
//! [`Detector`] is the state machine, and [`Sessions`] carries its messages in
//! encrypted datagrams. [`PathTest`] uses the same messages to diagnose the network. [`Guard`] uses them to
//! close the Erlang connections to a dead machine, and [`Discovery`] to learn members from seeds.
//!
//! [JGroups]: http://www.jgroups.org/manual5/index.html#FailureDetection
//! [SWIM]: https://doi.org/10.1109/DSN.2002.1028914
//! [Lifeguard]: https://arxiv.org/abs/1707.00788
//! [Rapid]: https://arxiv.org/abs/1803.03620

mod budget;
mod datagram;
mod detector;
mod digest;
mod discovery;
#[cfg(fuzzing)]
pub mod fuzz;
mod guard;
mod message;
mod observers;
mod options;
mod output;
mod path_test;
mod peer;
mod peers;
mod ping_number;
mod probe;
mod route;
mod secret_survey;
mod subscribers;

pub use self::{
    datagram::{DATAGRAM_BYTES_MAX, Endpoint, Rejection, Sessions, Transport, Version},
    detector::Detector,
    discovery::{Discovery, DiscoveryOptions, SavedPeers, Seed},
    guard::{ConnectionTest, Guard, GuardOutput, Participation},
    message::{ADVERTISE_ATTRIBUTE, DESCRIPTION_BYTES_MAX, Description, Message, NodeId},
    options::Options,
    output::{Output, SuspicionEvent},
    path_test::{PathTest, Paths},
    route::{Location, PORTS},
    secret_survey::SecretSurvey,
};
