//! Fuzzes the DNS interface.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(cluster_host::fuzz::dns_query, input));
