//! The gRPC check, against tonic's health service.

use hyper::server::conn::http2;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    service::TowerToHyperService,
};
use tokio::{io::AsyncReadExt as _, net::TcpListener};
use tonic_health::ServingStatus;

use super::*;

async fn bind() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = format!("addresses = ['{}']", listener.local_addr().unwrap());
    (listener, addresses)
}

#[tokio::test]
async fn only_a_service_that_is_serving_passes() {
    let (reporter, service) = tonic_health::server::health_reporter();
    reporter.set_service_status("shop.Cart", ServingStatus::Serving).await;
    reporter.set_service_status("shop.Search", ServingStatus::NotServing).await;
    let (listener, addresses) = bind().await;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let server = http2::Builder::new(TokioExecutor::new());
            tokio::spawn(
                server.serve_connection(TokioIo::new(stream), TowerToHyperService::new(service.clone())),
            );
        }
    });
    let ask = async |service| outcome(&format!("{addresses}\ncheck.grpc = {service}")).await;

    assert_eq!(ask("true").await, "passes");
    assert_eq!(ask("'shop.Cart'").await, "passes");
    assert!(ask("'shop.Search'").await.contains("NOT_SERVING"));
    assert!(ask("'shop.Typo'").await.contains("name a service that the application reports on"));

    reporter.set_service_status("", ServingStatus::NotServing).await;
    assert!(ask("true").await.contains("NOT_SERVING"));
}

#[tokio::test]
async fn a_port_that_does_not_speak_grpc_is_named_as_the_cause() {
    let server = Server::http(|_| Reply::ok(""));
    let address = server.url("").replace("http://", "");
    let text = outcome(&format!("addresses = ['{address}']\ncheck.grpc = true")).await;
    assert!(text.contains("check that the port speaks gRPC without TLS"), "{text}");
}

#[tokio::test]
async fn the_connection_to_a_frozen_server_is_closed_after_the_timeout() {
    let (listener, addresses) = bind().await;
    let mut running =
        Running::start(&format!("{addresses}\ncheck = {{ grpc = true, timeout = '200ms' }}"), false);

    let (mut stream, _) = listener.accept().await.unwrap();
    assert!(running.next_result().await.unwrap_err().announced.contains("no answer within 200ms"));
    timeout(DEADLINE, stream.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
}
