//! A node's configured roles, and which of them it has.

use std::collections::BTreeMap;

use cluster_core::{INACTIVE_ROLES_ATTRIBUTE, Member, ROLES_ATTRIBUTE};

#[derive(Debug, Clone, Default)]
pub(super) struct Roles(BTreeMap<String, RoleState>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RoleState {
    /// The node had the role before the daemon restarted, and its check has no result yet. Until it does, the
    /// other daemons keep their last description of the node, so the role is neither lost nor claimed without
    /// evidence.
    Awaited,
    /// The node has the role, and announces it.
    Active,
    /// The role is configured, but the node doesn't have it.
    Inactive,
}

impl Roles {
    /// Returns the roles that a member was saved with, which now have to be checked again.
    pub(super) fn restore(saved: &Member) -> Self {
        let own = saved.own_description();
        let roles = saved.attributes.list(ROLES_ATTRIBUTE);
        // A list may have added the attribute.
        if own.entry(ROLES_ATTRIBUTE).is_none() {
            return Self::default();
        }
        Self(roles.map(|role| (role.to_owned(), RoleState::Awaited)).collect())
    }

    pub(super) fn configure<'a>(&mut self, names: impl Iterator<Item = &'a String>) {
        let state = |name| self.0.get(name).copied().unwrap_or(RoleState::Inactive);
        self.0 = names.map(|name| (name.clone(), state(name))).collect();
    }

    pub(super) fn handle_result(&mut self, role: String, is_active: bool) {
        self.0.insert(role, if is_active { RoleState::Active } else { RoleState::Inactive });
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the node has a role, or had it before the daemon restarted.
    pub(super) fn was_active(&self, role: &str) -> bool {
        self.0.get(role).is_some_and(|state| *state != RoleState::Inactive)
    }

    pub(super) fn awaits_result(&self) -> bool {
        self.0.values().any(|state| *state == RoleState::Awaited)
    }

    /// Lists the roles in a node's attributes. Clients look tags and roles up by the same name, so they have to know of a
    /// role even while nobody has it.
    pub(super) fn add_to(&self, attributes: &mut BTreeMap<String, String>) {
        for (role, state) in &self.0 {
            let key = if *state == RoleState::Active { ROLES_ATTRIBUTE } else { INACTIVE_ROLES_ATTRIBUTE };
            let list = attributes.entry(key.to_owned()).or_default();
            if !list.is_empty() {
                list.push(',');
            }
            list.push_str(role);
        }
    }
}
