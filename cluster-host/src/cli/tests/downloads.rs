//! A command that prints a few lines doesn't download all members.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::net::{UnixListener, UnixStream};

use super::*;

/// Their list has more than 100 kB.
const MEMBERS: usize = 1_000;
const DOWNLOAD_BYTES_MAX: usize = 20_000;

/// Forwards connections to a server, and counts the bytes that it sends.
async fn forward(listener: UnixListener, server: String, bytes: Arc<AtomicUsize>) {
    loop {
        let (mut requests, mut client) = listener.accept().await.unwrap().0.into_split();
        let (mut responses, mut server) = UnixStream::connect(&server).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut requests, &mut server).await });

        let bytes = Arc::clone(&bytes);
        tokio::spawn(async move {
            let mut buffer = vec![0; 4_096];
            while let Ok(length @ 1..) = responses.read(&mut buffer).await {
                bytes.fetch_add(length, Relaxed);
                drop(client.write_all(&buffer[..length]).await);
            }
        });
    }
}

#[tokio::test]
async fn a_short_answer_takes_a_short_download() {
    let mut local = bare_member("a@h", MemberState::Up);
    local.is_self = true;
    local.attributes = [("service", "db")].into_iter().collect();
    let others = (0..MEMBERS).map(|number| {
        let mut member = bare_member(&format!("n{number}@h"), MemberState::Up);
        member.attributes = [("service", format!("s{}", number % 10).as_str())].into_iter().collect();
        member
    });
    let server = Server::start(FakeHost::new(7, others.chain([local])), Limits::default());

    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("api.sock");
    let bytes = Arc::<AtomicUsize>::default();
    let path = server.address.to_string().replace("unix:", "");
    tokio::spawn(forward(UnixListener::bind(&socket).unwrap(), path, Arc::clone(&bytes)));

    for (line, expected) in [
        ("explain n1@h", "n1@h"),
        ("forget missing@h", "missing@h"),
        ("services db", "a@h"),
        ("status", "1001 members: 1001 up"),
        ("wait --members 1 --service db", "1 member is up"),
    ] {
        let mut out = Vec::new();
        let result = match parse(&format!("{line} --api unix:{}", socket.display())).unwrap() {
            CliCommand::Explain(args) => explain::run(args, &mut out).await,
            CliCommand::Forget(args) => forget::run(args, &mut out).await,
            CliCommand::Services(args) => services::run(args, &mut out).await,
            CliCommand::Status(args) => status::run(args, &mut out).await,
            CliCommand::Wait(args) => wait::run(args, &mut out).await,
            other => panic!("{other:?}"),
        };
        result.unwrap();
        let printed = String::from_utf8(out).unwrap();
        assert!(printed.contains(expected), "{line}: {printed}");
        assert!(bytes.swap(0, Relaxed) < DOWNLOAD_BYTES_MAX, "{line}");
    }
}
