//! Starts the processes for one plugin.

use std::{
    fs::File,
    io::{self, IoSlice},
    mem::MaybeUninit,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::{net::UnixStream, process::CommandExt as _},
    },
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use cluster_sdk::{
    ConfigError, ExportKind, LocalNode, StrategyProperties,
    host::{CallDecoder, Export, HostCallbacks, InstanceArgs, PluginError, fallback_properties},
};
use rustix::{
    cmsg_space,
    net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg},
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{
    ARGUMENT,
    files::Files,
    frame::to_frame,
    inherited_fds::switch_user,
    instance::ProcessInstance,
    message::{Init, PluginId, Request, StartRequest, ToPlugin, to_json},
    not_started, one_shot,
    session::{Dispatcher, RunningProcess},
    user::User,
};
use crate::{
    InstanceHandle, Plugin, error::LoadError, isolation::ProcessConfig, loader, platform, source::Source,
};

const BACKTRACE: &str = "RUST_BACKTRACE";
const MIB: u64 = 1024 * 1024;
/// How many keep-alives are sent per `hang_after`.
const KEEP_ALIVES: u32 = 4;

/// A plugin that runs in separate processes.
#[derive(Debug)]
pub(crate) struct Launcher {
    program: PathBuf,
    plugin: PluginId,
    /// A sealed copy of the checked file, so that every process loads the same code.
    file: Option<Arc<File>>,
    user: Option<User>,
    /// The strategy's or connector's config. The processes may read the files that it names.
    config: Value,
    process: ProcessConfig,
    /// Paths to carve out of every allowed directory.
    hidden: Vec<PathBuf>,
    /// The daemon's own sockets, which a config can't grant by naming them.
    own_sockets: Vec<PathBuf>,
}

impl Launcher {
    /// Opens a checked copy of the plugin file. None of its code runs.
    pub(crate) fn new(
        program: &Path,
        source: Source<'_>,
        mut process: ProcessConfig,
        config: &Value,
        hidden: Vec<PathBuf>,
        own_sockets: Vec<PathBuf>,
    ) -> Result<Self, LoadError> {
        let user = process.user.as_deref().map(|name| {
            User::find(name)
                .map_err(|message| LoadError::Unusable(format!("{source}: user {name:?}: {message}")))
        });
        let (plugin, file) = match source {
            Source::Builtin(builtin) => (PluginId::Builtin(builtin.manifest.name.clone()), None),
            // The path is only for display, and messages can't carry paths that aren't UTF-8.
            Source::File(plugin) => (
                PluginId::File(plugin.path.to_string_lossy().into_owned().into()),
                Some(loader::open_shared(plugin)?),
            ),
        };

        add_named_variables(config, &mut process.pass_env);
        let config = config.clone();
        Ok(Self {
            program: program.to_owned(),
            plugin,
            file,
            user: user.transpose()?,
            config,
            process,
            hidden,
            own_sockets,
        })
    }

    /// Prepares a process. Returns its command and its socket, which already holds the first message.
    ///
    /// The command owns the other end of the socket, so drop it after spawning. Until then, the socket won't
    /// close when the process exits.
    fn command(&self, label: &str, files: &Files) -> io::Result<(Command, UnixStream)> {
        let (ours, theirs) = UnixStream::pair()?;
        let environment = self.process.environment().variables();
        self.send_init(&ours, files)?;

        let mut command = Command::new(&self.program);
        command
            .arg0(format!("cluster-host: {label}"))
            .arg(ARGUMENT)
            .env_clear()
            .envs(std::env::var_os(BACKTRACE).filter(|value| value != "0").map(|value| (BACKTRACE, value)))
            .envs(environment)
            .stdin(OwnedFd::from(theirs));

        // Either way, the process gets its own group, so that killing it also kills whatever it starts.
        if let Some(User { uid, gid }) = self.user {
            switch_user(&mut command, uid, gid, Vec::new())?;
        } else {
            command.process_group(0);
        }
        Ok((command, ours))
    }

