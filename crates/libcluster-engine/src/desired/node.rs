//! A local node as it's configured, and what makes one invalid.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use cluster_core::{Address, Found, HostError, LocalKind, NodeName};
use cluster_detector::DESCRIPTION_BYTES_MAX;
use cluster_types::LocalNode;

use super::Claim;
use crate::{
    check::HealthCheck,
    error::StartError,
    limits::{ADDRESSES_MAX, ATTRIBUTES_MAX, attribute_error, is_service_name, largest_description_bytes},
    roles::RoleChecks,
};

/// A local node, before any changes at run time.
#[derive(Debug, Clone)]
pub struct DesiredNode {
    /// The node's name. Only a restart can change the anchor's.
    pub name: NodeName,
    /// What it stands for.
    pub kind: LocalKind,
    /// The application's addresses, each a host with an optional port.
    pub addresses: Vec<String>,
    /// The attributes to share with the other nodes.
    pub attributes: BTreeMap<String, String>,
    /// The address whose network strategies should use for multicast. They restart when the anchor's changes.
    pub interface: Option<IpAddr>,
    /// The application's health check.
    pub check: Option<Arc<dyn HealthCheck>>,
    /// The roles that the node holds while their checks pass.
    pub roles: RoleChecks,
    /// How a finder has reported it. The engine sets this.
    pub found: Option<Arc<Found>>,
}

/// Why a node can't run. A config file and the Rust library each explain that in terms of their own options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeProblem {
    /// It has this many attributes, which is more than [`ATTRIBUTES_MAX`].
    TooManyAttributes(usize),
    /// It has this many addresses, which is more than [`ADDRESSES_MAX`].
    TooManyAddresses(usize),
    /// An attribute is reserved, or too long.
    Attribute {
        /// Its key.
        key: String,
        /// What is wrong with it, and the fix.
        problem: String,
    },
    /// Other nodes can't connect to an address.
    Address {
        /// Its position among the addresses.
        index: usize,
        /// The address.
        address: String,
        /// Why not.
        error: HostError,
    },
    /// This role's name doesn't work in DNS.
    RoleName(String),
    /// Its description can need this many bytes, which is more than the failure detector sends.
    TooLarge(usize),
}

/// Returns everything that is wrong with a node that has these roles.
pub fn node_problems<'a>(
    local: &LocalNode,
    roles: impl Iterator<Item = &'a String> + Clone,
    has_detector: bool,
) -> Vec<NodeProblem> {
    let mut problems = Vec::new();
    if local.attributes.len() > ATTRIBUTES_MAX {
        problems.push(NodeProblem::TooManyAttributes(local.attributes.len()));
    }
    let has_too_many_addresses = local.addresses.len() > ADDRESSES_MAX;
    if has_too_many_addresses {
        problems.push(NodeProblem::TooManyAddresses(local.addresses.len()));
    }

    for (key, value) in &local.attributes {
        if let Some(problem) = attribute_error(key, value) {
            problems.push(NodeProblem::Attribute { key: key.clone(), problem });
        }
    }
    for (index, address) in local.addresses.iter().enumerate() {
        if let Err(error) = Address::try_new(address) {
            problems.push(NodeProblem::Address { index, address: address.clone(), error });
        }
    }
    problems.extend(roles.clone().filter(|role| !is_service_name(role)).cloned().map(NodeProblem::RoleName));

    // With too many addresses, the size would only be a follow-on error.
    let bytes = largest_description_bytes(local, roles);
    if has_detector && bytes > DESCRIPTION_BYTES_MAX && !has_too_many_addresses {
        problems.push(NodeProblem::TooLarge(bytes));
    }
    problems
}

impl DesiredNode {
    /// Returns an application's node that has nothing but a name.
    pub fn new(name: NodeName) -> Self {
        Self {
            name,
            kind: LocalKind::Application,
            addresses: Vec::new(),
            attributes: BTreeMap::new(),
            interface: None,
            check: None,
            roles: RoleChecks::new(),
            found: None,
        }
    }

    /// Returns the node as strategies and connectors would see it.
    pub fn local_node(&self) -> LocalNode {
        let mut local = LocalNode::default().with_name(Some(self.name.clone()));
        local.addresses.clone_from(&self.addresses);
        local.attributes.clone_from(&self.attributes);
        local.interface = self.interface;
        local
    }

    pub(crate) fn claims(&self) -> Vec<Claim> {
        Claim::all(&self.name, &self.addresses, &self.attributes)
    }

    /// Whether a check keeps track of the application, so that the node can stay up while its daemon restarts.
    pub(crate) fn outlives_daemon(&self) -> bool {
        self.is_checked() || !self.roles.is_empty()
    }

    /// Whether a health check decides if the node is up.
    pub(crate) fn is_checked(&self) -> bool {
        self.check.as_ref().is_some_and(|check| check.decides_health())
    }

    /// Explains a problem to a Rust program. The daemon has found its own by now, in the config file.
    pub(super) fn explain(&self, problem: NodeProblem) -> StartError {
        match problem {
            NodeProblem::TooManyAttributes(count) => StartError::invalid(
                "attributes",
                format!("there are {count}, but the limit is {ATTRIBUTES_MAX}; remove some"),
            ),
            NodeProblem::TooManyAddresses(count) => StartError::invalid(
                "addresses",
                format!("there are {count}, but the limit is {ADDRESSES_MAX}; select one with `interface`"),
            ),
            NodeProblem::Attribute { key, problem } => {
                StartError::invalid(format!("attribute {key:.40?}"), problem)
            }
            NodeProblem::Address { address, .. } => StartError::invalid(
                "address",
                format!("other nodes can't connect to {address}; use one of this machine's addresses"),
            ),
            NodeProblem::RoleName(role) => {
                StartError::invalid(format!("role {role:.40?}"), "use only letters, digits, `-` or `_`")
            }
            NodeProblem::TooLarge(bytes) => {
                let has_several = self.addresses.len() > 1;
                let problem = format!(
                    "they need {bytes} bytes with the node's name and addresses, but the limit is {DESCRIPTION_BYTES_MAX}; \
                     shorten them{}",
                    if has_several { ", or select fewer addresses with `interface`" } else { "" }
                );
                StartError::invalid("attributes", problem)
            }
        }
    }
}
