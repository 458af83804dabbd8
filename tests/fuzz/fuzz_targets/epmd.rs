//! Fuzzes the replies of epmd.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(cluster_erlang::fuzz::epmd, input));
