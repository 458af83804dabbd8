//! What operators do to a cluster, and what happens to its machines, in the weeks between two restarts.

use std::env;

use fastrand::Rng;

use super::fleet::{Fleet, TAGS, WATCHER};

/// With fewer instances, there would be no cluster left to compare.
const INSTANCES_MIN: usize = 2;

/// Each kind of action, and its relative frequency.
const WEIGHTS: [(Kind, usize); 15] = [
    (Kind::Drain, 4),
    (Kind::Hold, 2),
    (Kind::Cancel, 2),
    (Kind::SetAttribute, 3),
    (Kind::RemoveAttribute, 1),
    (Kind::SetTag, 3),
    (Kind::RemoveTags, 1),
    (Kind::RestartApplication, 2),
    (Kind::CrashApplication, 2),
    (Kind::Sicken, 2),
    (Kind::Recover, 2),
    (Kind::AddVpn, 2),
    (Kind::Reload, 2),
    (Kind::Destroy, 1),
    (Kind::Retire, 2),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Drain,
    Hold,
    Cancel,
    SetAttribute,
    RemoveAttribute,
    SetTag,
    RemoveTags,
    /// The application is back so quickly that no check may fail.
    RestartApplication,
    /// The application only comes back after it has stopped being an endpoint.
    CrashApplication,
    /// The application keeps running, but fails its health check.
    Sicken,
    Recover,
    AddVpn,
    /// An attribute changes in the config file.
    Reload,
    /// The machine is gone for good, and nobody tells the cluster.
    Destroy,
    /// The machine is gone for good, and an operator runs `forget` at one daemon.
    Retire,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Action {
    kind: Kind,
    pub(super) machine: usize,
    /// Selects the new value, or the daemon that runs `forget`.
    choice: usize,
}

impl Kind {
    /// Whether `RESTARTS_WITHOUT` allows this kind.
    pub(super) fn is_enabled(self) -> bool {
        let excluded = env::var("RESTARTS_WITHOUT").unwrap_or_default();
        !excluded.split(',').any(|name| name == format!("{self:?}"))
    }
}

impl Action {
    /// Draws an action that is possible in this cluster.
    pub(super) fn random(random: &mut Rng, fleet: &Fleet<'_>) -> Self {
        let mut kinds = Vec::new();
        for (kind, weight) in WEIGHTS {
            if kind.is_enabled() {
                kinds.extend(vec![kind; weight]);
            }
        }

        loop {
            let action = Self {
                kind: *random.choice(&kinds).expect("RESTARTS_WITHOUT must leave some actions"),
                machine: random.choice(fleet.living()).unwrap(),
                choice: random.usize(..100),
            };
            if action.is_possible(fleet) {
                return action;
            }
        }
    }

    fn is_possible(self, fleet: &Fleet<'_>) -> bool {
        match self.kind {
            Kind::AddVpn => !fleet.has_vpn(self.machine),
            _ if self.machine == WATCHER => false,
            Kind::Destroy | Kind::Retire => fleet.instances().len() > INSTANCES_MIN,
            _ => true,
        }
    }

    pub(super) fn apply(self, fleet: &mut Fleet<'_>) {
        let Self { kind, machine, choice } = self;

        match kind {
            Kind::Drain => fleet.drain(machine),
            Kind::Hold => fleet.hold(machine, &format!("ticket-{choice}")),
            Kind::Cancel => fleet.cancel(machine),
            Kind::SetAttribute => fleet.set_attribute(machine, "version", &choice.to_string()),
            Kind::RemoveAttribute => fleet.remove_attribute(machine, "version"),
            Kind::SetTag => fleet.set_attribute(machine, "tags", TAGS[choice % TAGS.len()]),
            Kind::RemoveTags => fleet.remove_attribute(machine, "tags"),
            Kind::RestartApplication => fleet.restart_application(machine),
            Kind::CrashApplication => {
                fleet.stop_application(machine);
                fleet.wait_not_up(machine);
                fleet.restart_application(machine);
            }
            Kind::Sicken => fleet.set_health(machine, false),
            Kind::Recover => fleet.set_health(machine, true),
            Kind::AddVpn => fleet.add_vpn(machine),
            Kind::Reload => fleet.reload(machine, &format!("zone-{choice}")),
            Kind::Destroy => fleet.destroy(machine),
            Kind::Retire => {
                fleet.destroy(machine);
                let living = fleet.living();
                fleet.forget(machine, living[choice % living.len()]);
            }
        }
    }
}
