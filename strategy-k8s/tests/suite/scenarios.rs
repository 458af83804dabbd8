//! Scenarios that must succeed with any API server.

mod access;
mod discovery;
mod outages;

use serde_json::Value;
use test_apiserver::objects::{Endpoint, Slice, slice};

/// Defines two tests for each scenario, one with each server.
macro_rules! table {
    ($($module:ident { $($name:ident),* $(,)? })*) => {
        mod fake {
            $($(
                #[test]
                fn $name() {
                    super::$module::$name(&crate::cluster::Cluster::new(crate::fake::Fake::start()));
                }
            )*)*
        }

        mod real {
            $($(
                #[test]
                #[ignore = "make test-real"]
                fn $name() {
                    super::$module::$name(&crate::cluster::Cluster::new(crate::real::Real::start()));
                }
            )*)*
        }
    };
}

table! {
    discovery {
        reports_a_complete_list, reports_new_and_removed_pods, a_terminating_pod_is_leaving_until_its_endpoint_disappears,
        finds_pods_without_a_service, removes_an_object_that_no_longer_matches, a_pod_of_two_services_is_one_node,
        prefers_the_configured_ip_family, joins_all_pages_into_one_report, merges_several_namespaces,
        explains_an_empty_namespace, reports_an_invalid_selector
    }
    access {
        uses_endpoints_if_slices_are_forbidden, polls_if_watching_is_forbidden, the_suggested_role_is_sufficient,
        uses_a_corrected_token, uses_a_rotated_token
    }
    outages {
        keeps_the_nodes_while_the_server_is_down, detects_a_server_that_does_not_respond,
        lists_again_if_the_watch_cannot_continue
    }
}

/// Returns a slice of the Service `myapp` with ready pods at these addresses.
fn ready(addresses: &[&str]) -> Value {
    named("myapp-abc").endpoints(addresses.iter().map(|address| pod(address))).into()
}

/// Returns an empty slice of the Service `myapp`.
fn named(name: &str) -> Slice {
    slice("demo", name).service("myapp").label("app", "myapp")
}

/// Returns a ready pod with a name that contains its address.
fn pod(address: &str) -> Endpoint {
    let name = address.replace(['.', ':'], "-");
    Endpoint::ready(address).pod(&format!("pod-{name}"))
}
