//! Serves the web page at `/`, which shows the members, the topologies and the events.
//!
//! The page consists of three static files. Its script reads all data from `/v1`, with the same access rules
//! as any other client.
//!
//! | path | content |
//! |---|---|
//! | `/` | HTML document |
//! | `/page.css` | styles |
//! | `/page.js` | script |
//!
//! ```text
//!   fetch /v1/events ─► SSE ─► apply ─► members (a Map) ─► dirty parts ─► one frame ─► map, table, events
//!                        ▲                                      ▲
//!          Last-Event-ID └── after a lost connection            └── /v1/topologies, after a change of a topology
//! ```
//!
//! After the first resync, one more request reads the earlier events. They appear only in the event list.
//!
//! Each frame updates only the elements that have changed, and each list is capped, so the page stays fast with
//! thousands of members. The script reads the events with `fetch`, because an `EventSource` cannot send a token.
//!
//! **Invariant:** data from a node appears in the document only as text. The content security policy enforces
//! this: the browser runs only this script, creates no elements from strings, and sends no requests to other
//! servers.

use axum::{
    Router,
    http::{
        HeaderMap, HeaderName, HeaderValue, StatusCode,
        header::{
            CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH, REFERRER_POLICY,
            X_CONTENT_TYPE_OPTIONS,
        },
    },
    response::{IntoResponse, Response},
    routing::get,
};
use sha2::{Digest as _, Sha256};

/// The page's content security policy. The script only sets individual style properties, which a policy always allows.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

/// The headers sent with every file. `no-cache` makes the browser revalidate the file on each visit.
const HEADERS: [(HeaderName, HeaderValue); 5] = [
    (CACHE_CONTROL, HeaderValue::from_static("no-cache")),
    (CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY)),
    (REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (HeaderName::from_static("cross-origin-resource-policy"), HeaderValue::from_static("same-origin")),
];

/// One of the page's files.
#[derive(Debug, Clone, Copy)]
struct File {
    content_type: &'static str,
    content: &'static [u8],
}

const DOCUMENT: File =
    File { content_type: "text/html; charset=utf-8", content: include_bytes!("page/index.html") };
const STYLE: File =
    File { content_type: "text/css; charset=utf-8", content: include_bytes!("page/page.css") };
const SCRIPT: File =
    File { content_type: "text/javascript; charset=utf-8", content: include_bytes!("page/page.js") };

/// Returns the page's routes. They need no token, because the files contain no data.
pub(super) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/", get(async |headers: HeaderMap| DOCUMENT.respond(&headers)))
        .route("/page.css", get(async |headers: HeaderMap| STYLE.respond(&headers)))
        .route("/page.js", get(async |headers: HeaderMap| SCRIPT.respond(&headers)))
}

impl File {
    /// Returns the file, or status 304 if the browser already has it.
    fn respond(self, headers: &HeaderMap) -> Response {
        let etag = self.etag();
        let known = headers.get_all(IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
        let mut known = known.flat_map(|list| list.split(',')).map(str::trim);
        let is_known = known.any(|tag| tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == etag);
        let tag = HeaderValue::try_from(etag).ok().map(|etag| [(ETAG, etag)]);
        if is_known {
            return (StatusCode::NOT_MODIFIED, tag, HEADERS).into_response();
        }
        let content_type = [(CONTENT_TYPE, HeaderValue::from_static(self.content_type))];
        (tag, HEADERS, content_type, self.content).into_response()
    }

    /// Returns a hash of the content. The page is opened too rarely for caching it to be worthwhile.
    fn etag(self) -> String {
        let hash = Sha256::digest(self.content);
        let hex: Vec<String> = hash.iter().take(16).map(|byte| format!("{byte:02x}")).collect();
        format!("\"{}\"", hex.concat())
    }
}

#[cfg(test)]
mod tests;
