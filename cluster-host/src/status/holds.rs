//! The holds and the drain that keep the local node out of service, and how to end each of them.

use cluster_client::Holds;
use cluster_core::{MAINTENANCE_ATTRIBUTE, Member, SERVICE_ATTRIBUTE, Snapshot};
use cluster_sdk::Check;

use crate::text::prefixed;

/// Combines the machine's hold with the local node's own hold and drain.
pub(crate) fn current(machine: Option<String>, snapshot: &Snapshot) -> Holds {
    let node = snapshot.local();
    let service = node
        .filter(|it| it.evidence.held)
        .map(|it| it.attributes.get(MAINTENANCE_ATTRIBUTE).unwrap_or_default());
    Holds::builder()
        .machine(machine)
        .service(service.map(str::to_owned))
        .draining(node.is_some_and(|it| it.evidence.drain.is_some()))
        .build()
}

/// Returns a warning for each of the three that applies. All daemons have the same one about their machine.
pub(crate) fn warnings(holds: &Holds, node: Option<&Member>, instance: Option<&str>) -> Vec<Check> {
    let mut warnings = Vec::new();
    if let Some(reason) = &holds.machine {
        let details = format!("this machine is held for maintenance: {reason}");
        warnings.push(Check::warn("machine", details, cancel_help("hold", None)));
    }

    let Some(node) = node else { return warnings };
    // The unnamed daemon answers to the name of its service.
    let instance = instance.or_else(|| node.attributes.get(SERVICE_ATTRIBUTE));
    if let Some(reason) = &holds.service {
        let help = match instance {
            Some(_) => cancel_help("hold", instance),
            None => r#"to end that, send {"hold": null} to PATCH /v1/node"#.to_owned(),
        };
        warnings.push(Check::warn(
            "local node",
            format!("{} is held for maintenance: {reason}", node.name),
            help,
        ));
    }
    if holds.draining {
        warnings.push(Check::warn(
            "local node",
            format!("{} is draining", node.name),
            cancel_help("drain", instance),
        ));
    }
    warnings
}

fn cancel_help(command: &str, instance: Option<&str>) -> String {
    format!("to end that, run 'cluster-host {command}{} --cancel'", prefixed(" --instance ", instance))
}
