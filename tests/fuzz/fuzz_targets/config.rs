//! Fuzzes the config file's parser.

#![no_main]

use std::hint::black_box;

use cluster_host::config::{Config, warnings};

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::within_limits(config, input));

fn config(input: &[u8]) {
    let environment = |name: &str| (name == "POD_IP").then(|| "10.0.0.1".to_owned());
    match Config::parse("cluster.toml".as_ref(), &String::from_utf8_lossy(input), &environment) {
        Ok(loaded) => drop(black_box(warnings(&loaded))),
        Err(errors) => drop(black_box(errors.to_string())),
    }
}
