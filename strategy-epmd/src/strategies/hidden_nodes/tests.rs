use std::{
    net::Ipv4Addr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

use super::*;

/// Starts a listener that answers each connection with these bytes, closes it, and counts the connections.
async fn listener(answer: &'static [u8], closes: bool) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let at = listener.local_addr().unwrap();
    let query_count = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&query_count);
    tokio::spawn(async move {
        let mut open = Vec::new();
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            count.fetch_add(1, Ordering::SeqCst);
            let mut hello = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut hello).await.unwrap();
            stream.write_all(answer).await.unwrap();
            if !closes {
                open.push(stream);
            }
        }
    });
    (at, query_count)
}

/// A node without an answer is treated as visible. It is queried again only if a later answer is possible.
#[tokio::test]
async fn detects_hidden_nodes() {
    let challenge = |published: bool| -> &'static [u8] {
        if published {
            b"\0\x03sok\0\x16N\0\0\0\0\0\0\0\x01\0\0\0\x07\0\0\0\x01\0\x03a@b"
        } else {
            b"\0\x03sok\0\x16N\0\0\0\0\0\0\0\0\0\0\0\x07\0\0\0\x01\0\x03a@b"
        }
    };
    for (answer, is_hidden, queries) in [
        (challenge(true), false, 1),
        (challenge(false), true, 1),
        (b"\0\x0csnot_allowed", false, 1),
        (b"\x15\x03\x01\0\x02\x02\x46", false, 1),
        (b"", false, 1),
        (b"\xff\xff", false, 1),
        (b"\0\x04snok", false, 2),
        (b"\0\x06salive", false, 2),
    ] {
        let (at, query_count) = listener(answer, true).await;
        let hidden_nodes = HiddenNodes::default();
        for _ in 0..2 {
            assert_eq!(hidden_nodes.is_hidden(at, "a", "listing@b").await, is_hidden, "{answer:?}");
        }
        assert_eq!(query_count.load(Ordering::SeqCst), queries, "{answer:?}");
        hidden_nodes.retain(|_, alive| alive != "a");
        hidden_nodes.is_hidden(at, "a", "listing@b").await;
        assert_eq!(query_count.load(Ordering::SeqCst), queries + 1, "{answer:?}");
    }
    let (at, query_count) = listener(b"\0", false).await;
    let hidden_nodes = HiddenNodes::default();
    for _ in 0..2 {
        assert!(!hidden_nodes.is_hidden(at, "a", "listing@b").await);
    }
    assert_eq!(query_count.load(Ordering::SeqCst), 2);
}
