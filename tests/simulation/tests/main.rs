//! All simulations are one program, so that the long ones run at the same time.
#![cfg(test)]

mod deployments;
mod detector;
mod gossip;
mod guard;
mod overload;
mod random;
mod seed_edits;
mod seeds;
mod watcher;
