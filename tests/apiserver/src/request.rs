//! Requests that the server has received.

use std::time::Instant;

use http::{Request, header::AUTHORIZATION};
use serde_json::Value;

use crate::kind::{Kind, Verb};

/// A request that the server received.
#[derive(Debug, Clone)]
pub struct SeenRequest {
    /// Path without the query.
    pub path: String,
    /// Kind of the requested objects. Other paths have none.
    pub kind: Option<Kind>,
    /// Namespace in the path. `None` means all namespaces.
    pub namespace: Option<String>,
    /// Verb of the request.
    pub verb: Verb,
    /// Real time of the arrival.
    pub received_at: Instant,
    pub(crate) token: Option<String>,
    query: Vec<(String, String)>,
}

impl SeenRequest {
    pub(crate) fn new<B>(request: &Request<B>) -> Self {
        let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
        let query: Vec<_> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let is_watch = query.iter().any(|(key, value)| key == "watch" && value == "true");
        let namespace = path.split_once("/namespaces/").and_then(|(_, rest)| rest.split('/').next());
        let is_path_of = |kind: &Kind| {
            let root = if kind.group().is_some() { "apis" } else { "api" };
            let scope = namespace.map(|name| format!("namespaces/{name}/")).unwrap_or_default();
            path == format!("/{root}/{}/{scope}{}", kind.api_version(), kind.resource())
        };
        let authorization = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        Self {
            path: path.to_owned(),
            kind: Kind::ALL.into_iter().find(is_path_of),
            namespace: namespace.map(str::to_owned),
            verb: if is_watch { Verb::Watch } else { Verb::List },
            received_at: test_support::now(),
            token: authorization.and_then(|value| value.strip_prefix("Bearer ")).map(str::to_owned),
            query,
        }
    }

    /// Returns the decoded value of a key in the query, or an empty string.
    #[must_use]
    pub fn query_value(&self, key: &str) -> &str {
        self.query.iter().find(|(known, _)| known == key).map_or("", |(_, value)| value)
    }

    /// Whether this is a watch request.
    #[must_use]
    pub fn is_watch(&self) -> bool {
        self.verb == Verb::Watch
    }

    /// Whether this is a list request.
    #[must_use]
    pub fn is_list(&self) -> bool {
        self.kind.is_some() && self.verb == Verb::List
    }

    /// Whether the request has this bearer token.
    #[must_use]
    pub fn has_token(&self, token: &str) -> bool {
        self.token.as_deref() == Some(token)
    }

    /// Whether an object has the requested kind and namespace, and matches both selectors.
    pub(crate) fn selects(&self, object: &Value) -> bool {
        let metadata = &object["metadata"];
        let field = |path: &str| object.pointer(&format!("/{}", path.replace('.', "/")));
        self.kind.is_some_and(|kind| object["kind"] == kind.name())
            && self.namespace.as_ref().is_none_or(|namespace| metadata["namespace"] == **namespace)
            && self.requirements("labelSelector").all(|(key, value)| metadata["labels"][key] == value)
            && self.requirements("fieldSelector").all(|(path, value)| field(path) == Some(&value.into()))
    }

    fn requirements(&self, selector: &str) -> impl Iterator<Item = (&str, &str)> {
        self.query_value(selector).split_terminator(',').map(|text| {
            let equality =
                if !text.contains("!=") && !text.contains("==") { text.split_once('=') } else { None };
            equality.unwrap_or_else(|| panic!("the selector {text:?} needs a real server"))
        })
    }
}
