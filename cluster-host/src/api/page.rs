//! Serves the web page at `/`, which shows the members, the topologies and the events.
//!
//! The page consists of static files. Its script reads all data from `/v1`, with the same access rules
//! as any other client.
//!
//! | path | content |
//! |---|---|
//! | `/` | HTML document |
//! | `/page.css` | styles |
//! | `/page.js` | script, which starts the modules |
//! | `/modules/NAME.js` | one module for each panel or job |
//!
//! ```text
//!   /v1/events ─► changes ─► members (a Map) ─► dirty parts ─► one frame ─► map, table, events
//!                                                   ▲
//!   /v1/topologies, /v1/status and others ──────────┘  after a change, and every 5 s
//! ```
//!
//! An open connection doesn't show that the data is current. So every second, the page asks for the daemon's cursor,
//! and it's only live while it has reached a recent one. `connection.js` has that loop.
//!
//! After a resync, one more request reads the earlier events. They appear only in the event list.
//!
//! Each frame updates only the elements that have changed, and each list is capped, so the page stays fast with
//! thousands of members. The script reads the events with `fetch`, because an `EventSource` cannot send a token.
//!
//! **Invariant:** data from a node appears in the document only as text. The content security policy enforces
//! this: the browser runs only these scripts, creates no elements from strings, and sends no requests to other
//! servers.
//!
//! The page has no build step, so Cargo is all that the daemon needs. `make lint-all` checks the types in its script's
//! comments against `openapi.json`.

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
    path: &'static str,
    content_type: &'static str,
    content: &'static [u8],
}

/// Embeds the script at this path below `page/`.
macro_rules! script {
    ($path:literal) => {
        File {
            path: concat!("/", $path),
            content_type: "text/javascript; charset=utf-8",
            content: include_bytes!(concat!("page/", $path)),
        }
    };
}

const DOCUMENT: File =
    File { path: "/", content_type: "text/html; charset=utf-8", content: include_bytes!("page/index.html") };
const STYLE: File = File {
    path: "/page.css",
    content_type: "text/css; charset=utf-8",
    content: include_bytes!("page/page.css"),
};

const FILES: &[File] = &[
    DOCUMENT,
    STYLE,
    script!("page.js"),
    script!("modules/api.js"),
    script!("modules/banner.js"),
    script!("modules/changes.js"),
    script!("modules/cluster.js"),
    script!("modules/connection.js"),
    script!("modules/controls.js"),
    script!("modules/dom.js"),
    script!("modules/drawer.js"),
    script!("modules/events.js"),
    script!("modules/explanation.js"),
    script!("modules/filter.js"),
    script!("modules/frame.js"),
    script!("modules/freshness.js"),
    script!("modules/health.js"),
    script!("modules/map.js"),
    script!("modules/missing.js"),
    script!("modules/plugins.js"),
    script!("modules/query.js"),
    script!("modules/refresh.js"),
    script!("modules/refresher.js"),
    script!("modules/services.js"),
    script!("modules/sse.js"),
    script!("modules/summary.js"),
    script!("modules/table.js"),
    script!("modules/text.js"),
    script!("modules/time.js"),
    script!("modules/token.js"),
    script!("modules/topologies.js"),
    script!("modules/warnings.js"),
];

/// Returns the page's routes. They need no token, because the files contain no data.
pub(super) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    FILES.iter().fold(Router::new(), |router, file| {
        router.route(file.path, get(async |headers: HeaderMap| file.respond(&headers)))
    })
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
