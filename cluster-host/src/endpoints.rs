//! A running daemon's endpoints, as the API presents them.

use std::time::Duration;

use cluster_client::{Endpoint, Endpoints, ServiceQuery};
use cluster_core::{EventLog, Instances, Selected, Start, Unknown};
use futures_util::{Stream, stream};
use tokio::time::timeout;

use crate::clock;

/// How long it can take to notice a change that has no event, such as an expired timeout.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the current endpoints.
pub(crate) fn current(log: &EventLog, query: &ServiceQuery) -> Result<Endpoints, Unknown> {
    let (_, snapshot) = log.snapshot();
    let instances = if query.peers {
        Instances::Peers(&query.service)
    } else {
        Instances::Service { name: &query.service, tag: query.tag.as_deref() }
    };
    let selected = Selected::new(&snapshot, instances, clock::now().instant)?;
    let endpoints = selected.endpoints.into_iter().filter_map(|(member, addresses)| {
        let address = addresses.into_iter().next()?;
        Some(Endpoint {
            node: member.name.clone(),
            address: address.to_owned(),
            attributes: member.attributes.clone(),
        })
    });
    Ok(Endpoints {
        stale: selected.is_stale,
        isolated: snapshot.is_isolated,
        incomplete: !selected.is_complete,
        endpoints: endpoints.collect(),
    })
}

/// Yields the current result and then every change, until the log closes. A slow reader skips results.
pub(crate) fn follow(log: EventLog, query: ServiceQuery) -> impl Stream<Item = Result<Endpoints, Unknown>> {
    stream::unfold((log, query, None), |(log, query, last)| async move {
        loop {
            let mut events = log.subscribe(Start::Now);
            let result = current(&log, &query);
            if last.as_ref() != Some(&result) {
                return Some((result.clone(), (log, query, Some(result))));
            }
            if let Ok(None) = timeout(REFRESH_INTERVAL, events.next()).await {
                return None;
            }
        }
    })
}
