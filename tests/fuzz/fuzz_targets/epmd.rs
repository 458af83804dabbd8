//! Fuzzes the replies of epmd.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(strategy_epmd::fuzz::epmd, input));
