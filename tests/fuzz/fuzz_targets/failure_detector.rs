//! Fuzzes the failure detector's datagrams.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(
    cluster_detector::fuzz::failure_detector,
    input
));
