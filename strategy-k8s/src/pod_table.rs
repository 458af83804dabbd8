//! Turns the API server's objects (EndpointSlices, Endpoints or Pods) into one node per pod.
//!
//! Several objects can list the same pod, and they disagree while an update is under way. So the table keeps
//! each object's *observation* of a pod, and derives the pod's state from all of them.
//!
//! ```text
//! object (slice, Endpoints, pod) ──has──► pod (or an address without a pod) ──is──► node, by its name
//!           many                 n : m             at most one node         n : 1
//! ```
//!
//! A pod appears in one slice per Service and IP family, but all of those are one node. When an object
//! changes, only its own pods are recomputed.

mod entry;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use cluster_sdk::{Node, NodeName, Reason, View};

use self::entry::{PodEntry, PodKey, PodState};
use crate::{
    config::{IpFamily, Mode},
    endpoint::Condition,
    naming::NamingError,
    object::{Object, ObjectKey, Scope},
    observation::ObservedPod,
    policy::Policy,
};

/// The known pods, and the objects that list them.
///
/// A `namespace` argument selects the objects that one list request covers. `None` stands for all namespaces.
#[derive(Debug)]
pub(crate) struct PodTable {
    policy: Policy,
    objects: HashMap<Arc<ObjectKey>, ObjectEntry>,
    pods: HashMap<PodKey, PodEntry>,
    /// Pods of each node name. There are two while an address moves from one pod to the next.
    names: BTreeMap<NodeName, Vec<PodKey>>,
    /// Pods in the state [`PodState::NamingError`] or [`PodState::OwnPod`]. [`Self::note`] needs them after
    /// each change.
    misnamed: BTreeSet<PodKey>,
    /// Number of slices of the preferred IP family, per Service.
    preferred: HashMap<ServiceKey, usize>,
}

/// Stored information about an object.
#[derive(Debug)]
struct ObjectEntry {
    service: Option<(ServiceKey, IpFamily)>,
    pods: Vec<PodKey>,
    is_truncated: bool,
}

/// Namespace and name of a Service.
type ServiceKey = (Arc<str>, Arc<str>);

/// How an update has changed the nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct NodeChanges {
    /// Names of new or changed nodes.
    pub(crate) changed: Vec<NodeName>,
    /// Names of nodes that left: their pods terminated, ended, or were not ready.
    pub(crate) left: Vec<NodeName>,
    /// Names of nodes that no object contains any more, for example after the deletion of their Service.
    pub(crate) missing: Vec<NodeName>,
    /// Whether several ready pods have or had one of the affected names. Only a complete view can show this.
    pub(crate) has_conflict: bool,
}

impl PodTable {
    pub(crate) fn new(policy: Policy) -> Self {
        Self {
            policy,
            objects: HashMap::new(),
            pods: HashMap::new(),
            names: BTreeMap::new(),
            misnamed: BTreeSet::new(),
            preferred: HashMap::new(),
        }
    }

    /// Sets the name of the local node. Returns whether this changes any node.
    pub(crate) fn handle_own_name(&mut self, node: Option<NodeName>) -> bool {
        if self.policy.own.node == node {
            return false;
        }
        self.policy.own.node = node;
        let all = self.pods.keys().cloned().collect();
        self.update_pods(all) != NodeChanges::default()
    }

    /// Whether there are no nodes.
    pub(crate) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Whether objects in a scope are known.
    pub(crate) fn has_objects_in(&self, scope: Scope<'_>) -> bool {
        self.objects.keys().any(|key| key.is_in(scope))
    }

    /// Checks whether accepting these objects would rename every node, because they only have addresses of
    /// the wrong IP family. If so, returns the family that they lack.
    ///
    /// That's only a risk if node names contain addresses, and if the preferred family is either configured
    /// or in use by the scope's known pods.
    pub(crate) fn missing_family<O: Object>(&self, scope: Scope<'_>, objects: &[O]) -> Option<IpFamily> {
        let wanted = Some(self.policy.prefer);
        let mut endpoints = objects.iter().flat_map(|object| object.clone().into_endpoints(None)).peekable();
        let is_missing =
            endpoints.peek().is_some() && endpoints.all(|endpoint| IpFamily::of(&endpoint.address) != wanted);

        let is_in_use = || {
            let mut observations = self.pods.values().flat_map(|entry| &entry.observations);
            observations.any(|(key, observation)| key.is_in(scope) && observation.family == wanted)
        };
        let is_in_names = self.policy.naming.mode != Mode::Hostname;
        let is_required = is_in_names && (self.policy.configured_family.is_some() || is_in_use());
        (is_missing && is_required).then_some(self.policy.prefer)
    }

