//! Fuzzes Erlang's distribution handshake.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(strategy_epmd::fuzz::handshake, input));
