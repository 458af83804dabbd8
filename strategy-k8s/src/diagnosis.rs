//! A check for `cluster-host doctor` that compares our clock with the API server's.
//!
//! Tokens and certificates are only valid for a limited time, so a wrong clock can make them look invalid.

use std::time::{Duration, SystemTime};

use cluster_sdk::Check;
use http::{HeaderMap, Request, header::DATE};
use kube::client::Body;
use tokio::sync::mpsc;

use crate::{client::ClientConfig, config::KubernetesConfig, environment::PodEnvironment};

/// A path that every API server has. It needs no permission, since an error response has a `Date` too.
const VERSION_PATH: &str = "/version";
/// Accepted difference. The date has a resolution of one second, and the response needs some time.
const DIFFERENCE_MAX: Duration = Duration::from_secs(10);
/// From this size on, differences are shown in minutes.
const MINUTES_FROM_SECS: u64 = 120;

/// Compares the clocks. If the API server cannot be reached, the strategy itself reports why.
pub(crate) async fn compare_clocks(config: &KubernetesConfig) -> Option<Check> {
    let access = ClientConfig::resolve(config, &PodEnvironment::read()).await.ok()?;
    let (sender, _outcomes) = mpsc::unbounded_channel();
    let client = access.build(sender).ok()?;
    let request = Request::get(VERSION_PATH).body(Body::empty()).ok()?;
    let response = client.send(request).await.ok()?;
    of_clock(&access.server(), response.headers(), wall())
}

#[expect(clippy::disallowed_methods, reason = "this is where a diagnosis reads the clock")]
fn wall() -> SystemTime {
    SystemTime::now()
}

fn of_clock(server: &str, headers: &HeaderMap, now: SystemTime) -> Option<Check> {
    let date = httpdate::parse_http_date(headers.get(DATE)?.to_str().ok()?).ok()?;
    let (difference, is_ahead) = match date.duration_since(now) {
        Ok(ahead) => (ahead, true),
        Err(behind) => (behind.duration(), false),
    };
    if difference <= DIFFERENCE_MAX {
        return Some(Check::pass("clocks", format!("the clocks of {server} and of this machine agree")));
    }

    let seconds = difference.as_secs();
    let difference = if seconds < MINUTES_FROM_SECS {
        format!("{seconds} s")
    } else {
        format!("{} min", (seconds + 30) / 60)
    };
    let message = format!(
        "the clock of {server} is {difference} {} the clock of this machine",
        if is_ahead { "ahead of" } else { "behind" }
    );
    let help = "synchronize both clocks with NTP: run 'timedatectl set-ntp true' or 'chronyc makestep'; tokens and \
               certificates are valid only for a limited time";
    Some(Check::warn("clocks", message, help))
}

#[cfg(test)]
mod tests {
    use cluster_sdk::CheckResult;
    use http::HeaderValue;

    use super::*;

    /// A response without a valid date gives no result.
    #[test]
    fn warns_if_the_clocks_differ() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_hours(500_000);
        let check = |date: SystemTime| {
            let date = HeaderValue::from_str(&httpdate::fmt_http_date(date)).unwrap();
            let check = of_clock("https://k", &HeaderMap::from_iter([(DATE, date)]), now).unwrap();
            (check.result, check.message)
        };
        let seconds = Duration::from_secs;
        for near in [now, now + seconds(10), now - seconds(10)] {
            assert_eq!(
                check(near),
                (CheckResult::Pass, "the clocks of https://k and of this machine agree".to_owned())
            );
        }
        for (date, expected) in [
            (now + seconds(11), "11 s ahead of the clock of this machine"),
            (now - seconds(119), "119 s behind the clock of this machine"),
            (now - seconds(3_599), "60 min behind the clock of this machine"),
        ] {
            assert_eq!(check(date), (CheckResult::Warn, format!("the clock of https://k is {expected}")));
        }
        for date in [None, Some("yesterday")] {
            let headers = date.map(|date| (DATE, HeaderValue::from_static(date)));
            assert!(of_clock("https://k", &headers.into_iter().collect(), now).is_none());
        }
    }
}