    /// Replaces all objects in a scope.
    pub(crate) fn handle_list<O: Object>(&mut self, scope: Scope<'_>, objects: Vec<O>) -> NodeChanges {
        let old: Vec<_> = self.objects.keys().filter(|key| key.is_in(scope)).cloned().collect();
        let mut affected = Vec::new();
        for key in &old {
            self.remove_object(key, &mut affected);
        }
        for object in objects {
            self.add_object(object, &mut affected);
        }
        self.update_pods(affected)
    }

    /// Adds or replaces an object.
    pub(crate) fn handle_object<O: Object>(&mut self, object: O) -> NodeChanges {
        let key = Arc::new(object.key());
        let mut affected = Vec::new();
        // A pod that is missing from a truncated object may still exist.
        let retained = if object.is_truncated() { self.observations(&key) } else { Vec::new() };
        self.remove_object(&key, &mut affected);
        self.add_object(object, &mut affected);

        if let Some(entry) = self.objects.get_mut(&key) {
            for (pod, observation) in retained {
                entry.add_observation(pod, &key, observation, &mut self.pods);
            }
        }
        self.update_pods(affected)
    }

    /// Removes an object.
    pub(crate) fn handle_deletion(&mut self, key: &ObjectKey) -> NodeChanges {
        let mut affected = Vec::new();
        self.remove_object(key, &mut affected);
        self.update_pods(affected)
    }

    /// Returns the nodes with these names, if they exist.
    pub(crate) fn nodes(&self, names: &[NodeName]) -> Vec<Node> {
        names.iter().filter_map(|name| self.node(name)).cloned().collect()
    }

    /// Returns all nodes in a scope. The view is partial if an object is truncated.
    pub(crate) fn view(&self, scope: Scope<'_>) -> View {
        let is_in_scope = |pod: &PodKey| {
            let entry = self.pods.get(pod);
            entry.is_some_and(|entry| entry.observations.iter().any(|(key, _)| key.is_in(scope)))
        };
        let names = self.names.values().filter(|pods| pods.iter().any(is_in_scope));
        // The daemon shows the conflict if a name is repeated, and uses the last node.
        let nodes = names.flat_map(|pods| self.rivals(pods).chain(self.node_of(pods))).cloned();
        let is_truncated = self.objects.iter().any(|(key, entry)| entry.is_truncated && key.is_in(scope));
        if is_truncated { View::partial(nodes) } else { View::complete(nodes) }
    }

    /// Returns a note for the operator if some pods are misnamed, or if there is no ready node.
    pub(crate) fn note(&self) -> Option<Reason> {
        // Only one note is shown, so check the most serious cause first.
        let mut errors = Vec::new();
        for entry in self.misnamed.iter().filter_map(|pod| self.pods.get(pod)) {
            match &entry.state {
                PodState::OwnPod(name) => return Some(self.policy.own.wrong_name(name)),
                PodState::NamingError(error) => errors.push(error),
                _ => {}
            }
        }

        if let Some(error) = errors.first() {
            let reason =
                Reason::new(format!("some pods ({}) have no valid node name: {error}", errors.len()));
            return Some(match error {
                NamingError::NoHostname => reason.with_help(
                    "set subdomain in the pods, use a StatefulSet with serviceName, or set another mode",
                ),
                NamingError::Name(_) => reason,
            });
        }

        if self.names.values().any(|pods| self.node_of(pods).is_some_and(Node::is_ready)) {
            return None;
        }
        Some(match (self.objects.len(), self.pods.len()) {
            (0, _) => Reason::new("nothing matches the selector")
                .with_help("check the selector, the namespace, and the labels of the Service or pods"),
            (_, 0) => Reason::new("the Service has no pods")
                .with_help("unless it is scaled to zero, check its selector"),
            _ => {
                Reason::new("no pod is used: each is not ready, or has only addresses of the other IP family")
            }
        })
    }

    fn observations(&self, key: &ObjectKey) -> Vec<(PodKey, ObservedPod)> {
        let pods = self.objects.get(key).map(|entry| entry.pods.as_slice()).unwrap_or_default();
        let observation = |pod: &PodKey| {
            let (_, observation) = self.pods.get(pod)?.observations.iter().find(|(by, _)| **by == *key)?;
            Some((pod.clone(), observation.clone()))
        };
        pods.iter().filter_map(observation).collect()
    }

