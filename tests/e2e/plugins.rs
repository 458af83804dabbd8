//! The plugin system: loading, pins, isolation, and tools for authors.

mod authoring;
mod bad_files;
mod c_strategy;
mod cluster_secret;
mod conformance;
mod directory;
mod drop_in;
mod faulty_strategies;
mod frozen_abi;
mod isolation;
mod limits;
mod memcheck;
mod pins;
mod printing;
mod third_parties;
mod trust;
