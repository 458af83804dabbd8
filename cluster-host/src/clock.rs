//! All code in `cluster-host` gets the time from here, and so from the same place as the engine.

pub(crate) use libcluster_engine::clock::{now, runtime, sleep_until};