    fn remove_object(&mut self, key: &ObjectKey, affected: &mut Vec<PodKey>) {
        let Some(entry) = self.objects.remove(key) else {
            return;
        };
        for pod in entry.pods {
            if let Some(entry) = self.pods.get_mut(&pod) {
                entry.observations.retain(|(by, _)| **by != *key);
            }
            affected.push(pod);
        }

        // If this was the Service's last slice of the preferred family, its other slices start to count.
        if let Some((service, family)) = entry.service
            && family == self.policy.prefer
            && let Some(count) = self.preferred.get_mut(&service)
        {
            *count = count.saturating_sub(1);
            if *count == 0 {
                self.preferred.remove(&service);
                self.add_pods_of_service(&service, affected);
            }
        }
    }

    fn add_object<O: Object>(&mut self, object: O, affected: &mut Vec<PodKey>) {
        let key = Arc::new(object.key());
        let service =
            object.service().map(|(name, family)| ((Arc::clone(&key.namespace), name.into()), family));
        // If this is the Service's first slice of the preferred family, its other slices stop counting.
        if let Some((service, family)) = &service
            && *family == self.policy.prefer
        {
            let count = self.preferred.entry(service.clone()).or_default();
            *count += 1;
            if *count == 1 {
                self.add_pods_of_service(service, affected);
            }
        }

        let is_truncated = object.is_truncated();
        let mut entry = ObjectEntry { service, pods: Vec::new(), is_truncated };
        for endpoint in object.into_endpoints(self.policy.configured_family) {
            let observation = ObservedPod::new(&endpoint, &self.policy);
            entry.add_observation(PodKey::of(endpoint), &key, observation, &mut self.pods);
        }
        affected.extend(entry.pods.iter().cloned());
        self.objects.insert(key, entry);
    }

    fn add_pods_of_service(&self, service: &ServiceKey, affected: &mut Vec<PodKey>) {
        let is_of = |entry: &&ObjectEntry| entry.service.as_ref().is_some_and(|(other, _)| other == service);
        affected.extend(self.objects.values().filter(is_of).flat_map(|entry| entry.pods.iter().cloned()));
    }

    /// Updates the state of pods. Returns how the nodes differ from before.
    fn update_pods(&mut self, affected: Vec<PodKey>) -> NodeChanges {
        let changed_pods = self.changed_pods(affected);
        let mut names = Vec::new();
        let mut missing = BTreeSet::new();
        for (pod, state) in &changed_pods {
            let old = self.pods.get(pod).map(|entry| &entry.state);
            let old_name = old.and_then(PodState::name);
            names.extend(state.name().into_iter().chain(old_name));
            // A pod that vanishes without any sign of leaving may only have lost its Service, so it gets a
            // grace period.
            if !old.is_some_and(|old| old.has_left(state)) {
                missing.extend(old_name.cloned());
            }
        }

        // Several pods can share a name, so compare the resulting nodes rather than the pods' states.
        let before: BTreeMap<NodeName, Option<Node>> =
            names.into_iter().map(|name| (name.clone(), self.node(name).cloned())).collect();
        let had_conflict = before.keys().any(|name| self.has_conflict(name));
        for (pod, state) in changed_pods {
            self.replace(&pod, state);
        }

        let has_conflict = had_conflict || before.keys().any(|name| self.has_conflict(name));
        let mut update = NodeChanges { has_conflict, ..NodeChanges::default() };
        for (name, before) in before {
            match self.node(&name) {
                after if after == before.as_ref() => {}
                Some(_) => update.changed.push(name),
                None if missing.contains(&name) => update.missing.push(name),
                None => update.left.push(name),
            }
        }
        update
    }

    /// Returns the pods whose state changes, or that no object contains any more.
    fn changed_pods(&self, mut affected: Vec<PodKey>) -> Vec<(PodKey, PodState)> {
        affected.sort_unstable();
        affected.dedup();
        let changed = |pod: PodKey| {
            let entry = self.pods.get(&pod)?;
            let state = self.state(entry);
            (state != entry.state || entry.observations.is_empty()).then_some((pod, state))
        };
        affected.into_iter().filter_map(changed).collect()
    }

    /// Stores a pod's new state, and updates the indexes.
    fn replace(&mut self, pod: &PodKey, state: PodState) {
        let Some(entry) = self.pods.get_mut(pod) else {
            return;
        };
        // Other notes pass by themselves, so the daemon doesn't log them as warnings. This one keeps the node alone.
        if let PodState::OwnPod(name) = &state {
            let reason = self.policy.own.wrong_name(name);
            tracing::warn!(details = reason.message(), help = reason.help(), "local node has the wrong name");
        }

        if matches!(state, PodState::NamingError(_) | PodState::OwnPod(_)) {
            self.misnamed.insert(pod.clone());
        } else {
            self.misnamed.remove(pod);
        }

        let new_name = state.name().cloned();
        let old = std::mem::replace(&mut entry.state, state);
        if entry.observations.is_empty() {
            self.pods.remove(pod);
        }

        if old.name() != new_name.as_ref() {
            if let Some(name) = old.name()
                && let Some(pods) = self.names.get_mut(name)
            {
                pods.retain(|other| other != pod);
                if pods.is_empty() {
                    self.names.remove(name);
                }
            }
            if let Some(name) = new_name {
                let pods = self.names.entry(name).or_default();
                // Nearly every name has one pod, and `push` alone would allocate room for four.
                pods.reserve_exact(1);
                pods.push(pod.clone());
            }
        }
    }

