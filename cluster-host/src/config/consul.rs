//! Names our counterpart for a key of Consul's service definitions.
//!
//! <https://developer.hashicorp.com/consul/docs/reference/service>

use super::problems::Problems;

/// The keys that only Consul has, each with what to do instead.
pub(super) const COUNTERPARTS: [(&str, &str); 16] = [
    ("id", "name the file or the table after it"),
    ("address", "write `addresses = [\"10.0.0.2\"]`, or leave it out to announce this machine's address"),
    ("tags", "write `attributes.tags = \"a,b\"`"),
    ("meta", "write `attributes.KEY = \"value\"`"),
    ("weights", "write `attributes.weight = \"10\"`"),
    ("checks", "a service has one `check`; combine several in a command, or make them `roles`"),
    ("enable_tag_override", "remove it; `cluster-host attributes` can always change the tags"),
    ("token", "remove it; the cluster's `secret` admits the whole daemon"),
    ("connect", "remove it; there is no service mesh"),
    ("check.args", "write `check.exec = [\"program\", \"argument\"]`"),
    ("check.header", "write `check.headers.NAME = \"value\"`"),
    ("check.method", "remove it; an HTTP check always uses GET"),
    ("check.ttl", "remove it; the daemon asks the service, with `check.http` or `check.exec`"),
    ("check.success_before_passing", "write `check.success_threshold`"),
    ("check.failures_before_critical", "write `check.failure_threshold`"),
    (
        "check.deregister_critical_service_after",
        "remove it; to remove dead instances, let a `strategy` list them",
    ),
];

/// Replaces the advice in a node's errors about those keys.
pub(super) fn name_counterparts(errors: &mut Problems) {
    for error in &mut errors.0 {
        let key = error.path.strip_prefix("node.");
        if let Some((_, help)) = COUNTERPARTS.iter().find(|(known, _)| Some(*known) == key) {
            error.help = Some((*help).to_owned());
        }
    }
}
