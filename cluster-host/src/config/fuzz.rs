//! The fuzzer's entry point for the config file.

use std::hint::black_box;

use super::{Config, warnings};

/// Parses a config file, and formats its errors or warnings.
pub fn config(input: &[u8]) {
    let environment = |name: &str| (name == "POD_IP").then(|| "10.0.0.1".to_owned());
    match Config::parse("cluster.toml".as_ref(), &String::from_utf8_lossy(input), &environment) {
        Ok(loaded) => drop(black_box(warnings(&loaded))),
        Err(errors) => drop(black_box(errors.to_string())),
    }
}