    fn node(&self, name: &NodeName) -> Option<&Node> {
        self.node_of(self.names.get(name)?)
    }

    fn has_conflict(&self, name: &NodeName) -> bool {
        self.names.get(name).is_some_and(|pods| self.rivals(pods).next().is_some())
    }

    /// Returns the nodes of all ready pods of a name, except the first one. Pods with `hostNetwork` can share
    /// a name.
    fn rivals<'a>(&'a self, pods: &'a [PodKey]) -> impl Iterator<Item = &'a Node> {
        let shared = if pods.len() > 1 { pods } else { &[] };
        self.nodes_of(shared).filter(|node| node.is_ready() && !node.is_leaving()).skip(1)
    }

    fn nodes_of<'a>(&'a self, pods: &[PodKey]) -> impl Iterator<Item = &'a Node> {
        pods.iter().filter_map(|pod| self.pods.get(pod)?.state.node())
    }

    /// Picks the node for a name. When an address moves to a new pod, that one wins over the old, leaving
    /// pod. Other ties are broken arbitrarily, but independently of the order of events.
    fn node_of(&self, pods: &[PodKey]) -> Option<&Node> {
        // Unlike `min_by_key`, this computes no rank if the name has only one pod.
        let rank = |node: &Node| (node.is_leaving(), !node.is_ready());
        self.nodes_of(pods).min_by(|a, b| (rank(a), a.entry_bytes()).cmp(&(rank(b), b.entry_bytes())))
    }

    /// Computes a pod's state from all its observations. Services are updated one after another, so a pod is
    /// terminating as soon as any of them says so.
    fn state(&self, entry: &PodEntry) -> PodState {
        // An address of the other IP family only counts if neither the pod nor its Service has the preferred
        // one.
        let is_preferred = |observation: &ObservedPod| observation.family == Some(self.policy.prefer);
        let any_preferred = entry.observations.iter().any(|(_, observation)| is_preferred(observation));
        let is_relevant = |(key, observation): &&(Arc<ObjectKey>, ObservedPod)| {
            is_preferred(observation) || !(any_preferred || self.is_of_ignored_family(key))
        };
        let relevant = || entry.observations.iter().filter(is_relevant).map(|(_, observation)| observation);

        let mut condition = Condition::default();
        for observation in relevant() {
            let Some(observed) = observation.condition else { return PodState::Excluded };
            condition.ready |= observed.ready;
            condition.serving |= observed.serving;
            condition.terminating |= observed.terminating;
        }

        let mut unnamed = PodState::Unlisted;
        for observation in relevant() {
            match &observation.node {
                // Reporting our own pod under a different name would make the local node connect to itself.
                Ok(node) if observation.is_own && self.policy.own.has_other_name(node.name()) => {
                    return PodState::OwnPod(node.name().clone());
                }
                Ok(node) => return PodState::Node(condition.mark(node.clone(), self.policy.include)),
                Err(err) => unnamed = PodState::NamingError(err.clone()),
            }
        }
        unnamed
    }

    /// Whether an object is ignored because its Service also has slices of the preferred IP family.
    fn is_of_ignored_family(&self, key: &ObjectKey) -> bool {
        self.objects.get(key).and_then(|entry| entry.service.as_ref()).is_some_and(|(service, family)| {
            *family != self.policy.prefer && self.preferred.contains_key(service)
        })
    }
}

impl ObjectEntry {
    /// Adds an observation. If an object contains a pod twice, the first entry is used.
    fn add_observation(
        &mut self,
        pod: PodKey,
        key: &Arc<ObjectKey>,
        observation: ObservedPod,
        pods: &mut HashMap<PodKey, PodEntry>,
    ) {
        let observations = &mut pods.entry(pod.clone()).or_default().observations;
        if let Err(index) = observations.binary_search_by(|(by, _)| by.cmp(key)) {
            observations.reserve_exact(1);
            observations.insert(index, (Arc::clone(key), observation));
            self.pods.push(pod);
        }
    }
}

#[cfg(test)]
mod tests;
