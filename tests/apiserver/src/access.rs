//! Tokens and denied requests.

use std::collections::BTreeSet;

use serde_json::json;

use crate::{
    kind::{Kind, Verb},
    replay::Recording,
    request::SeenRequest,
    response::{Response, complete, response, status},
};

/// User of all accepted tokens, as in the recordings.
const USER: &str = "system:serviceaccount:demo:clusterer";

/// Reasons to refuse a request. By default, there are none.
#[derive(Debug, Default)]
pub(crate) struct Access {
    /// Accepted tokens. `None` means that no token is needed.
    pub(crate) tokens: Option<Vec<String>>,
    pub(crate) denied: BTreeSet<(Kind, Verb)>,
    /// `None` stands for requests for all namespaces.
    pub(crate) denied_namespaces: BTreeSet<Option<String>>,
    pub(crate) lacks_slices: bool,
}

impl Access {
    /// Returns the refusal of a request, if it is not allowed.
    pub(crate) fn refusal(&self, request: &SeenRequest) -> Option<Response> {
        if let (Some(tokens), Some(token)) = (&self.tokens, &request.token)
            && !tokens.contains(token)
        {
            return Some(Recording::open("status-401-bad-token.json").response());
        }
        let kind = request.kind?;
        if self.lacks_slices && kind == Kind::EndpointSlice {
            return Some(Recording::open("status-404-unknown-resource.json").response());
        }
        if self.tokens.is_some() && request.token.is_none() {
            return Some(forbidden("system:anonymous", kind, request));
        }
        let is_denied = self.denied.contains(&(kind, request.verb))
            || self.denied_namespaces.contains(&request.namespace);
        is_denied.then(|| forbidden(USER, kind, request))
    }
}

fn forbidden(user: &str, kind: Kind, request: &SeenRequest) -> Response {
    let (resource, group) = (kind.resource(), kind.group().unwrap_or_default());
    let (subject, details) = match kind.group() {
        Some(group) => (format!("{resource}.{group}"), json!({ "group": group, "kind": resource })),
        None => (resource.to_owned(), json!({ "kind": resource })),
    };
    let verb = if request.is_watch() { "watch" } else { "list" };
    let scope = match &request.namespace {
        Some(namespace) => format!("in the namespace {namespace:?}"),
        None => "at the cluster scope".to_owned(),
    };
    let message = format!(
        "{subject} is forbidden: User {user:?} cannot {verb} resource {resource:?} in API group {group:?} \
         {scope}"
    );
    let mut body = status(403, "Forbidden", &message);
    body["details"] = details;
    response(403, complete(body.to_string()))
}
