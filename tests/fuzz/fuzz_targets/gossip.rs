//! Fuzzes the datagrams of `gossip`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(strategy_gossip::fuzz::gossip, input));
