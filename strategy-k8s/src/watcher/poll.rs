//! Polling: lists the objects at an interval, if the config requires it or watching is not possible.
//!
//! This is not a [`Discover`](cluster_sdk::Discover): each namespace changes between watching and polling on its
//! own, and both count the same failures.

use std::time::Duration;

use cluster_sdk::poll_delay;
use kube::{
    api::{ListParams, VersionMatch},
    runtime::watcher::ListSemantic,
};
use tokio::time::{Instant, sleep, timeout};
use tracing::instrument::WithSubscriber as _;

use super::{
    LIST_TIMEOUT, NamespaceWatcher, OBJECTS_MAX, PERMISSION_RETRY_INTERVAL, rbac_resource, silent, until,
};
use crate::{
    error::{ApiError, ErrorKind, Verb},
    object::Object,
    reason,
    reporter::ReportSink,
};

/// Time between two attempts to watch if a proxy interrupts watches.
const INTERRUPTED_RETRY_INTERVAL: Duration = Duration::from_secs(300);

impl<H: ReportSink> NamespaceWatcher<H> {
    /// Polls until the objects are refused, or until it is time to try a watch or the preferred kind of
    /// object again.
    pub(super) async fn poll<O: Object>(&mut self, no_watch: Option<ApiError>) -> Option<ApiError> {
        if let Some(error) = &no_watch {
            let why = reason::polling(error, rbac_resource::<O>(), self.namespace.as_deref());
            let interval = self.query.polling_interval;
            // During a fallback, the Role that its note suggests also permits watches.
            if self.fallback.is_none() {
                self.no_watch =
                    Some(why.map_message(|why| format!("polling every {interval:?}, because {why}")));
            }
            self.retry.give_up_watching();
        }
        let retry_after = match &no_watch {
            _ if self.fallback.is_some() => Some(PERMISSION_RETRY_INTERVAL),
            Some(error) if error.kind == ErrorKind::Forbidden => Some(PERMISSION_RETRY_INTERVAL),
            Some(_) => Some(INTERRUPTED_RETRY_INTERVAL),
            None => None,
        };
        let again_at = retry_after.map(|wait| Instant::now() + wait);
        loop {
            let late = |_elapsed| {
                Err(ApiError::failed(Verb::List, format!("no complete list within {LIST_TIMEOUT:?}")))
            };
            let outcome = timeout(LIST_TIMEOUT, self.list::<O>()).await.unwrap_or_else(late);
            while let Ok(answer) = self.outcomes.try_recv() {
                self.handle_outcome(answer);
            }
            match outcome {
                Ok(objects) if self.is_inconclusive(&objects) => {
                    return Some(ApiError::failed(Verb::List, "nothing matches"));
                }
                Ok(objects) if self.is_suddenly_empty(&objects) => self.wait_before_retry().await,
                Ok(objects) => {
                    let was_failing = self.retry.is_failing();
                    self.handle_list(objects);
                    // After a problem was fixed, the watch may work again too.
                    if no_watch.is_some() && was_failing {
                        return None;
                    }
                    tokio::select! {
                        () = sleep(poll_delay(self.query.polling_interval)) => {}
                        () = until(again_at) => return None,
                    }
                }
                Err(error) if self.should_recheck_refusal::<O>(&error) => self.wait_before_retry().await,
                Err(error) if matches!(error.kind, ErrorKind::Forbidden | ErrorKind::NotFound) => {
                    return Some(error);
                }
                Err(error) => self.fail::<O>(&error).await,
            }
        }
    }

    async fn list<O: Object>(&self) -> Result<Vec<O>, ApiError> {
        let api = self.api::<O>();
        let config = self.watcher_config::<O>();
        let mut params = ListParams {
            label_selector: config.label_selector,
            field_selector: config.field_selector,
            limit: config.page_size,
            ..ListParams::default()
        };
        if config.list_semantic == ListSemantic::Any {
            params = params.at("0").matching(VersionMatch::NotOlderThan);
        }
        let mut objects = Vec::new();
        loop {
            let failed = |err| ApiError::of_client(Verb::List, &err);
            let page = api.list(&params).with_subscriber(silent()).await.map_err(failed)?;
            objects.extend(page.items);
            if objects.len() > OBJECTS_MAX {
                return Err(ApiError::failed(Verb::List, format!("more than {OBJECTS_MAX} objects match")));
            }
            params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if params.continue_token.is_none() {
                return Ok(objects);
            }
        }
    }
}
