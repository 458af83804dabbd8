//! Tests of the event stream.

use cluster_client::MemberFilter;

use super::*;

#[tokio::test]
async fn event_stream_has_cursors_as_ids() {
    let server = Server::start(FakeHost::new(7, [up("n1@h"), up("n2@h")]), Limits::default());
    publish_up(&server);
    let answer = raw(&server, &["GET /v1/events?follow=false&since=0192a5c7d1e8f402:7 HTTP/1.0"]).await;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(
        head.starts_with("HTTP/1.0 200 OK\r\ncontent-type: text/event-stream\r\ncache-control: no-store\r\n")
    );
    assert!(head.contains("\r\nx-accel-buffering: no"), "nginx would hold the events back: {head}");
    expect![[r#"
        id: 0192a5c7d1e8f402:8
        event: node_up
        data: {"epoch":"0192a5c7d1e8f402","cursor":"0192a5c7d1e8f402:8","revision":8,"type":"node_up","node":"n2@h","member":{"name":"n2@h","self":false,"state":"up","incarnation":null,"addresses":[],"attributes":{},"topologies":[],"since":"2026-01-01T00:00:00.000000Z","reason":null,"answers":true},"topology":null,"reason":null,"at":"2026-01-01T00:00:00.008000Z"}

    "#]].assert_eq(body);
}

#[tokio::test]
async fn stream_without_a_cursor_begins_with_a_resync() {
    let server = Server::start(fake(), Limits::default());
    let mut stream = subscribe(&client(&server), None).await.unwrap();
    let resync = next(&mut stream).await;
    assert_eq!((&*resync.kind, resync.id), ("resync", cursor(7).to_string()));
    let resync: Resync = serde_json::from_str(&resync.data).unwrap();
    let (_, expected) = server.log.snapshot();
    let published = expected.members.values().map(|member| member.published().into());
    assert_eq!(resync.members, published.collect::<Vec<std::sync::Arc<_>>>());
    assert_eq!(resync.reason, None);
    for revision in 8..20 {
        publish_up(&server);
        let event = next(&mut stream).await;
        assert_eq!((&*event.kind, event.id), ("node_up", cursor(revision).to_string()));
    }
}

#[tokio::test]
async fn stream_continues_after_the_cursor_or_begins_with_a_resync() {
    let server = Server::start(fake(), Limits::default());
    for _ in 0..3 {
        publish_up(&server);
    }
    let at = |revision| cursor(revision).to_string();
    for (since, expected, reason) in [
        (None, vec!["resync 10"], None),
        (Some(at(7)), vec!["node_up 8", "node_up 9", "node_up 10"], None),
        (Some("8".to_owned()), vec!["resync 10"], None),
        (Some("0".to_owned()), vec!["node_up 8", "node_up 9", "node_up 10"], None),
        (Some(at(10)), vec![], None),
        (Some(at(11)), vec!["resync 10"], Some("revision 11 is newer than the last event")),
        (Some(at(6)), vec!["resync 10"], Some("the events after revision 6 are no longer available")),
        (Some(format!("{:016x}:8", 5)), vec!["resync 10"], Some("epoch 0000000000000005 has ended")),
    ] {
        let events = client(&server).past_events(since.as_deref(), &MemberFilter::default()).await.unwrap();
        assert_eq!(ids(&events), expected, "{since:?}");
        if let Some(resync) = events.iter().find(|event| event.kind == "resync") {
            let resync: Resync = serde_json::from_str(&resync.data).unwrap();
            assert_eq!(resync.reason.as_deref(), reason);
        }
    }
}

/// A browser that reconnects sends the same URL and adds the header.
#[tokio::test]
async fn last_event_id_overrides_since() {
    let server = Server::start(fake(), Limits::default());
    for _ in 0..3 {
        publish_up(&server);
    }
    let header = format!("last-event-id: {}", cursor(9));
    let answer =
        raw(&server, &["GET /v1/events?follow=false&since=0192a5c7d1e8f402:7 HTTP/1.1", "host: x", &header])
            .await;
    let ids: Vec<&str> = answer.lines().filter_map(|line| line.strip_prefix("id: ")).collect();
    assert_eq!(ids, [cursor(10).to_string()]);
    let answer = raw(&server, &["GET /v1/events?follow=false HTTP/1.1", "host: x", "last-event-id: x"]).await;
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
}

#[tokio::test]
async fn slow_subscriber_gets_one_resync_instead_of_the_missed_events() {
    let server = Server::start(FakeHost::new(0, []), Limits::default());
    let mut slow = subscribe(&client(&server), Some("0")).await.unwrap();
    let mut quick = subscribe(&client(&server), Some("0")).await.unwrap();
    let total = RETENTION * 3;
    let mut seen = 0;
    while seen < total {
        for _ in 0..RETENTION / 4 {
            let revision = server.log.revision() + 1;
            server.publish([event(revision, EventKind::NodeUpdated, Some(member("n1@h")))], [member("n1@h")]);
        }
        for _ in 0..RETENTION / 4 {
            seen += 1;
            assert_eq!(next(&mut quick).await.id, cursor(u64::try_from(seen).unwrap()).to_string());
        }
    }
    let mut resyncs = 0;
    let mut last = 0;
    while last < server.log.revision() {
        let event = next(&mut slow).await;
        last = match event.parse().unwrap() {
            Update::Resync(resync) => {
                resyncs += 1;
                assert!(resync.revision > last);
                assert!(resync.reason.unwrap().ends_with("are no longer available"));
                resync.revision
            }
            Update::Event(event) => {
                assert_eq!(event.revision, last + 1);
                event.revision
            }
        };
    }
    assert_eq!(resyncs, 1);
}

/// `make bench` measures what subscribers cost, also those that never read.
#[tokio::test]
async fn a_hundred_subscribers_each_get_every_event() {
    const SUBSCRIBERS: usize = 100;
    let server = Server::start(fake(), Limits::default());
    let mut streams = Vec::new();
    for _ in 0..SUBSCRIBERS {
        streams.push(subscribe(&client(&server), Some(&cursor(7).to_string())).await.unwrap());
    }
    for _ in 0..10 {
        publish_up(&server);
    }
    for stream in &mut streams {
        for revision in 8..18 {
            assert_eq!(next(stream).await.id, cursor(revision).to_string());
        }
    }
    assert_eq!(server.log.subscribers(), SUBSCRIBERS);
    drop(streams);
    wait_until(|| server.log.subscribers() == 0).await;
}

#[tokio::test]
async fn stream_without_events_sends_comments_without_blank_lines() {
    let limits = Limits { keep_alive_interval: Duration::from_millis(10), ..Limits::default() };
    let server = Server::start(fake(), limits);
    let mut socket =
        connected(&server, "GET /v1/events?since=0192a5c7d1e8f402:7 HTTP/1.1\r\nhost: x\r\n\r\n").await;
    let mut answer = String::new();
    while answer.matches("\r\n:\n\r\n").count() < 2 {
        let mut buffer = [0; 1024];
        let read = tokio::time::timeout(DEADLINE, socket.read(&mut buffer)).await.unwrap().unwrap();
        assert!(read > 0, "{answer}");
        answer.push_str(str::from_utf8(&buffer[..read]).unwrap());
    }
}

#[tokio::test]
async fn past_events_end_with_the_newest_event() {
    let server = Server::start(FakeHost::new(7, [up("n1@h")]), Limits::default());
    let events = (8..1_008).map(|revision| event(revision, EventKind::NodeUp, Some(member("n1@h"))));
    server.log.publish(events, snapshot(1_007, [member("n1@h")]));
    let ids = ids(&client(&server)
        .past_events(Some(&cursor(7).to_string()), &MemberFilter::default())
        .await
        .unwrap());
    assert_eq!(ids.len(), 1_000);
    assert_eq!(ids.last().unwrap(), "node_up 1007");
}
