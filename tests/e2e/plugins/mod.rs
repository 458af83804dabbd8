//! The plugin system: loading, verification, isolation, and tools for authors.

mod authoring;
mod c_strategy;
mod conformance;
mod directory;
mod drop_in;
mod faulty_strategies;
mod frozen_abi;
mod install;
mod isolation;
mod third_parties;
mod verification;
