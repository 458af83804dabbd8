//! Runs checks against real commands and sockets, and looks at what they tell the engine.

mod commands;
mod grpc;
mod http;

use std::{
    fs,
    path::PathBuf,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use libcluster_engine::{Application, CheckEvent, CheckResult, HealthCheck as _};
use tempfile::TempDir;
use test_support::{
    DEADLINE, free_port, listen,
    server::{Reply, Server},
};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};

use super::*;
use crate::config::NodeConfig;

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
        Self::of(check_of(options), has_passed)
    }

    fn of(check: ApplicationCheck, has_passed: bool) -> Self {
        let application = watch::Sender::new(Application {
            has_passed,
            draining: None,
            sockets: [].into(),
            is_list_stale: false,
        });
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

    async fn next_result(&mut self) -> CheckResult {
        loop {
            if let CheckEvent::Result(result) = self.next().await {
                return result;
            }
        }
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
    ApplicationCheck::of(&node_with(options), &Checker::start().unwrap()).unwrap()
}

fn node_with(options: &str) -> NodeConfig {
    toml::from_str(&format!("name = 'web@127.0.0.1'\n{options}")).unwrap()
}

/// Returns a check's first result: `passes`, or the reason with its fix.
async fn outcome(options: &str) -> String {
    match Running::start(&format!("check.timeout = '1m'\n{options}"), false).next_result().await {
        Ok(()) => "passes".to_owned(),
        Err(failure) => crate::text::with_help(&failure.reason),
    }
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
        let first = running.next_result().await;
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

#[tokio::test]
async fn a_tcp_check_without_an_address_connects_to_the_announced_one() {
    let port = free_port();
    let _listener = listen(port);
    let options = |host| format!("addresses = ['web.invalid', '{host}:{port}']\ncheck.tcp = true");

    assert_eq!(outcome(&options("127.0.0.1")).await, "passes");
    assert_eq!(outcome(&options("localhost")).await, "passes");
    let closed = format!("addresses = ['127.0.0.1:{}']\ncheck.tcp = true", free_port());
    assert!(outcome(&closed).await.contains("Connection refused"));
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn a_scan_from_before_a_drain_is_not_taken_for_a_restart() {
    let (checker, command, port) = (Checker::start().unwrap(), Command::new(), free_port());
    let node = node_with(&format!("addresses = ['127.0.0.1:{port}']\n{}", command.options()));
    let earlier_run = listen(port);
    let mut running = Running::of(ApplicationCheck::of(&node, &checker).unwrap(), true);
    running.wait_result(true).await;

    // Another drained service has the sockets scanned, just before this one restarts and is drained.
    let mut scans = checker.socket_scans();
    scans.fresh(|| Ok(sockets::Listeners::read().into())).await.unwrap();
    drop(earlier_run);
    test_support::wait_until("the exit", || running.check.listening_sockets().unwrap().is_empty());
    let _listener = listen(port);
    running.drain();

    assert!(!command.fail_for_a_while(&mut running).await);
}
