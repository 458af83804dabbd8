//! Deduplicates the identical parts of restored members and events, as the membership does.

use std::{collections::HashMap, sync::Arc};

use cluster_core::{Event, Member, NodeName};

/// The last restored version of each member.
#[derive(Debug, Default)]
pub(super) struct Interner {
    members: HashMap<NodeName, Arc<Member>>,
}

impl Interner {
    /// Makes a member share whatever is unchanged with its previous version.
    pub(super) fn member(&mut self, mut member: Member) -> Arc<Member> {
        if let Some(last) = self.members.get(&member.name) {
            member.name = last.name.clone();
            member.share(last);
        }
        let member = Arc::new(member);
        self.members.insert(member.name.clone(), Arc::clone(&member));
        member
    }

    /// Does the same for an event's member.
    pub(super) fn event(&mut self, mut event: Event) -> Event {
        event.member = event.member.map(|member| self.member(Arc::unwrap_or_clone(member)));
        if let Some(member) = &event.member {
            event.node = Some(member.name.clone());
        } else if let Some(node) = &event.node {
            self.members.remove(node);
        }
        event
    }
}
