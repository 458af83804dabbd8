//! Fuzzes the decoder of Erlang terms.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(cluster_erlang::fuzz::erlang_term, input));
