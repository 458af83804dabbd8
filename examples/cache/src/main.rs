//! A sharded read-through cache. Ask any instance for `/keys/KEY`, and it gets the value from the key's owner.
//!
//! Run it as `cache-example IP:PORT [SEED]...`, with `CLUSTER_SECRET` set. docs/guides/embedding.md walks through it.

use std::{env, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use axum::{
    Router,
    body::Body,
    extract::{Path, State},
    http::{StatusCode, Uri},
    response::{IntoResponse as _, Response},
    routing::get,
};
use hashring::HashRing;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use libcluster::{Cluster, Secret, Watch};
use quick_cache::sync::Cache;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    sync::RwLock,
    time::{sleep, timeout},
};
use tracing::{info, warn};

const USAGE: &str = "usage: cache-example IP:PORT [SEED]...";
const ENTRIES_MAX: usize = 10_000;
/// More points on the ring spread the keys more evenly.
const POINTS_PER_INSTANCE: u32 = 100;
const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);
/// Long enough for every peer to hear of a drain, even if a packet is lost.
const DRAIN_TIME: Duration = Duration::from_secs(1);

struct Shard {
    address: String,
    entries: Cache<String, String>,
    ring: RwLock<HashRing<Point>>,
    client: Client<HttpConnector, Body>,
}

/// One of an instance's places on the ring.
#[derive(Hash)]
struct Point {
    address: String,
    number: u32,
}

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().init();
    let address: SocketAddr = env::args().nth(1).context(USAGE)?.parse().context(USAGE)?;

    let cluster = Cluster::builder("production", Secret::env("CLUSTER_SECRET"))
        .service("cache", address.port())
        .address(address.ip())
        .seeds(env::args().skip(2))
        .ready(false)
        .start()?;
    let cluster = Arc::new(cluster);

    let shard = Arc::new(Shard::new(address));
    tokio::spawn(follow(cluster.watch("cache"), Arc::clone(&shard)));

    // Nothing listens yet, but that's fine: an instance that isn't ready is on nobody's ring.
    shard.warm_up().await;

    let routes = Router::new()
        .route("/keys/{key}", get(from_owner))
        .route("/local/keys/{key}", get(from_here))
        .with_state(shard);
    let server = axum::serve(TcpListener::bind(address).await?, routes)
        .with_graceful_shutdown(drain_on_signal(Arc::clone(&cluster))?);
    cluster.set_ready(true);

    // This returns after the drain, once the requests in flight have finished.
    server.await?;
    cluster.leave().await;
    Ok(())
}

/// Rebuilds the ring whenever an instance comes or goes. Only that instance's keys change their owner.
async fn follow(mut caches: Watch, shard: Arc<Shard>) {
    while let Some(list) = caches.next().await {
        let mut points = Vec::new();
        for endpoint in &list.endpoints {
            for number in 0..POINTS_PER_INSTANCE {
                points.push(Point { address: endpoint.address.to_string(), number });
            }
        }

        let mut ring = HashRing::new();
        ring.batch_add(points);
        *shard.ring.write().await = ring;
        info!(instances = list.endpoints.len(), "rebuilt the ring");
    }
}

/// Returns a future that waits for SIGTERM or Ctrl-C, and then takes this instance off its peers' rings.
fn drain_on_signal(cluster: Arc<Cluster>) -> Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        match cluster.set_draining(true).await {
            Ok(()) => sleep(DRAIN_TIME).await,
            Err(error) => warn!(%error, "cannot drain"),
        }
    })
}

/// Answers a client.
async fn from_owner(State(shard): State<Arc<Shard>>, Path(key): Path<String>, uri: Uri) -> Response {
    let owner = shard.ring.read().await.get(&key).map(|point| point.address.clone());
    match owner {
        // In production, you'd fall back to the database. We show the error, so you can see that deploys cause none.
        Some(owner) if owner != shard.address => match shard.forward(&owner, uri.path()).await {
            Ok(response) => response,
            Err(error) => (StatusCode::BAD_GATEWAY, format!("{owner}: {error:#}\n")).into_response(),
        },
        _ => from_here(State(shard), Path(key)).await.into_response(),
    }
}

/// Answers a peer. This never forwards, so two rings that briefly disagree can't send a request in circles.
async fn from_here(State(shard): State<Arc<Shard>>, Path(key): Path<String>) -> String {
    format!("{} from {}\n", shard.value(key).await, shard.address)
}

impl Shard {
    fn new(address: SocketAddr) -> Self {
        Self {
            address: address.to_string(),
            entries: Cache::new(ENTRIES_MAX),
            ring: RwLock::new(HashRing::new()),
            client: Client::builder(TokioExecutor::new()).retry_canceled_requests(false).build_http(),
        }
    }

    async fn warm_up(&self) {
        for rank in 0..100 {
            self.value(format!("popular-{rank}")).await;
        }
    }

    async fn value(&self, key: String) -> String {
        if let Some(value) = self.entries.get(&key) {
            return value;
        }
        let value = slow_query(&key).await;
        self.entries.insert(key, value.clone());
        value
    }

    async fn forward(&self, owner: &str, path: &str) -> Result<Response> {
        let uri = format!("http://{owner}/local{path}").parse()?;
        let response = timeout(FORWARD_TIMEOUT, self.client.get(uri)).await??;
        Ok(response.into_response())
    }
}

/// The work that is worth caching. Yours would ask a database.
async fn slow_query(key: &str) -> String {
    sleep(Duration::from_millis(10)).await;
    key.to_uppercase()
}
