//! API errors as `application/problem+json` (RFC 9457).

use std::fmt::Display;

use axum::{
    http::{
        HeaderValue, Method, StatusCode, Uri,
        header::{CONTENT_TYPE, WWW_AUTHENTICATE},
    },
    response::{IntoResponse, Response},
};
use cluster_core::Unknown;

use crate::status::local_nodes::UnknownInstance;

/// The prefix of every problem's `type`, followed by the name of its [`ProblemKind`].
const TYPE_PREFIX: &str = "urn:problem-type:cluster-host:";

/// Why a request was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    pub(super) kind: ProblemKind,
    /// What went wrong.
    pub(super) detail: String,
    /// Suggested fix.
    pub(super) help: Option<&'static str>,
}

macro_rules! kinds {
    ($($kind:ident = $name:literal, $status:ident;)*) => {
        /// The kinds of problems. Programs rely on their names.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(super) enum ProblemKind { $($kind),* }

        impl ProblemKind {
            #[cfg(test)]
            pub(super) const ALL: &[Self] = &[$(Self::$kind),*];

            /// Returns the name used in JSON.
            pub(super) const fn as_str(self) -> &'static str {
                match self { $(Self::$kind => $name),* }
            }

            /// Returns the HTTP status to respond with.
            pub(super) const fn status(self) -> StatusCode {
                match self { $(Self::$kind => StatusCode::$status),* }
            }
        }
    };
}

kinds! {
    BadRequest = "bad-request", BAD_REQUEST;
    Unauthorized = "unauthorized", UNAUTHORIZED;
    Forbidden = "forbidden", FORBIDDEN;
    UnknownPath = "unknown-path", NOT_FOUND;
    UnknownNode = "unknown-node", NOT_FOUND;
    MethodNotAllowed = "method-not-allowed", METHOD_NOT_ALLOWED;
    ReadOnly = "read-only", METHOD_NOT_ALLOWED;
    StillReported = "still-reported", CONFLICT;
    LocalNode = "local-node", CONFLICT;
    RestartRequired = "restart-required", CONFLICT;
    NoConfiguration = "no-configuration", CONFLICT;
    InvalidConfiguration = "invalid-configuration", UNPROCESSABLE_ENTITY;
    InternalError = "internal-error", INTERNAL_SERVER_ERROR;
    NotReady = "not-ready", SERVICE_UNAVAILABLE;
    MembersUnknown = "members-unknown", SERVICE_UNAVAILABLE;
    Unavailable = "unavailable", SERVICE_UNAVAILABLE;
    Stopping = "stopping", SERVICE_UNAVAILABLE;
    TooManySubscribers = "too-many-subscribers", SERVICE_UNAVAILABLE;
    TooManyConnections = "too-many-connections", SERVICE_UNAVAILABLE;
}

impl Problem {
    pub(super) fn of(kind: ProblemKind, detail: impl Display) -> Self {
        Self { kind, detail: detail.to_string(), help: None }
    }

    pub(super) fn with_help(self, help: &'static str) -> Self {
        Self { help: Some(help), ..self }
    }

    /// Returns the JSON body for a request to `path`.
    pub(super) fn json(&self, path: Option<&str>) -> cluster_client::Problem {
        let status = self.kind.status();
        cluster_client::Problem::builder()
            .kind([TYPE_PREFIX, self.kind.as_str()].concat())
            .title(status.canonical_reason().unwrap_or("Error").to_owned())
            .status(status.as_u16())
            .detail(self.detail.clone())
            .help(self.help.map(str::to_owned))
            .instance(path.map(str::to_owned))
            .build()
    }

    /// Builds the response for a request to `path`.
    pub(super) fn respond(&self, path: Option<&str>) -> Response {
        let status = self.kind.status();
        let body = serde_json::to_vec(&self.json(path)).unwrap_or_default();
        let content_type = HeaderValue::from_static("application/problem+json");
        let mut response = (status, [(CONTENT_TYPE, content_type)], body).into_response();
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<UnknownInstance> for Problem {
    fn from(error: UnknownInstance) -> Self {
        Self::of(ProblemKind::UnknownNode, error)
    }
}

impl From<Unknown> for Problem {
    fn from(unknown: Unknown) -> Self {
        Self::of(ProblemKind::MembersUnknown, format!("the members are unknown: {unknown}"))
            .with_help("keep the last list; `cluster-host doctor` finds the cause")
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = self.respond(None);
        // The outermost middleware knows the path, and rebuilds the response with it.
        response.extensions_mut().insert(self);
        response
    }
}

pub(super) fn bad_request(detail: impl Display) -> Problem {
    Problem::of(ProblemKind::BadRequest, detail)
}

pub(super) async fn method_not_allowed(method: Method, uri: Uri) -> Problem {
    Problem::of(ProblemKind::MethodNotAllowed, format!("{} does not support {method}", uri.path()))
}
