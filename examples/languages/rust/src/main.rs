//! The service `prices`, on port 8081. examples/languages/README.md describes its routes.

use std::{env, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use axum::{
    Router,
    body::{Body, to_bytes},
    extract::{Path, State},
    http::StatusCode,
    routing::get,
};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use libcluster::{Cluster, Secret};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    time::{sleep, timeout},
};

const PORT: u16 = 8081;
const ANSWER_BYTES_MAX: usize = 1024;

type Answer = Result<String, (StatusCode, String)>;

#[tokio::main]
async fn main() -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let cluster = Cluster::builder(&env::var("CLUSTER")?, Secret::env("CLUSTER_SECRET"))
        .seeds(env::var("SEEDS")?.split_whitespace())
        .service("prices", PORT)
        .ready(false)
        .start()?;
    let cluster = Arc::new(cluster);

    let routes = Router::new()
        .route("/", get(async || "hello from Rust\n"))
        .route("/endpoints/{service}", get(list))
        .route("/call/{service}", get(call))
        .with_state(Arc::clone(&cluster));
    let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
    tokio::spawn(axum::serve(listener, routes).into_future());

    // Take no requests until this node knows where to send its own.
    let _first = timeout(Duration::from_secs(5), cluster.watch("shop").next()).await;
    cluster.set_ready(true);

    terminate.recv().await;
    cluster.set_draining(true).await?;
    sleep(Duration::from_secs(3)).await;
    cluster.leave().await;
    Ok(())
}

async fn list(State(cluster): State<Arc<Cluster>>, Path(service): Path<String>) -> Answer {
    let addresses = addresses(&cluster, &service).map_err(bad_gateway)?;
    Ok(addresses.join(" ") + "\n")
}

async fn call(State(cluster): State<Arc<Cluster>>, Path(service): Path<String>) -> Answer {
    greeting(&cluster, &service).await.map_err(bad_gateway)
}

async fn greeting(cluster: &Cluster, service: &str) -> Result<String> {
    let address = fastrand::choice(addresses(cluster, service)?).context("no instance is up")?;
    let client = Client::builder(TokioExecutor::new()).build_http::<Body>();
    let response = client.get(format!("http://{address}/").parse()?).await?;
    let body = to_bytes(Body::new(response.into_body()), ANSWER_BYTES_MAX).await?;
    Ok(format!("{address} says {}", String::from_utf8_lossy(&body)))
}

fn addresses(cluster: &Cluster, service: &str) -> Result<Vec<String>> {
    let list = cluster.endpoints(service)?;
    Ok(list.endpoints.into_iter().map(|endpoint| endpoint.address).collect())
}

fn bad_gateway(error: anyhow::Error) -> (StatusCode, String) {
    (StatusCode::BAD_GATEWAY, format!("{error:#}\n"))
}
