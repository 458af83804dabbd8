//! The `ec2` and `ecs` strategies, which discover running Amazon EC2 instances and Amazon ECS tasks.
//!
//! The AWS SDK for Rust loads the settings and credentials, and signs the requests. `cluster-sdk` takes care of the
//! polling interval, retries and errors.

mod api;
mod credentials_client;
mod ec2;
mod ecs;
mod endpoint;
mod lookup;
mod pace;
mod profile_files;
mod session;

pub use ec2::{Ec2, Ec2Config};
pub use ecs::{Ecs, EcsConfig};

cluster_sdk::export_plugin!(discover: [Ec2, Ecs]);
