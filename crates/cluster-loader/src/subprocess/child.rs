//! The main function of a plugin process, which runs at most one instance of one plugin.

use std::{
    convert::Infallible,
    fs::File,
    io::{self, IoSliceMut},
    mem::MaybeUninit,
    os::unix::net::UnixStream,
    process::ExitCode,
    sync::{Arc, Barrier},
    thread,
};

use cluster_sdk::{
    LocalNode, Operation, StopReason,
    abi::{
        PluginEntry,
        table::{OutcomeCode, StopCode},
    },
    host::{Call, LoadedPlugin, PluginError, RawHostCalls as _, ReasonBytes, RunningInstance},
};
use rustix::{
    cmsg_space,
    net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg},
    process::{Signal, getpid, kill_process, kill_process_group},
};

use super::{
    frame::{FrameReader, READ_BYTES, TO_PLUGIN_BYTES_MAX},
    host_proxy::HostProxy,
    inherited_fds,
    message::{Init, PluginId, Request, ToPlugin, parse_json, to_json},
};
use crate::{inspect::inspect_open_file, loader::load_open_file, platform};

/// The stack size for the thread that waits for the daemon to exit.
const WATCHER_STACK_BYTES: usize = 64 * 1024;

/// Runs a plugin until `cluster-host` closes the socket.
#[expect(clippy::print_stderr, reason = "cluster-host logs it as the reason why this process ended")]
pub(super) fn main(builtins: &[&'static PluginEntry]) -> ExitCode {
    let Err(error) = run(builtins);
    eprintln!("{error}");
    ExitCode::FAILURE
}

/// Only returns after an error. Otherwise, the process ends in [`exit`].
fn run(builtins: &[&'static PluginEntry]) -> io::Result<Infallible> {
    let socket = inherited_fds::take_socket()?;
    inherited_fds::outlive_sigterm()?;
    let mut frames = FrameReader::new(TO_PLUGIN_BYTES_MAX);
    let (init, file) = receive_init(&socket, &mut frames)?;

    // All of a plugin's processes receive the same open file, and would share its position. Reopening also
    // closes the received descriptor, so that commands run by the plugin don't inherit it.
    let file = file.map(|file| platform::reopen(&file)).transpose()?;

    // Loading already runs the plugin's code, so the limits come first.
    init.limits.apply()?;
    platform::name_plugin_process()?;

    exit_with_host(socket.try_clone()?)?;
    let host = Arc::new(HostProxy::new(socket.try_clone()?));
    let mut process = PluginProcess { plugin: load(&init.plugin, file, builtins), host, instance: None };

    loop {
        while let Some(message) = frames.next_message().map_err(io::Error::other)? {
            process.handle(&message);
        }
        if !frames.receive(&socket)? {
            exit();
        }
    }
}

/// Receives the first message, and the file attached to it.
fn receive_init(socket: &UnixStream, frames: &mut FrameReader) -> io::Result<(Init, Option<File>)> {
    let mut file = None;
    loop {
        if let Some(message) = frames.next_message().map_err(io::Error::other)? {
            return match message {
                ToPlugin::Init(init) => Ok((init, file)),
                other => Err(io::Error::other(format!("bug: the first message is {other:?}"))),
            };
        }

        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        let mut buffer = [0; READ_BYTES];
        let received =
            recvmsg(socket, &mut [IoSliceMut::new(&mut buffer)], &mut ancillary, RecvFlags::empty())?;
        for message in ancillary.drain() {
            if let RecvAncillaryMessage::ScmRights(descriptors) = message {
                file = descriptors.map(File::from).last().or(file);
            }
        }

        if received.bytes == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        frames.buffer().extend_from_slice(buffer.get(..received.bytes).unwrap_or_default());
    }
}

/// Loads the plugin that the first message names.
fn load(
    plugin: &PluginId,
    file: Option<File>,
    builtins: &[&'static PluginEntry],
) -> Result<LoadedPlugin, PluginError> {
    let failed = |error: &dyn std::fmt::Display| PluginError::Unknown(error.to_string());
    match (plugin, file) {
        (PluginId::File(path), Some(file)) => {
            let plugin = inspect_open_file(&file, path).map_err(|reason| failed(&reason.at(path)))?;
            load_open_file(Arc::new(file), &plugin).map_err(|error| failed(&error))
        }
        (PluginId::File(_), None) => Err(failed(&"bug: no plugin file was attached to the first message")),
        (PluginId::Builtin(name), _) => {
            let entry =
                builtins.iter().find(|entry| entry.handshake().plugin() == name).ok_or_else(|| {
                    failed(&format!("bug: run_plugin_process was called without the built-in plugin {name}"))
                })?;
            LoadedPlugin::from_entry(entry).map_err(|error| failed(&error))
        }
    }
}

/// Kills this process when the daemon closes the socket or exits. This needs its own thread, because the
/// plugin can block the main one.
fn exit_with_host(socket: UnixStream) -> io::Result<()> {
    let started = Arc::new(Barrier::new(2));
    thread::Builder::new().stack_size(WATCHER_STACK_BYTES).spawn({
        let started = Arc::clone(&started);
        move || {
            started.wait();
            platform::wait_until_closed(&socket);
            exit();
        }
    })?;

    // Wait until the thread runs, before the plugin is loaded. No thread can start while a library is loading, so a
    // plugin that hangs there would otherwise outlive the daemon.
    started.wait();
    Ok(())
}

/// Kills this process and everything that the plugin started. A normal exit would run the plugin's code.
fn exit() -> ! {
    let group = rustix::process::getpgrp();
    // This process leads its own group, unless a user started it by hand.
    if group == getpid() {
        kill_process_group(group, Signal::KILL).unwrap_or_default();
    }
    // The signal ends the process, but the compiler can't know that.
    loop {
        kill_process(getpid(), Signal::KILL).unwrap_or_default();
    }
}

struct PluginProcess {
    /// The plugin, or the error from loading it, which then answers every request.
    plugin: Result<LoadedPlugin, PluginError>,
    host: Arc<HostProxy>,
    instance: Option<RunningInstance>,
}

impl PluginProcess {
    fn handle(&mut self, message: &ToPlugin<'_>) {
        match *message {
            // Only the first message is an `Init`, and `run` has already handled it.
            ToPlugin::Init(_) => {}
            ToPlugin::Request(request) => {
                let response = self.answer(request);
                self.host.respond(response);
            }
            ToPlugin::Update(local) => {
                if let (Some(instance), Ok(local)) = (&self.instance, parse_json::<LocalNode>(local)) {
                    instance.update(&local);
                }
            }
            ToPlugin::Stop { reason, within } => {
                let reason =
                    if reason == StopCode::RESTART { StopReason::Restart } else { StopReason::Leave };
                if let Some(instance) = &self.instance {
                    instance.stop(reason, within);
                }
            }
            ToPlugin::Submit { op, kind, within, record } => {
                let is_accepted = match (&self.instance, Operation::decode(kind.0, record)) {
                    (Some(instance), Some(operation)) => instance.submit(op, &operation, within).is_ok(),
                    _ => false,
                };

                // The daemon was already told that the operation was submitted, so it's waiting for a result.
                if !is_accepted {
                    let reason = ReasonBytes { message: b"the connector is not running", help: b"" };
                    self.host.call(Call::Completed { op, outcome: OutcomeCode::UNREACHABLE, reason });
                }
            }
            ToPlugin::Cancel { op } => {
                if let Some(instance) = &self.instance {
                    instance.cancel(op);
                }
            }
            ToPlugin::Committed(result) => self.host.on_committed(result),
            ToPlugin::Refused(code) => self.host.on_refused(code),
        }
    }

    fn answer(&mut self, request: &[u8]) -> Result<Vec<u8>, PluginError> {
        let plugin = self.plugin.clone()?;
        Ok(match parse_json(request)? {
            Request::Describe => to_json(&plugin.describe()?),
            Request::Validate { kind, name, config, local } => {
                to_json(&plugin.validate(kind, &name, &config, &local)?)
            }
            Request::Properties { name, config, local } => {
                to_json(&plugin.properties(&name, &config, &local)?)
            }
            Request::Start(start) => {
                let keep_alive = start.keep_alive;
                let host = Arc::clone(&self.host);
                self.instance = Some(plugin.start_with(&start.into_start(), Some(keep_alive), host)?);
                Vec::new()
            }
        })
    }
}
