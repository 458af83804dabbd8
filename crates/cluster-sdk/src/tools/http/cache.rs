//! A cache for responses that have an `ETag`.

use bytes::Bytes;
use reqwest::header::{ETAG, HeaderMap, HeaderValue};

/// How many responses to cache.
const RESPONSES_MAX: usize = 256;

/// Responses by URL, with the most recently used last.
#[derive(Debug, Default)]
pub(super) struct Cache {
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    url: String,
    etag: HeaderValue,
    headers: HeaderMap,
    body: Bytes,
}

impl Cache {
    /// Returns the `ETag` of the cached response for a URL.
    pub(super) fn etag(&self, url: &str) -> Option<HeaderValue> {
        self.entries.iter().find(|entry| entry.url == url).map(|entry| entry.etag.clone())
    }

    /// Returns the cached headers and body for a URL, and marks them as recently used.
    pub(super) fn reuse(&mut self, url: &str) -> Option<(HeaderMap, Bytes)> {
        let index = self.entries.iter().position(|entry| entry.url == url)?;
        self.entries.get_mut(index..)?.rotate_left(1);
        self.entries.last().map(|entry| (entry.headers.clone(), entry.body.clone()))
    }

    /// Caches a response if it has an `ETag`, evicting the least recently used ones to make room.
    pub(super) fn insert(&mut self, url: &str, headers: &HeaderMap, body: &Bytes, bytes_max: u64) {
        self.entries.retain(|entry| entry.url != url);

        let Some(etag) = headers.get(ETAG).cloned() else { return };
        self.entries.push(Entry { url: url.to_owned(), etag, headers: headers.clone(), body: body.clone() });
        while self.bytes() > bytes_max || self.entries.len() > RESPONSES_MAX {
            self.entries.remove(0);
        }
    }

    /// Returns the total size of the cached bodies.
    fn bytes(&self) -> u64 {
        self.entries.iter().map(|entry| entry.body.len() as u64).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_responses_that_were_used_last() {
        let mut cache = Cache::default();
        let body = Bytes::from_static(b"12345");
        let mut headers = HeaderMap::new();
        headers.insert(ETAG, HeaderValue::from_static("\"a\""));
        for url in ["a", "b", "a", "c"] {
            cache.insert(url, &headers, &body, 10);
        }
        assert_eq!((cache.etag("b"), cache.etag("c")), (None, Some(headers[ETAG].clone())));
        assert_eq!(cache.reuse("a").unwrap().1, body);
        cache.insert("b", &headers, &body, 10);
        assert!(cache.reuse("c").is_none() && cache.reuse("a").is_some());
        for url in ["a", "b"] {
            cache.insert(url, &HeaderMap::new(), &body, 10);
        }
        assert!(cache.entries.is_empty() && cache.bytes() == 0, "{cache:?}");
        (0..300).for_each(|url| cache.insert(&url.to_string(), &headers, &Bytes::new(), 10));
        assert_eq!((cache.entries.len(), cache.entries[0].url.as_str()), (RESPONSES_MAX, "44"));
    }
}
