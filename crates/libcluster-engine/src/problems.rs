//! The one list of lasting problems that only the running daemon can see. The log, `status` and the metrics all show it.
//!
//! To add a problem, declare its [`ProblemKind`] where it's detected, and pass it to [`Problems::replace`] or
//! [`Problems::set`].

use std::collections::BTreeMap;

use cluster_core::Reason;
use parking_lot::Mutex;
use tracing::{info, warn};

/// How many subjects of one kind are logged at once. A network fault can affect every member.
const LOGGED_MAX: usize = 8;

/// Something that can be wrong with a *subject*, such as a node or a file.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProblemKind {
    /// Its label in the metrics.
    pub label: &'static str,
    /// The name of its check in `status` and `doctor`.
    pub check: &'static str,
    /// What is wrong. The subjects' names follow.
    pub message: &'static str,
    /// How to fix it, unless a subject's details say that.
    pub help: &'static str,
}

/// The subjects that have one kind of problem, each with its details, if it has any.
pub type Subjects = BTreeMap<String, Option<Reason>>;

/// The current problems. A kind stays in the list after its last subject has gone, so that its gauge returns to 0.
#[derive(Debug, Default)]
pub struct Problems(Mutex<BTreeMap<&'static ProblemKind, Subjects>>);

impl Problems {
    /// Sets all subjects that have a kind of problem, and logs for which it has begun or ended.
    pub fn replace(&self, kind: &'static ProblemKind, subjects: Subjects) {
        self.change(kind, |current| *current = subjects);
    }

    /// Like [`Self::replace`], for subjects without details.
    pub fn replace_names(&self, kind: &'static ProblemKind, names: impl IntoIterator<Item: ToString>) {
        self.replace(kind, names.into_iter().map(|name| (name.to_string(), None)).collect());
    }

    /// Sets one subject's problem, or ends it if there are no details.
    pub fn set(&self, kind: &'static ProblemKind, subject: &str, details: Option<Reason>) {
        self.change(kind, |current| match details {
            Some(details) => drop(current.insert(subject.to_owned(), Some(details))),
            None => drop(current.remove(subject)),
        });
    }

    /// Returns each kind that has occurred, with its current subjects.
    pub fn current(&self) -> BTreeMap<&'static ProblemKind, Subjects> {
        self.0.lock().clone()
    }

    fn change(&self, kind: &'static ProblemKind, change: impl FnOnce(&mut Subjects)) {
        let mut kinds = self.0.lock();
        let before = kinds.get(kind).cloned().unwrap_or_default();
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return;
        }

        let begun = after.iter().filter(|(subject, _)| !before.contains_key(*subject));
        for (subject, details) in begun.take(LOGGED_MAX) {
            let help = details.as_ref().and_then(Reason::help).unwrap_or(kind.help);
            warn!(subject, details = details.as_ref().map(Reason::message), help, "{}", kind.message);
        }
        for subject in before.keys().filter(|subject| !after.contains_key(*subject)).take(LOGGED_MAX) {
            info!(subject, problem = kind.label, "problem has ended");
        }
        kinds.insert(kind, after);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: ProblemKind = ProblemKind { label: "full", check: "disk", message: "full", help: "clean up" };

    #[test]
    fn a_kind_is_listed_from_its_first_subject_on_and_a_subject_until_its_problem_ends() {
        let problems = Problems::default();
        problems.replace(&FULL, Subjects::new());
        assert!(problems.current().is_empty());

        problems.replace_names(&FULL, ["sda", "sdb"]);
        problems.set(&FULL, "sda", None);
        problems.set(&FULL, "sdc", Some("no inodes".into()));
        let expected = [("sdb".to_owned(), None), ("sdc".to_owned(), Some("no inodes".into()))];
        assert_eq!(problems.current()[&FULL], expected.into());

        problems.replace(&FULL, Subjects::new());
        assert!(problems.current()[&FULL].is_empty());
    }
}
