//! The strategies `gossip` and `authenticated_gossip`.

mod black_hole;
mod cookies;
mod doctor;
mod firewalls;
mod formation;
mod libcluster;
