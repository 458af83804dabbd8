//! Fuzzes the frames that a plugin process sends.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(cluster_loader::fuzz::plugin_frame, input));
