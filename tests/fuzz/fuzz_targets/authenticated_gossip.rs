//! Fuzzes the datagrams of `authenticated_gossip`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(
    strategy_gossip::fuzz::authenticated_gossip,
    input
));
