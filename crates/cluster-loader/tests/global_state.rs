//! Plugins leave a program's global state alone. This test has a process to itself, because it sets the panic hook.
#![cfg(test)]
#![cfg(feature = "loader")]

use std::{
    env, fs,
    os::unix::fs::PermissionsExt as _,
    panic,
    sync::{Arc, mpsc},
    time::Duration,
};

use cluster_loader::{Configured, ExportKind, from_file};
use cluster_sdk::{
    Report, ReportError,
    host::{Exit, HostCallbacks, InstanceArgs, InstanceStatus, LogRecord},
};
use serde_json::json;
use tracing::level_filters::LevelFilter;

struct ExitSender(mpsc::Sender<Exit>);

impl HostCallbacks for ExitSender {
    fn log(&self, _: &LogRecord<'_>) {}
    fn status(&self, _: InstanceStatus) {}

    fn report(&self, _: Report) -> Result<(), ReportError> {
        Ok(())
    }

    fn exited(&self, exit: Exit) {
        self.0.send(exit).unwrap();
    }
}

/// Runs a strategy, and returns how it exited.
fn run(strategy: &Configured) -> String {
    let mut args = InstanceArgs::new(strategy.kind(), strategy.name(), strategy.config().clone(), "shop");
    args.log_level = LevelFilter::current();

    let (sender, exits) = mpsc::channel();
    let _instance = strategy.open().unwrap().start(&args, Arc::new(ExitSender(sender))).unwrap();
    exits.recv_timeout(Duration::from_secs(60)).unwrap().to_string()
}

#[test]
fn plugins_install_no_panic_hook_and_no_subscriber_in_the_program() {
    let (sender, panics) = mpsc::channel();
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print(info);
        drop(sender.send(info.payload_as_str().unwrap_or_default().to_owned()));
    }));
    let options = json!({ "nodes": [], "after_ms": 1 });
    let linked = Configured::linked(plugin_faulty::plugin(), ExportKind::Strategy, "panics", options.clone());
    assert_eq!(run(&linked), "panicked: boom after 1 ms");
    assert_eq!(panics.try_recv().unwrap(), "boom after 1 ms");

    let directory =
        tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir().unwrap();
    let name = format!("libplugin_faulty{}", env::consts::DLL_SUFFIX);
    let path = directory.path().join(&name);
    fs::copy(env::current_exe().unwrap().with_file_name(name), &path).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();

    // The program's hook can't see a panic in a file, so the file reports the location itself.
    let exit = run(&from_file(path, ExportKind::Strategy, "panics", options).unwrap());
    assert!(exit.starts_with("panicked: boom after 1 ms, at "), "{exit}");

    run(&linked);
    assert!(panics.try_recv().is_ok(), "the file must not have replaced the hook either");
    assert!(!tracing::dispatcher::has_been_set());
}
