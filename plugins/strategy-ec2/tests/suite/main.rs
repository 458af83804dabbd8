//! Tests of the strategies with the server of moto, which simulates AWS, and with simulated sources of
//! credentials. `tests/isolated.sh` runs them without a network, and `make lab SUITE=ec2`
//! installs what they need.

mod cloud;
mod credentials;
mod discovery;
mod failures;
mod host;
mod server;
mod strategy_process;
mod tasks;
