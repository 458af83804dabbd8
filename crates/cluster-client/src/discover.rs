//! Feeds endpoints to `tower`'s load balancers.

use std::{collections::BTreeSet, pin::pin};

use cluster_core::{Endpoint, Endpoints};
use futures_util::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use tokio::sync::watch;
use tower::discover::Change;

/// Turns a [`Follower`](crate::Follower) into a [`Discover`](tower::discover::Discover) whose keys are addresses.
/// `connect` creates the service for a new address, or returns `None` if the address is not usable.
///
/// After an error, the last endpoints stay in place. Only an error that ends the follower is passed on.
///
/// # Panics
/// Panics if called outside a tokio runtime. The follower is read by a spawned task, because a balancer only polls
/// while it has requests.
pub fn discover<S: Send + 'static, E: Send + 'static>(
    follower: impl Stream<Item = Result<Endpoints, E>> + Send + 'static,
    mut connect: impl FnMut(&Endpoint) -> Option<S> + Send + 'static,
) -> BoxStream<'static, Result<Change<String, S>, E>> {
    let (sender, receiver) = watch::channel(Vec::new());
    let last_error = tokio::spawn(async move {
        let (mut follower, mut last_error) = (pin!(follower.take_until(sender.closed())), None);
        while let Some(result) = follower.next().await {
            last_error = result.map(|list| sender.send_replace(list.endpoints)).err();
        }
        last_error
    });
    let lists = stream::unfold(receiver, |mut receiver| async {
        receiver.changed().await.ok()?;
        let list = receiver.borrow_and_update().clone();
        Some((list, receiver))
    });
    let mut addresses = BTreeSet::new();
    let changes = lists.flat_map(move |list| {
        let (mut removed, mut changes) = (std::mem::take(&mut addresses), Vec::new());
        for endpoint in list {
            if addresses.insert(endpoint.address.clone()) && !removed.remove(&endpoint.address) {
                changes.extend(connect(&endpoint).map(|service| Change::Insert(endpoint.address, service)));
            }
        }
        changes.extend(removed.into_iter().map(Change::Remove));
        stream::iter(changes).map(Ok)
    });
    let end = stream::once(last_error).flat_map(|joined| stream::iter(joined.ok().flatten()).map(Err));
    changes.chain(end).fuse().boxed()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn inserts_before_it_removes_and_keeps_the_services_after_an_error() {
        let list = |addresses: &[&str]| {
            let endpoint = |address| json!({ "node": "a@h", "address": address, "attributes": {} });
            let list = json!({ "stale": false, "isolated": false, "endpoints": Vec::from_iter(addresses.iter().map(endpoint)) });
            serde_json::from_str(&list.to_string()).unwrap()
        };
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let mut changes = discover(stream::poll_fn(move |cx| receiver.poll_recv(cx)), |_| Some(()));
        sender.send(Ok(list(&["a:1", "a:1", "b:1"]))).unwrap();
        let first: Vec<_> = changes.by_ref().take(2).collect().await;
        assert_eq!(format!("{first:?}"), r#"[Ok(Insert("a:1", ())), Ok(Insert("b:1", ()))]"#);
        for item in [Err("unknown"), Ok(list(&["b:1", "c:1"])), Err("forbidden")] {
            sender.send(item).unwrap();
        }
        drop(sender);
        let rest: Vec<_> = changes.collect().await;
        assert_eq!(format!("{rest:?}"), r#"[Ok(Insert("c:1", ())), Ok(Remove("a:1")), Err("forbidden")]"#);
    }
}
