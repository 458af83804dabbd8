//! Warns if a role that should have one holder has none, or has several, for longer than a failover takes.

use std::{collections::BTreeMap, time::Duration};

use cluster_core::{MemberState, Snapshot};
use libcluster_engine::ProblemKind;
use tokio::time::sleep;

use super::HostHandle;

/// The roles whose names say that a service can't work without a holder. The alert rules have the same list.
const LEADING_ROLES: [&str; 3] = ["leader", "master", "primary"];
/// The time between two looks. A role can be lost without an event, as when its holder is doubted.
const INTERVAL: Duration = Duration::from_secs(1);
/// For how many looks in a row a role may have too few or too many holders.
const FAILOVER_LOOKS: u32 = 15;
/// After this many looks, which take three hours, another number of holders is the new normal.
const NEW_NORMAL_LOOKS: u32 = 3 * 60 * 60;

const VACANT: ProblemKind = ProblemKind {
    label: "role_without_holder",
    check: "role",
    message: "no instance holds the role",
    help: "clients that ask for it get no endpoint; find out why the service hasn't failed over, or why the role's check fails",
};
const CONTESTED: ProblemKind = ProblemKind {
    label: "role_with_several_holders",
    check: "role",
    message: "several instances hold a role that used to have one holder",
    help: "clients may write to each of them; unless you have added a shard, stop all but one",
};

/// What the looks at one role have shown.
#[derive(Debug, Default)]
struct History {
    /// What the last look saw, and how many in a row have.
    streak: (Holders, u32),
    /// `One` or `Several`, once either has lasted. A sharded service only has one during a failover.
    usual: Option<Holders>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Holders {
    /// No instance is up, which has a warning of its own.
    #[default]
    ServiceDown,
    None,
    One,
    Several,
}

/// Keeps the list of problems up to date, until the host stops.
pub(crate) async fn watch(host: HostHandle) {
    let mut histories = BTreeMap::<String, History>::new();
    loop {
        let snapshot = host.members();
        let mut earlier = std::mem::take(&mut histories);
        for (service, role) in leading_roles(&snapshot) {
            let subject = format!("{role} of {service}");
            let mut history = earlier.remove(&subject).unwrap_or_default();
            let counts = snapshot.members.census().service(service).declared;
            let is_down = counts.total() > 0 && counts.of(MemberState::Up) == 0;
            history.look((!is_down).then(|| snapshot.role_holders(service, role)));
            histories.insert(subject, history);
        }
        drop(snapshot);

        for kind in [&VACANT, &CONTESTED] {
            let subjects = histories.iter().filter(|(_, history)| history.problem() == Some(kind));
            host.counters.engine.problems.replace_names(kind, subjects.map(|(subject, _)| subject));
        }
        sleep(INTERVAL).await;
        if histories.is_empty()
            && host.engine.log().wait_until(|it| leading_roles(it).next().is_some()).await.is_none()
        {
            return;
        }
    }
}

fn leading_roles(snapshot: &Snapshot) -> impl Iterator<Item = (&str, &str)> {
    snapshot.members.census().roles().filter(|(_, role)| LEADING_ROLES.contains(role))
}

impl History {
    /// Records the number of holders, which is `None` if the whole service is down.
    fn look(&mut self, holders: Option<usize>) {
        let holders = match holders {
            None => Holders::ServiceDown,
            Some(0) => Holders::None,
            Some(1) => Holders::One,
            Some(_) => Holders::Several,
        };
        let looks = if self.streak.0 == holders { self.streak.1.saturating_add(1) } else { 1 };
        self.streak = (holders, looks);

        let needed = if self.usual.is_none() { FAILOVER_LOOKS } else { NEW_NORMAL_LOOKS };
        if matches!(holders, Holders::One | Holders::Several) && looks >= needed {
            self.usual = Some(holders);
        }
    }

    fn problem(&self) -> Option<&'static ProblemKind> {
        match (self.streak, self.usual) {
            ((_, ..=FAILOVER_LOOKS), _) => None,
            ((Holders::None, _), _) => Some(&VACANT),
            ((Holders::Several, _), Some(Holders::One)) => Some(&CONTESTED),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the problem after each of these numbers of holders has lasted for its seconds.
    fn after(periods: &[(usize, u32)]) -> Option<&'static str> {
        let mut history = History::default();
        for (holders, seconds) in periods {
            (0..*seconds).for_each(|_| history.look(Some(*holders)));
        }
        history.problem().map(|kind| kind.label)
    }

    #[test]
    fn a_failover_is_no_problem_but_a_lasting_vacancy_is() {
        assert_eq!(after(&[(1, 600), (0, 10), (1, 1), (0, 10)]), None);
        assert_eq!(after(&[(1, 600), (0, 20)]), Some(VACANT.label));
        assert_eq!(after(&[(0, 20)]), Some(VACANT.label));
        assert_eq!(after(&[(0, 20), (1, 1)]), None);
    }

    #[test]
    fn several_holders_are_only_a_problem_where_one_was_usual() {
        assert_eq!(after(&[(1, 600), (2, 5)]), None);
        assert_eq!(after(&[(1, 20), (2, 3_600)]), Some(CONTESTED.label));
        assert_eq!(after(&[(1, 600), (0, 5), (2, 20)]), Some(CONTESTED.label));

        // Shards start one after another, fail over, and are added.
        assert_eq!(after(&[(1, 10), (3, 20)]), None);
        assert_eq!(after(&[(2, 600), (1, 60), (2, 20)]), None);
        assert_eq!(after(&[(1, 100_000), (2, 11_000)]), None);
    }
}
