//! Percent-encoding for URLs.

use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters to escape in a URL's path and query.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@').remove(b':');

/// The characters that can't appear in a request line at all.
const FORBIDDEN: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');

/// Percent-encodes a string for use in a URL's path or query.
pub fn encode(text: &str) -> impl fmt::Display {
    utf8_percent_encode(text, ENCODED)
}

/// Returns the path at which the API serves a service's endpoints.
pub(crate) fn endpoints_path(query: &cluster_core::ServiceQuery, follow: bool) -> String {
    let parameters =
        query.parameters().into_iter().map(|(name, value)| format!("&{name}={}", encode(&value)));
    format!("/v1/endpoints/{}?follow={follow}{}", encode(&query.service), String::from_iter(parameters))
}

/// Prepares a path and its query for the request line. Existing escapes stay as they are.
pub(crate) fn request_target(path: &str) -> String {
    format!("/{}", utf8_percent_encode(path.trim_start_matches('/'), FORBIDDEN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_names_in_urls() {
        let encoded = |text| encode(text).to_string();
        assert_eq!(encoded("app@10.0.0.7"), "app@10.0.0.7");
        assert_eq!(encoded("0192a5c7d1e8f402:17"), "0192a5c7d1e8f402:17");
        assert_eq!(encoded("a/b?c#d%e ü&f+"), "a%2Fb%3Fc%23d%25e%20%C3%BC%26f%2B");
    }
}
