use std::{net::Ipv4Addr, time::Duration};

use test_support::{
    DEADLINE,
    epmd::{Epmd, REGISTERED_PORT},
    free_port,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

use super::*;

/// This test uses a real epmd.
#[tokio::test]
#[ignore = "needs erlang"]
async fn long_finds_registered_nodes() {
    let epmd = Epmd::start();
    assert_eq!(EpmdClient::local(epmd.port()).alive_names(DEADLINE).await.unwrap(), [""; 0]);
    let visible = epmd.register("app");
    let hidden = epmd.register_hidden("ünseen");
    for (alive, kind) in [("app", NodeKind::Visible), ("ünseen", NodeKind::Hidden)] {
        let found = EpmdClient::local(epmd.port()).lookup(alive, DEADLINE).await.unwrap();
        let address = Ipv4Addr::LOCALHOST.into();
        assert_eq!(found, NodeAddress { address, port: REGISTERED_PORT, kind });
    }
    let (mut names, _) = EpmdClient::local(epmd.port()).names_and_address(DEADLINE).await.unwrap();
    names.sort_by(|a, b| a.alive.cmp(&b.alive));
    assert_eq!(
        names.iter().map(|name| (&*name.alive, name.port)).collect::<Vec<_>>(),
        [("app", REGISTERED_PORT), ("ünseen", REGISTERED_PORT)]
    );
    drop(hidden);
    while EpmdClient::local(epmd.port()).lookup("ünseen", DEADLINE).await.is_ok() {
        tokio::task::yield_now().await;
    }
    drop(visible);
}

#[tokio::test]
#[ignore = "needs erlang"]
async fn long_errors_name_the_node_and_the_address() {
    let epmd = Epmd::start();
    let at = format!("127.0.0.1:{}", epmd.port());
    let _app = epmd.register("app");
    let absent = EpmdClient::local(epmd.port()).lookup("ap", DEADLINE).await.unwrap_err();
    assert_eq!(absent.to_string(), format!("ap is not registered at epmd on {at}"));
    let long = "a".repeat(2000);
    let too_long = EpmdClient::local(epmd.port()).lookup(&long, DEADLINE).await.unwrap_err();
    assert!(matches!(too_long, EpmdError::BadName { .. }), "{too_long}");

    let unused = EpmdClient::local(free_port());
    let down = unused.alive_names(DEADLINE).await.unwrap_err();
    assert_eq!(down.to_string(), format!("cannot connect to epmd on {}: connection refused", unused.at()));
    let v6 = EpmdClient { host: "::1".to_owned(), port: unused.port };
    let down = v6.alive_names(DEADLINE).await.unwrap_err();
    assert!(
        down.to_string().starts_with(&format!("cannot connect to epmd on [::1]:{}: ", v6.port)),
        "{down}"
    );
    // This name has an empty label, so no name server is queried.
    let nowhere = EpmdClient { host: "no..name".to_owned(), port: 4369 };
    let unresolvable = nowhere.lookup("app", DEADLINE).await.unwrap_err();
    assert!(unresolvable.to_string().starts_with("cannot resolve no..name: "), "{unresolvable}");
}

/// If the name has several addresses, one response is enough.
#[tokio::test]
#[ignore = "needs erlang"]
async fn long_resolves_the_name_of_the_host() {
    let epmd = Epmd::start();
    let _app = epmd.register("app");
    let by_name = EpmdClient { host: "localhost".to_owned(), port: epmd.port() };
    assert_eq!(by_name.lookup("app", DEADLINE).await.unwrap().port, REGISTERED_PORT);
    let absent = by_name.lookup("no", DEADLINE).await.unwrap_err();
    assert_eq!(absent.to_string(), format!("no is not registered at epmd on localhost:{}", epmd.port()));
}

/// Starts a fake epmd that sends this response to one request, and then closes the connection or waits.
async fn fake_epmd(answer: Vec<u8>, closes: bool) -> EpmdClient {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let _request = stream.read(&mut [0; 100]).await.unwrap();
        stream.write_all(&answer).await.unwrap_or_default();
        if !closes {
            std::future::pending::<()>().await;
        }
    });
    EpmdClient::local(port)
}

/// Covers a closed connection, an incomplete response, an endless one, and one about another node.
#[tokio::test]
async fn reports_invalid_responses() {
    let registered = b"w\0\x12\x34M\0\0\x06\0\x05\0\x03app\0\0";
    for (answer, reason) in [
        (&b""[..], "epmd on {at} closed the connection without an answer"),
        (
            b"HTTP/1.1 400 Bad Request",
            "invalid response from {at}, which may not be epmd: the response begins with the byte 72",
        ),
        (&registered[..10], "invalid response from {at}, which may not be epmd: the response is incomplete"),
        (
            b"w\0\x12\x34M\0\0\x06\0\x05\0\x03apq\0\0",
            "invalid response from {at}, which may not be epmd: the response is about another node",
        ),
    ] {
        let epmd = fake_epmd(answer.to_vec(), true).await;
        let err = epmd.lookup("app", DEADLINE).await.unwrap_err();
        assert_eq!(err.to_string(), reason.replace("{at}", &epmd.at()));
    }
    let epmd = fake_epmd(vec![b' '; NAMES_BYTES_MAX + 100], true).await;
    let err = epmd.alive_names(DEADLINE).await.unwrap_err();
    assert!(err.to_string().ends_with("the response has more than 1048576 bytes"), "{err}");
    let epmd = fake_epmd(registered[..10].to_vec(), false).await;
    let err = epmd.lookup("app", Duration::from_millis(50)).await.unwrap_err();
    assert_eq!(err.to_string(), format!("epmd on {} does not answer", epmd.at()));
    // A complete response does not need the end of the connection.
    let epmd = fake_epmd(registered.to_vec(), false).await;
    assert_eq!(epmd.lookup("app", DEADLINE).await.unwrap().port, 0x1234);
}

/// An invalid value is ignored.
#[test]
fn reads_the_port_from_the_environment() {
    for (value, port) in
        [(None, 4369), (Some("4711"), 4711), (Some("0"), 4369), (Some("x"), 4369), (Some("65536"), 4369)]
    {
        assert_eq!(port_of(value.map(Into::into)), port, "{value:?}");
    }
}