    fn files(&self) -> Files {
        let environment = self.process.environment().variables();
        Files::new(
            &self.config,
            environment.values().filter_map(|value| value.to_str()),
            &self.process,
            &self.hidden,
        )
    }

    fn send_init(&self, socket: &UnixStream, files: &Files) -> io::Result<()> {
        let frame = to_frame(&ToPlugin::Init(Init {
            plugin: self.plugin.clone(),
            read: files.readable(),
            // Landlock counts connecting to a socket as writing.
            write: [self.process.write.clone(), files.sockets(&self.own_sockets)].concat(),
            hidden: self.hidden.clone(),
            core_dumps: self.process.core_dumps,
            memory_bytes_max: u64::from(self.process.memory_mib_max.get()).saturating_mul(MIB),
        }));

        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        let file = self.file.as_ref().map(|file| [file.as_fd()]);
        if let Some(file) = &file {
            ancillary.push(SendAncillaryMessage::ScmRights(file));
        }

        // Nobody is reading yet, so waiting for room in the socket would block forever.
        let sent = sendmsg(socket, &[IoSlice::new(&frame)], &mut ancillary, SendFlags::DONTWAIT)?;
        if sent == frame.len() {
            Ok(())
        } else {
            Err(io::Error::other("`read` and `write` have too many paths"))
        }
    }

    /// Has a new process answer one request.
    fn request<T: DeserializeOwned>(&self, request: &Request) -> Result<T, PluginError> {
        one_shot::request(self.command("request", &self.files()), request)
    }

    fn start_process(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> io::Result<ProcessInstance> {
        platform::warn_if_unconfined();
        let files = self.files();
        let (mut command, socket) = self.command(&start.topology, &files)?;
        let (output, written) = io::pipe()?;
        command.stdout(written.try_clone()?).stderr(written);
        let process = tokio::process::Command::from(command).kill_on_drop(true).spawn()?;

        socket.set_nonblocking(true)?;
        let socket = tokio::net::UnixStream::from_std(socket)?;

        let receiver = Arc::new(CallDecoder::new(Arc::clone(&host)));
        let hang_after = self.process.hang_after.get();
        let dispatcher = Dispatcher::new(Arc::clone(&receiver), host, files, hang_after);
        let session = RunningProcess::new(process, socket, output.into(), dispatcher)?;
        let instance = ProcessInstance::new(session, receiver);

        let request = Request::Start(Box::new(StartRequest::new(start, hang_after / KEEP_ALIVES)));
        instance.send(&ToPlugin::Request(&to_json(&request)));
        Ok(instance)
    }
}

/// Adds each variable that a config names as `{ env = "NAME" }`. Naming it grants it, just as for a file.
fn add_named_variables(config: &Value, names: &mut Vec<String>) {
    let children: Vec<_> = match config {
        Value::Array(items) => items.iter().collect(),
        Value::Object(table) => {
            // In `pass_env`, a star is a wildcard. Here it's more likely part of a selector for the label `env`.
            if let Some(Value::String(name)) = table.get("env")
                && table.len() == 1
                && !name.contains('*')
            {
                names.push(name.clone());
            }
            table.values().collect()
        }
        _ => return,
    };
    for child in children {
        add_named_variables(child, names);
    }
}

impl Plugin for Launcher {
    fn is_isolated(&self) -> bool {
        true
    }

    fn describe(&self) -> Result<Vec<Export>, PluginError> {
        self.request(&Request::Describe)
    }

    fn validate(
        &self,
        kind: ExportKind,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<Vec<ConfigError>, PluginError> {
        self.request(&Request::Validate {
            kind,
            name: name.to_owned(),
            config: config.clone(),
            local: local.clone(),
        })
    }

    fn properties(&self, name: &str, config: &Value, local: &LocalNode) -> StrategyProperties {
        let request =
            Request::Properties { name: name.to_owned(), config: config.clone(), local: local.clone() };
        self.request(&request).unwrap_or_else(|error| fallback_properties(name, &error))
    }

    fn start(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> Result<InstanceHandle, PluginError> {
        Ok(Box::new(self.start_process(start, host).map_err(not_started)?))
    }
}
