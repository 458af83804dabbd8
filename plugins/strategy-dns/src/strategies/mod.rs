//! The three strategies. They differ in the names that they look up, and in the names of the nodes.

mod dns;
mod kubernetes_dns;
mod kubernetes_dns_srv;
#[cfg(test)]
mod tests;

pub use dns::{Dns, DnsConfig};
pub use kubernetes_dns::{KubernetesDns, KubernetesDnsConfig};
pub use kubernetes_dns_srv::{KubernetesDnsSrv, KubernetesDnsSrvConfig};
