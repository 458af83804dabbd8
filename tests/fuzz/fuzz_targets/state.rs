//! Fuzzes the state files.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(cluster_host::fuzz::state, input));
