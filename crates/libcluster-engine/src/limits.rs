//! What the engine accepts as a node's name, addresses and attributes, and as the failure detector's options.
//!
//! The engine enforces these itself. They are public so that a config file can point at the offending line.

use std::{num::NonZeroU16, time::Duration};

use cluster_core::{DAEMON_ATTRIBUTE, INACTIVE_ROLES_ATTRIBUTE, MAINTENANCE_ATTRIBUTE, ROLES_ATTRIBUTE};
use cluster_types::LocalNode;

/// Suggested fix for a [`role_like_tag`].
pub const ROLE_HELP: &str =
    "a tag stays after a failover, so two nodes can have it; set a check in `roles` of [node] instead";
/// The maximum length of a DNS label (RFC 1035).
pub const SERVICE_BYTES_MAX: usize = 63;
/// The maximum length of a cluster name, which is sent in every heartbeat.
pub const CLUSTER_BYTES_MAX: usize = 255;
/// The maximum number of attributes.
pub const ATTRIBUTES_MAX: usize = 64;
/// The maximum length of an attribute's key, and of its value.
pub const ATTRIBUTE_BYTES_MAX: usize = 1024;
/// The maximum number of addresses.
pub const ADDRESSES_MAX: usize = cluster_detector::ADDRESSES_MAX;
/// The maximum number of a daemon's services.
pub const SERVICES_MAX: usize = cluster_detector::SERVICES_MAX;

/// The failure detector's default port. It's close to Serf's port, and below the ephemeral range that kernels use.
pub const PORT_DEFAULT: NonZeroU16 = NonZeroU16::new(7950).unwrap();
/// The shortest timeout. Any lower, and a probe round would be shorter than ordinary scheduling delays.
pub const TIMEOUT_MIN: Duration = Duration::from_millis(200);
/// The default timeout, which rides out the brief pauses of virtual machines.
///
/// QEMU aims for 300 ms in a live migration, and a machine goes `down` after a pause of about 1.2 s. Cloud maintenance
/// can take 5 to 30 s, but proxies should avoid such a machine anyway.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_millis(800);
/// The longest timeout.
pub const TIMEOUT_MAX: Duration = Duration::from_mins(10);
/// A shorter secret than these 128 bits deserves a warning, since one captured datagram is enough to guess it offline.
pub const SECRET_BYTES_MIN: usize = 16;
/// How many secrets a node can accept. Every unreadable datagram is tried against every secret.
pub const SECRETS_MAX: usize = 8;

/// Whether a cluster name has a valid length, and no control characters.
pub fn is_cluster_name(name: &str) -> bool {
    (1..=CLUSTER_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

/// Whether a service or a role has a name that works in DNS: letters, digits, `-` and `_`.
pub fn is_service_name(name: &str) -> bool {
    (1..=SERVICE_BYTES_MAX).contains(&name.len())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
}

/// Returns why an attribute is invalid, if it is.
pub fn attribute_error(key: &str, value: &str) -> Option<String> {
    if key.is_empty() || key.starts_with('.') || key.len() > ATTRIBUTE_BYTES_MAX {
        Some("an attribute key must not be empty, start with a dot, or exceed 1024 bytes".to_owned())
    } else if key == ROLES_ATTRIBUTE || key == INACTIVE_ROLES_ATTRIBUTE {
        Some("the daemon sets this attribute from `roles` in [node]; use `tags` for fixed ones".to_owned())
    } else if key == MAINTENANCE_ATTRIBUTE {
        Some("the daemon sets this attribute; use 'cluster-host hold'".to_owned())
    } else if key == DAEMON_ATTRIBUTE {
        Some("the daemon sets this attribute for each of its services; use another key".to_owned())
    } else {
        (value.len() > ATTRIBUTE_BYTES_MAX)
            .then(|| format!("{} bytes, but the limit is {ATTRIBUTE_BYTES_MAX}", value.len()))
    }
}

/// Returns a tag that only one node should have at a time, and that should therefore be a role.
pub fn role_like_tag(tags: &str) -> Option<&str> {
    tags.split(',')
        .map(str::trim)
        .find(|tag| ["primary", "master"].iter().any(|it| tag.eq_ignore_ascii_case(it)))
}

/// Returns the encoded size of a node's name, addresses and attributes.
pub fn description_bytes(local: &LocalNode) -> usize {
    let node = local.clone().with_leaving(false).with_failure(None).description();
    node.map_or(0, |node| node.name().as_str().len() + node.entry_bytes().len())
}

/// Returns the most that [`description_bytes`] can be for a node with these roles, whichever of them it holds.
pub fn largest_description_bytes<'a>(local: &LocalNode, roles: impl Iterator<Item = &'a String>) -> usize {
    let roles = Vec::from_iter(roles.map(String::as_str));
    let mut local = local.clone();

    // Holding only some of several roles takes both attributes.
    if !roles.is_empty() {
        local.attributes.insert(INACTIVE_ROLES_ATTRIBUTE.to_owned(), roles.join(","));
        local.attributes.remove(ROLES_ATTRIBUTE);
    }
    if roles.len() > 1 {
        local.attributes.insert(ROLES_ATTRIBUTE.to_owned(), String::new());
    }
    description_bytes(&local)
}
