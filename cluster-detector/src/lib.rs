//! Failure detector between daemons, without I/O. Strategies supply the members, so it only decides which are
//! dead.
//!
//! 1. The living members form a ring. Each sends a *ring message* to its successor, as `FD_SOCK` of [JGroups]
//!    watches one neighbour. So the traffic at rest does not depend on the size of the cluster. A node that
//!    receives nothing sends no ring message, and its pings do not count. So `alive` shows both directions.
//! 2. If a ring message is late, its sender is a *suspect*. It is pinged in rounds: directly, and through two
//!    *witnesses*. These are the indirect probes of [SWIM]. Any answer ends the suspicion.
//! 3. A round counts only if a witness replies, with the `nack` of [Lifeguard]. So an observer that is slow
//!    or has lost its network sends no alert. It decides for itself after the grace period.
//! 4. A TCP connection distinguishes a dead machine from a process that is paused or restarts. Such a process
//!    has a grace period.
//! 5. The conclusion is sent to all members as an *alert*, as in [Rapid]. Each verifies it before it reports
//!    it, as `VERIFY_SUSPECT` of [JGroups] does. This replaces SWIM's wait for a refutation by gossip. A member that
//!    reaches the machine itself still grants the grace period.
//! 6. Each message has a digest of the living members. A difference from the predecessor reveals a lost
//!    alert, or member lists that differ. If several members differ, the predecessor receives the dead ones, and
//!    probes them. Witnesses are queried in turn about members that are up without an answer.
//! 7. Each message names the incarnation of its sender. An earlier start of a name changes nothing while a
//!    later one answers, as in memberlist.
//! 8. If the port of a suspect is open, the ping is repeated by TCP, as in memberlist. While a peer answers only
//!    by TCP, all pings and alerts use both protocols.
//! 9. A daemon without a node is a *watcher*. It pings the members in turn, and receives their alerts.
//! 10. A daemon that falls behind with its datagrams prolongs its rounds, as with the local health of [Lifeguard].
//!     It repeats its recent answers, because the next pings of their observers may still be unread.
//!
//! [`Detector`] is the state machine, and [`Sessions`](cluster_datagram::Sessions) carries its messages in
//! encrypted datagrams. [`PathTest`] uses the same messages to find a fault of the network. [`Guard`] uses them to
//! close the Erlang connections to a dead machine.
//!
//! [JGroups]: http://www.jgroups.org/manual5/index.html#FailureDetection
//! [SWIM]: https://doi.org/10.1109/DSN.2002.1028914
//! [Lifeguard]: https://arxiv.org/abs/1707.00788
//! [Rapid]: https://arxiv.org/abs/1803.03620

mod backlog;
mod budget;
mod detector;
mod digest;
#[cfg(fuzzing)]
pub mod fuzz;
mod guard;
mod message;
mod options;
mod output;
mod path_test;
mod peers;
mod probe;
mod route;

pub use self::{
    detector::Detector,
    guard::{ConnectionTest, Guard, GuardOutput},
    message::{DESCRIPTION_BYTES_MAX, Description, Message, NodeId},
    options::Options,
    output::Output,
    path_test::{PathTest, Paths},
    probe::PortState,
    route::{Location, PORTS},
};
