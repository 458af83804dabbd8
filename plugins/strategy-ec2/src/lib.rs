//! Strategies `ec2` and `ecs`: discover the running instances of Amazon EC2, and the running tasks of Amazon
//! ECS.
//!
//! The AWS SDK for Rust provides the credentials and signs the requests. `cluster-sdk` provides the interval,
//! the retries and the errors.

mod api;
mod ec2;
mod ecs;
mod lookup;

pub use ec2::{Ec2, Ec2Config};
pub use ecs::{Ecs, EcsConfig};

cluster_sdk::export_plugin!(discover: [Ec2, Ecs]);
