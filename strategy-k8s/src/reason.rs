//! Explains problems with the API server, and suggests fixes.

use cluster_sdk::Reason;

use crate::{
    error::{ApiError, ErrorKind, Verb},
    object::ObjectKind,
    rbac::{role_manifest, user_of},
};

/// Returns the reason for a failed request.
pub(crate) fn failed_request(error: &ApiError, plural: &str, place: &str, server: &str) -> Reason {
    let verb = match error.verb {
        Verb::List => "list",
        Verb::Watch => "watch",
    };
    let message = &error.message;
    let failed = Reason::new(format!("cannot {verb} {plural} in {place} at {server}: {message}"));
    match error.kind {
        ErrorKind::Unauthenticated => Reason::new(format!("{server} does not accept the token: {message}")).with_help(
            "write a valid token of this cluster to the token file; the file is read again for each request",
        ),
        ErrorKind::Forbidden => format!("may not {verb} {plural} in {place} at {server}: {message}").into(),
        ErrorKind::NotFound => format!("{server} has no {plural}: {message}").into(),
        ErrorKind::Unreachable => {
            failed.with_help("check that the control plane is up and that kubernetes_master is its address")
        }
        ErrorKind::Expired | ErrorKind::InvalidEvent | ErrorKind::Failed => failed,
    }
}

/// Returns how to grant a missing permission.
pub(crate) fn missing_permission_help(
    resource: ObjectKind,
    namespace: Option<&str>,
    error: &ApiError,
) -> String {
    // If the message names no user, leave placeholders for the operator to fill in.
    let user = user_of(&error.message).unwrap_or("system:serviceaccount:NAMESPACE:NAME");
    if user == "system:anonymous" {
        return "mount the token of the service account (automountServiceAccountToken: true)".to_owned();
    }
    format!("Apply:\n{}", role_manifest(resource, namespace, user))
}

/// Returns why objects are polled and not watched.
pub(crate) fn polling(error: &ApiError, resource: ObjectKind, namespace: Option<&str>) -> Reason {
    let plural = resource.plural;
    let message = &error.message;
    match error.kind {
        ErrorKind::Forbidden => {
            Reason::new(format!("cluster-host may list {plural} but not watch them: {message}"))
                .with_help(missing_permission_help(resource, namespace, error))
        }
        _ => Reason::new(format!("{plural} can be listed but not watched: {message}")).with_help(
            "exclude the API server from proxies and service meshes that interrupt long responses",
        ),
    }
}
