//! Fuzzes the inspection of plugin files.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(cluster_loader::fuzz::elf, input));
