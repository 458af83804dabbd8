//! What a program gets when it links our crates, as `cluster-host` does.
#![cfg(test)]

mod dependencies;
mod tls_provider;
mod typed_options;
