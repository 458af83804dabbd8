//! Tests of connections over streams in memory, in virtual time.

use tokio::{
    io::{DuplexStream, duplex},
    task::LocalSet,
    time::{sleep, timeout},
};

use super::*;
use crate::distribution::control;

const SECOND: Duration = Duration::from_secs(1);

fn connected() -> (Writer, Events, DuplexStream) {
    let (ours, theirs) = duplex(64 * 1024);
    let (writer, events) = start(ours, TickTime::new(8 * SECOND));
    (writer, events, theirs)
}

async fn ended(events: &mut Events) -> String {
    loop {
        match events.recv().await {
            Some(ConnectionEvent::Closed(reason)) => return reason,
            Some(ConnectionEvent::Message(..)) => {}
            None => panic!("the connection ended without a reason"),
        }
    }
}

/// Returns the number of ticks that the other node has received. Fails after any other message.
async fn ticks(theirs: &mut DuplexStream) -> usize {
    let mut got = Vec::new();
    while let Ok(Ok(read)) = timeout(Duration::from_millis(1), theirs.read_buf(&mut got)).await {
        assert_ne!(read, 0, "the connection was closed");
    }
    assert!(got.iter().all(|byte| *byte == 0), "{got:?}");
    got.len() / TICK.len()
}

#[tokio::test(start_paused = true)]
async fn sends_a_tick_in_each_quarter_of_the_tick_time() {
    LocalSet::new()
        .run_until(async {
            let (_writer, _events, mut theirs) = connected();
            for _ in 0..10 {
                theirs.write_all(&TICK).await.unwrap();
                assert_eq!(ticks(&mut theirs).await, 0, "a tick was answered immediately after a write");
                sleep(2 * SECOND).await;
                assert_eq!(ticks(&mut theirs).await, 1);
            }
        })
        .await;
}

/// Otherwise the other node would close the connection.
#[tokio::test(start_paused = true)]
async fn answers_the_ticks_of_a_node_with_a_shorter_tick_time() {
    LocalSet::new()
        .run_until(async {
            let (ours, mut theirs) = duplex(1024);
            let (_writer, _events) = start(ours, TickTime::new(1_000 * SECOND));
            for _ in 0..10 {
                sleep(SECOND).await;
                theirs.write_all(&TICK).await.unwrap();
                assert_eq!(ticks(&mut theirs).await, 1);
            }
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn two_instances_do_not_answer_each_other_indefinitely() {
    LocalSet::new()
        .run_until(async {
            let ((ours, mut between_a), (mut between_b, theirs)) = (duplex(1024), duplex(1024));
            let _a = start(ours, TickTime::new(8 * SECOND));
            let _b = start(theirs, TickTime::new(8 * SECOND));
            let passing = async {
                let (mut passed, mut a, mut b) = (0, [0; 64], [0; 64]);
                loop {
                    tokio::select! {
                        read = between_a.read(&mut a) => {
                            let read = read.unwrap();
                            passed += read;
                            between_b.write_all(&a[..read]).await.unwrap();
                        }
                        read = between_b.read(&mut b) => {
                            let read = read.unwrap();
                            passed += read;
                            between_a.write_all(&b[..read]).await.unwrap();
                        }
                        () = sleep(100 * SECOND) => return passed,
                    }
                    if passed > 4 * 1_000 {
                        return passed;
                    }
                }
            };
            let passed = timeout(100 * SECOND, passing).await;
            assert!(passed.is_err(), "more than a thousand ticks in a hundred seconds");
        })
        .await;
}

/// Any received byte restarts the time.
#[tokio::test(start_paused = true)]
async fn closes_a_silent_connection() {
    LocalSet::new()
        .run_until(async {
            let (_writer, mut events, mut theirs) = connected();
            let begin = Instant::now();
            for _ in 0..5 {
                sleep(9 * SECOND).await;
                theirs.write_all(&[0]).await.unwrap();
            }
            let reason = ended(&mut events).await;
            assert!(reason.contains("nothing received for 10s"), "{reason}");
            assert_eq!(begin.elapsed().as_secs(), 5 * 9 + 10);
        })
        .await;
}

#[tokio::test]
async fn reports_the_reason_of_the_end() {
    LocalSet::new()
        .run_until(async {
            for (bytes, reason) in [
                (&[255, 255, 255, 255][..], "frame of 4294967295 bytes"),
                (&[0, 0, 0, 1, 131], "frame of unknown kind 131"),
                (&[0, 0, 0, 2, 112, 131], "invalid control message"),
                (&[0, 0, 0, 4, 112, 131, 97, 1], "malformed control message"),
            ] {
                let (_writer, mut events, mut theirs) = connected();
                theirs.write_all(bytes).await.unwrap();
                assert!(ended(&mut events).await.contains(reason), "{reason}");
            }
            let (_writer, mut events, theirs) = connected();
            drop(theirs);
            assert_eq!(ended(&mut events).await, "the node closed the connection");
        })
        .await;
}

#[tokio::test]
async fn closes_when_the_writer_is_dropped() {
    LocalSet::new()
        .run_until(async {
            let (writer, _events, mut theirs) = connected();
            writer
                .send(
                    &control::send_named(
                        &crate::distribution::term::Pid {
                            node: "n@h".to_owned(),
                            id: 1,
                            serial: 0,
                            creation: 1,
                        },
                        "rex",
                    ),
                    None,
                )
                .unwrap();
            let mut first = [0; 1];
            theirs.read_exact(&mut first).await.unwrap();
            drop(writer);
            let mut rest = Vec::new();
            theirs.read_to_end(&mut rest).await.unwrap();
        })
        .await;
}

/// So the queue cannot grow without a limit.
#[tokio::test]
async fn refuses_messages_if_the_other_node_does_not_read() {
    LocalSet::new()
        .run_until(async {
            let (ours, _theirs) = duplex(16);
            let (writer, _events) = start(ours, TickTime::new(8 * SECOND));
            let message = control::send(&Term::atom("unknown"));
            let sent = (0..10 * QUEUE_FRAMES_MAX).take_while(|_| writer.send(&message, None).is_ok()).count();
            assert!(sent <= 2 * QUEUE_FRAMES_MAX, "{sent}");
        })
        .await;
}
