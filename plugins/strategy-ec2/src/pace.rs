//! The default interval of `ecs`, which grows with the number of tasks.
//!
//! Every task's daemon lists and describes every task, so the load on the API is quadratic.
//! Setting `seeds = true` doesn't reduce that load, because the strategy still polls.

use std::time::Duration;

use cluster_sdk::Reason;

use crate::lookup::{DEFAULT_INTERVAL, Listing};

/// Half of the 20 requests a second that `ListTasks` and `DescribeTasks` share in each account and region, which leaves
/// the rest to other clients. See <https://docs.aws.amazon.com/AmazonECS/latest/APIReference/request-throttling.html>.
const REQUESTS_PER_SECOND_MAX: u32 = 10;
/// Any longer, and a new task would wait too long for the others to find it.
const INTERVAL_MAX: Duration = Duration::from_secs(120);

/// The load that all daemons together put on ECS, assuming that each task runs one.
#[derive(Default, Clone, Copy)]
pub(crate) struct Pace {
    tasks: usize,
    /// The requests of one lookup in its busiest region, since each region has its own quota.
    requests: usize,
}

/// What the regions of one lookup have cost so far.
#[derive(Default, Clone, Copy)]
pub(crate) struct Load {
    pace: Pace,
    is_incomplete: bool,
}

impl Load {
    /// Adds a region.
    pub(crate) fn with(self, listing: &Listing) -> Self {
        let tasks = self.pace.tasks + listing.items.len();
        let requests = self.pace.requests.max(listing.requests);
        Self { pace: Pace { tasks, requests }, is_incomplete: self.is_incomplete || listing.error.is_some() }
    }
}

impl Pace {
    /// Returns the pace after a lookup.
    pub(crate) fn after(self, Load { pace, is_incomplete }: Load) -> Self {
        // An incomplete lookup undercounts, and speeding up is the wrong answer if it was throttled.
        if is_incomplete {
            return Self { tasks: self.tasks.max(pace.tasks), requests: self.requests.max(pace.requests) };
        }
        pace
    }

    /// Scales a delay that the SDK derived from [`DEFAULT_INTERVAL`], which preserves its jitter and backoff.
    pub(crate) fn stretch(&self, delay: Duration) -> Duration {
        let interval = self.interval_needed().clamp(DEFAULT_INTERVAL, INTERVAL_MAX);
        delay.mul_f64(interval.div_duration_f64(DEFAULT_INTERVAL))
    }

    /// Returns a note for the topology if even the longest interval is too short.
    pub(crate) fn note(&self) -> Option<Reason> {
        if self.interval_needed() <= INTERVAL_MAX {
            return None;
        }
        let message =
            "even polling every two minutes, the tasks use more than half of the account's ECS request quota";
        Some(Reason::new(message).with_help(
            "switch to seeds: set a top-level `cluster`, and replace the topology's `strategy` and `config` with \
             `seeds = [\"NAME\"]`, the service's DNS name; see \"Large ECS services\" in docs/strategies/aws.md",
        ))
    }

    fn interval_needed(&self) -> Duration {
        Duration::from_secs(self.tasks.saturating_mul(self.requests) as u64) / REQUESTS_PER_SECOND_MAX
    }
}

#[cfg(test)]
mod tests {
    use cluster_sdk::anyhow::anyhow;

    use super::*;
    use crate::lookup::{Attributes, Condition, Item};

    fn listing(tasks: usize, requests: usize) -> Listing {
        let items = (0..tasks).map(|_| Item { attributes: Attributes::new(), condition: Condition::Ready });
        Listing { items: items.collect(), requests, error: None }
    }

    fn update(pace: &mut Pace, listings: &[Listing]) {
        *pace = pace.after(listings.iter().fold(Load::default(), Load::with));
    }

    fn interval_seconds(pace: &Pace) -> f64 {
        pace.stretch(Duration::from_secs(30)).as_secs_f64().round()
    }

    /// A lookup takes two requests for each 100 running tasks, and two for those that have stopped recently.
    #[test]
    fn all_tasks_together_send_ten_requests_a_second_until_the_interval_is_two_minutes() {
        for (tasks, requests, seconds, has_note) in [
            (0, 2, 30.0, false),
            (75, 4, 30.0, false),
            (100, 4, 40.0, false),
            (120, 6, 72.0, false),
            (200, 6, 120.0, false),
            (201, 8, 120.0, true),
        ] {
            let mut pace = Pace::default();
            update(&mut pace, &[listing(tasks, requests)]);
            assert_eq!(
                (interval_seconds(&pace), pace.note().is_some()),
                (seconds, has_note),
                "{tasks} tasks"
            );
        }
    }

    #[test]
    fn the_tasks_of_all_regions_share_the_busiest_regions_quota() {
        let mut pace = Pace::default();
        update(&mut pace, &[listing(120, 6), listing(30, 4)]);
        assert_eq!(interval_seconds(&pace), 90.0);
    }

    #[test]
    fn only_a_complete_lookup_shortens_the_interval() {
        let mut pace = Pace::default();
        update(&mut pace, &[listing(200, 6)]);
        update(&mut pace, &[Listing { error: Some(anyhow!("Rate exceeded")), ..listing(100, 2) }]);
        assert_eq!(interval_seconds(&pace), 120.0);
        update(&mut pace, &[listing(100, 4)]);
        assert_eq!(interval_seconds(&pace), 40.0);
    }
}
