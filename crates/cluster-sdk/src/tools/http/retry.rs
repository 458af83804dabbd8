//! Retry delays.

use std::time::Duration;

use reqwest::header::{self, HeaderMap};

use crate::Backoff;

/// The backoff between attempts at one request.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(200), cap: Duration::from_secs(5) };
/// The longest that a request waits before retrying. If the server asks for more, the request fails, and so do later
/// ones until that time has passed.
const DELAY_MAX: Duration = Duration::from_secs(5);
/// The longest `Retry-After` that we honor.
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// Returns the delay before the next attempt, or `None` to give up. `random` is between 0 and 1.
pub(super) fn delay(
    failures: u32,
    retries: u32,
    retry_after: Option<Duration>,
    random: f64,
) -> Option<Duration> {
    let delay = BACKOFF.wait(failures, random).max(retry_after.unwrap_or_default());
    (failures <= retries && delay <= DELAY_MAX).then_some(delay)
}

/// Returns a response's `Retry-After` delay. Dates are taken relative to the response's own `Date`, so
/// clock skew doesn't matter.
pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).map(str::trim);
    let requested = text(header::RETRY_AFTER)?;
    let delay = match requested.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_not_a_number) => {
            let date = |text| httpdate::parse_http_date(text).ok();
            date(requested)?.duration_since(date(text(header::DATE)?)?).unwrap_or_default()
        }
    };
    Some(delay.min(PAUSE_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delays_grow_and_respect_retry_after() {
        let millis = |failures, requested| delay(failures, 2, requested, 1.0).map(|delay| delay.as_millis());
        assert_eq!([1, 2, 3].map(|failures| millis(failures, None)), [Some(200), Some(400), None]);
        assert_eq!(millis(1, Some(3 * SECOND)), Some(3_000));
        assert_eq!(millis(1, Some(6 * SECOND)), None);
        assert_eq!(delay(1, 0, None, 0.0), None);
    }

    #[test]
    fn retry_after_is_a_number_or_a_date() {
        let headers = |after: &str, date: Option<&str>| {
            let mut headers = HeaderMap::new();
            headers.insert(header::RETRY_AFTER, after.parse().unwrap());
            if let Some(date) = date {
                headers.insert(header::DATE, date.parse().unwrap());
            }
            retry_after(&headers)
        };
        let (now, later) = ("Sun, 06 Nov 1994 08:49:37 GMT", "Sun, 06 Nov 1994 08:50:37 GMT");
        assert_eq!(headers("120", None), Some(120 * SECOND));
        assert_eq!(headers("999999999", None), Some(PAUSE_MAX));
        assert_eq!(headers(later, Some(now)), Some(60 * SECOND));
        assert_eq!(headers(now, Some(later)), Some(Duration::ZERO));
        assert_eq!(headers(later, None), None);
        assert_eq!(headers("soon", Some(now)), None);
        assert_eq!(headers("-1", None), None);
        assert_eq!(retry_after(&HeaderMap::new()), None);
    }
}
