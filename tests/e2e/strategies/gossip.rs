//! The strategies `gossip` and `authenticated_gossip`.

mod black_hole;
mod datagrams;
mod doctor;
mod firewalls;
mod formation;
mod libcluster;
mod loss;
mod machines;
mod partition;
