//! Balances gRPC calls over the endpoints of a service.
//!
//! ```text
//! cargo run -- serve 0.0.0.0:8080
//! cargo run -- call unix:/run/cluster-host/cluster-host.sock web
//! ```

use std::time::Duration;

use cluster_client::{Client, discover};
use tokio::time::{Instant, interval, timeout};
use tonic::{
    Status,
    transport::{Channel, Endpoint, Server},
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::{
    BoxError, ServiceExt as _, balance::p2c::Balance, buffer::Buffer, load::Constant, util::BoxCloneService,
};

/// Without a deadline, a call that is in flight to a dead machine hangs for minutes.
const DEADLINE: Duration = Duration::from_secs(1);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [command, address] if command == "serve" => {
            let (_reporter, health) = tonic_health::server::health_reporter();
            Ok(Server::builder().add_service(health).serve(address.parse()?).await?)
        }
        [command, api, service] if command == "call" => call(&Client::new(api.parse()?), service).await,
        _ => Err("the arguments are `serve IP:PORT`, or `call API SERVICE`".into()),
    }
}

/// Makes 50 calls in each second, and prints the duration and the result of each.
async fn call(daemon: &Client, service: &str) -> Result<(), BoxError> {
    let channels = discover(daemon.follow(service), |endpoint| connect(&endpoint.address));
    let balancer = Buffer::new(Balance::new(Constant::new(channels, 0)), 1_024);
    // With boxed errors, the compiler cannot prove that a call is `Send`.
    let client = HealthClient::new(BoxCloneService::new(balancer.map_err(Status::from_error)));
    let mut ticks = interval(Duration::from_millis(20));
    loop {
        ticks.tick().await;
        let (mut client, began) = (client.clone(), Instant::now());
        tokio::spawn(async move {
            let result = match timeout(DEADLINE, client.check(HealthCheckRequest::default())).await {
                Ok(Ok(_response)) => "ok".to_owned(),
                Ok(Err(status)) => format!("failed: {}", status.message()),
                Err(elapsed) => format!("failed: {elapsed}"),
            };
            println!("{:.3} {result}", began.elapsed().as_secs_f64());
        });
    }
}

fn connect(address: &str) -> Option<Channel> {
    let endpoint = Endpoint::try_from(format!("http://{address}"));
    let endpoint = endpoint.inspect_err(|error| eprintln!("cannot use {address}: {error}")).ok()?;
    Some(endpoint.connect_timeout(DEADLINE).connect_lazy())
}
