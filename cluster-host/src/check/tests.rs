//! Runs checks against real commands and sockets, and looks at what they tell the engine.

use std::{
    fs,
    path::PathBuf,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use tempfile::TempDir;
use test_support::{
    DEADLINE, free_port, listen,
    server::{Reply, Server},
};

use super::*;

/// A check that is running, as the engine sees it.
struct Running {
    check: ApplicationCheck,
    application: watch::Sender<Application>,
    events: mpsc::Receiver<CheckEvent>,
}

/// A command that fails while a file exists.
struct Command {
    directory: TempDir,
}

impl Running {
    /// Starts the check of a node with these options.
    fn start(options: &str, has_passed: bool) -> Self {
        let check = check_of(options);
        let application = watch::Sender::new(Application { has_passed, draining: None, sockets: [].into() });
        let (sender, events) = mpsc::channel(1);
        tokio::spawn(check.run(application.subscribe(), sender));
        Self { check, application, events }
    }

    fn drain(&self) {
        self.application.send_modify(|application| {
            application.draining = Some(1);
            application.sockets = self.check.listening_sockets().unwrap_or_default();
        });
    }

    async fn next(&mut self) -> CheckEvent {
        timeout(DEADLINE, self.events.recv()).await.unwrap().unwrap()
    }

    /// Waits until the check passes or fails, and returns whether the application was reported to exit before that.
    async fn wait_result(&mut self, passes: bool) -> bool {
        let mut has_ended = false;
        loop {
            match self.next().await {
                CheckEvent::Result(result) if result.is_ok() == passes => return has_ended,
                CheckEvent::Ended => has_ended = true,
                _ => {}
            }
        }
    }
}

impl Command {
    fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap() }
    }

    fn file(&self) -> PathBuf {
        self.directory.path().join("sick")
    }

    fn options(&self) -> String {
        format!(
            "check = {{ exec = ['test', '!', '-e', {:?}], interval = '20ms', timeout = '1m' }}",
            self.file()
        )
    }

    /// Fails until the check has noticed, and recovers. Returns whether that was taken for an exit.
    async fn fail_for_a_while(&self, running: &mut Running) -> bool {
        fs::write(self.file(), "").unwrap();
        let has_ended = running.wait_result(false).await;
        fs::remove_file(self.file()).unwrap();
        running.wait_result(true).await || has_ended
    }
}

fn check_of(options: &str) -> ApplicationCheck {
    ApplicationCheck::of(&toml::from_str(&format!("name = 'web@127.0.0.1'\n{options}")).unwrap()).unwrap()
}

/// Starts a server that answers the first requests with 503.
fn failing_server(failures: usize) -> Server {
    let requests = AtomicUsize::new(0);
    Server::http(move |_| Reply::new(if requests.fetch_add(1, Relaxed) < failures { 503 } else { 200 }, ""))
}

/// Returns the options of a check that tolerates two failures, and would take hours to count a third.
fn tolerant(server: &Server) -> String {
    format!(
        "check = {{ http = {:?}, failure_threshold = 3, interval = '1h', timeout = '1m' }}",
        server.url("/")
    )
}

#[tokio::test]
async fn at_a_start_a_failed_check_is_repeated_at_once_up_to_the_threshold() {
    for (has_passed, failures, expected) in [(true, 2, true), (true, 3, false), (false, 1, false)] {
        let server = failing_server(failures);
        let mut running = Running::start(&tolerant(&server), has_passed);
        let first = loop {
            if let CheckEvent::Result(result) = running.next().await {
                break result;
            }
        };
        assert_eq!(first.is_ok(), expected, "{failures} failures, has passed: {has_passed}");
    }
}

#[tokio::test]
async fn at_a_stop_a_failed_check_is_repeated_up_to_the_threshold() {
    for (failures, expected) in [(0, true), (2, true), (3, false)] {
        let server = failing_server(failures);
        assert_eq!(check_of(&tolerant(&server)).passes_last_check().await, expected, "{failures} failures");
    }
}

#[tokio::test]
async fn at_a_stop_a_closed_port_makes_the_node_leave_however_high_the_threshold_is() {
    for threshold in ["", "check.failure_threshold = 1000"] {
        let check = check_of(&format!("check.tcp = '127.0.0.1:{}'\n{threshold}", free_port()));
        assert!(!check.passes_last_check().await, "{threshold}");
    }
}

#[tokio::test]
async fn at_a_stop_the_earlier_result_stands_if_the_check_is_too_slow() {
    let slow = "check = { exec = ['sleep', '60'], timeout = '1m' }";
    let (passing, failing) = (Running::start(slow, true), Running::start(slow, false));
    tokio::task::yield_now().await;

    let results = tokio::join!(passing.check.passes_last_check(), failing.check.passes_last_check());
    assert_eq!(results, (true, false));
}

#[tokio::test]
async fn at_a_stop_a_frozen_application_fails_with_the_default_options() {
    // The kernel accepts the connections, and nobody answers.
    let port = free_port();
    let _frozen = listen(port);
    assert!(!check_of(&format!("check.http = 'http://127.0.0.1:{port}/'")).passes_last_check().await);
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn a_failing_command_is_no_restart_while_the_same_socket_listens() {
    let (command, port) = (Command::new(), free_port());
    let listener = listen(port);
    let mut running =
        Running::start(&format!("addresses = ['127.0.0.1:{port}']\n{}", command.options()), true);
    running.wait_result(true).await;

    assert!(!command.fail_for_a_while(&mut running).await, "before the drain");
    running.drain();
    assert!(!command.fail_for_a_while(&mut running).await, "during the drain");

    drop(listener);
    while !running.check.listening_sockets().unwrap().is_empty() {
        tokio::task::yield_now().await;
    }
    assert!(command.fail_for_a_while(&mut running).await, "without the socket");
}

#[tokio::test]
async fn a_failing_command_shows_the_restart_of_a_worker_without_a_port() {
    let command = Command::new();
    let mut running = Running::start(&command.options(), true);
    running.wait_result(true).await;
    running.drain();

    assert!(command.fail_for_a_while(&mut running).await);
}

#[test]
#[cfg(target_os = "linux")]
fn the_sockets_are_those_at_the_checks_address_or_else_at_the_announced_ones() {
    let port = free_port();
    let _listener = std::net::TcpListener::bind(("127.0.0.2", port)).unwrap();

    for (options, expected) in [
        (format!("addresses = ['127.0.0.3:{port}']"), 0),
        (format!("addresses = ['127.0.0.3:{port}', '127.0.0.2:{port}']"), 1),
        (format!("addresses = ['127.0.0.2:{port}']\ncheck.tcp = '127.0.0.3:{port}'"), 0),
        (format!("addresses = ['127.0.0.3:{port}']\ncheck.http = 'http://127.0.0.2:{port}/'"), 1),
        (format!("check.http = 'http://[::1]:{port}/'"), 0),
    ] {
        assert_eq!(check_of(&options).listening_sockets().unwrap().len(), expected, "{options}");
    }
}
