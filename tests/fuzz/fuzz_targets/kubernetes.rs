//! Fuzzes the responses of the Kubernetes API.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(strategy_k8s::fuzz::kubernetes, input));
