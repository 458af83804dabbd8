//! Answers the API's questions about the failure detector: paths to members, daemon versions and secrets.

use std::{collections::BTreeMap, time::Instant};

use cluster_core::{Explanation, NodeName, SecretHolder};
use cluster_detector::Version;

use super::FailureDetector;

impl FailureDetector {
    /// Adds what the detector knows about a member to its explanation.
    pub(crate) fn explain(&self, explanation: &mut Explanation, now: Instant) {
        if let Some(detector) = self.protocol.detector() {
            let daemon = self.protocol.daemon_of(&explanation.name).clone();
            explanation.failure_detector_address = detector.address(&daemon);
            explanation.answers_only_by_tcp = detector.without_udp().any(|name| *name == daemon);
            explanation.suspicion = detector.suspicion(&daemon).cloned();

            if let Some(address) = explanation.failure_detector_address {
                let sessions = self.protocol.sessions();
                let version = if detector.is_alive(&daemon) {
                    sessions.version(address)
                } else {
                    // The daemon may share its machine with others, and listen on one of the higher ports.
                    let same_machine = sessions.unsupported().filter(|(other, _)| other.ip() == address.ip());
                    same_machine.min_by_key(|(other, _)| *other != address).map(|(_, version)| version)
                };
                explanation.daemon_version = version.map(Version::to_string);
                explanation.is_version_unsupported =
                    version.is_some_and(|it| !it.supports(&Version::current()));
            }

            if let Some(guard) = self.protocol.guard() {
                explanation.disconnect = guard.explain(detector, &explanation.name, now);
                explanation.disconnect_obstacles =
                    (explanation.name == *detector.name()).then(|| guard.obstacles(detector));
            }
        }
    }

    /// Returns the version of this daemon, and that of the daemon of each member that answers.
    pub(crate) fn versions(&self) -> BTreeMap<NodeName, String> {
        let Some(detector) = self.protocol.detector() else { return BTreeMap::new() };
        let version = |name| self.protocol.sessions().version(detector.address(name)?)?.program.clone();
        let alive = self.protocol.watched().filter(|name| detector.is_alive(name));
        let local = Version::current().program.map(|version| (detector.name().clone(), version));

        let mut versions = BTreeMap::from_iter(local);
        for (daemon, version) in alive.filter_map(|name| Some((name, version(name)?))) {
            let members = self.protocol.services_of(daemon).chain([daemon]);
            versions.extend(members.map(|name| (name.clone(), version.clone())));
        }
        versions
    }

    pub(crate) fn uses_secrets(&self, values: &[String]) -> bool {
        self.secrets.matches(values)
    }

    /// Carries out [`Command::Secrets`](crate::controller::Command::Secrets). Returns which secrets each
    /// daemon has and whether answers are still missing, or `None` if the detector hasn't started.
    pub(crate) fn survey_secrets(&mut self, is_new: bool) -> Option<(Vec<SecretHolder>, bool)> {
        let survey = self.protocol.survey_secrets(is_new)?.clone();
        let is_waiting = survey.is_waiting();
        let detector = self.protocol.detector()?;

        // Fingerprints would let anyone who can read the API test guesses, so only their order is shown.
        let mut known = Vec::new();
        let mut holder = |daemon: String, fingerprints: Option<Vec<u32>>| {
            let mut secrets = Vec::new();
            for fingerprint in fingerprints.unwrap_or_default() {
                if !known.contains(&fingerprint) {
                    known.push(fingerprint);
                }
                secrets.extend(known.iter().position(|it| *it == fingerprint).map(|index| index + 1));
            }
            SecretHolder::builder().daemon(daemon).secrets(secrets).build()
        };

        let local = detector.name().as_str().trim_end_matches("@nohost");
        let mut holders = vec![holder(local.to_owned(), Some(survey.own))];
        let mut reports = survey.reports;
        for name in self.protocol.watched() {
            // A member that is down may have missed the rotation, so it is listed too.
            let address = if detector.is_alive(name) { detector.address(name) } else { None };
            let report = address.and_then(|address| reports.remove(&address));
            holders.push(holder(name.to_string(), report.flatten()));
        }
        for (address, report) in reports {
            holders.push(holder(format!("watcher at {address}"), report));
        }
        Some((holders, is_waiting))
    }
}
