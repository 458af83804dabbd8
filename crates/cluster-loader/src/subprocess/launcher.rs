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
    time::Duration,
};

use cluster_sdk::{
    ConfigError, ExportKind, LocalNode, StrategyProperties,
    host::{CallDecoder, Export, HostCallbacks, InstanceArgs, PluginError},
};
use rustix::{
    cmsg_space,
    net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg},
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{
    ARGUMENT,
    frame::to_frame,
    inherited_fds::switch_user,
    instance::ProcessInstance,
    limits::Limits,
    message::{Init, PluginId, Request, StartRequest, ToPlugin, to_json},
    not_started,
    questions::Questions,
    session::{Dispatcher, RunningProcess},
    user::User,
};
use crate::{
    InstanceHandle, Plugin, error::LoadError, isolation::ProcessConfig, loader::shared_copy::open_shared,
    source::Source,
};

/// How many keep-alives are sent per `hang_after`.
const KEEP_ALIVES: u32 = 4;
/// The longest time between two keep-alives. A new node may not be ready until its plugin's second one has arrived.
const KEEP_ALIVE_INTERVAL_MAX: Duration = Duration::from_millis(2_500);

/// A plugin that runs in separate processes.
#[derive(Debug)]
pub(crate) struct Launcher {
    program: PathBuf,
    plugin: PluginId,
    /// A sealed copy of the checked file, so that every process loads the same code.
    copy: Option<Arc<File>>,
    user: Option<User>,
    process: ProcessConfig,
    questions: Arc<Questions>,
}

impl Launcher {
    /// Opens a checked copy of the plugin file. None of its code runs.
    pub(crate) fn new(
        program: &Path,
        source: Source<'_>,
        process: ProcessConfig,
        questions: Arc<Questions>,
    ) -> Result<Self, LoadError> {
        let user = process.user.as_deref().map(|name| {
            User::find(name)
                .map_err(|message| LoadError::Isolation(format!("{source}: user {name:?}: {message}")))
        });
        let (plugin, copy) = match source {
            Source::Builtin(builtin) => (PluginId::Builtin(builtin.manifest.name.clone()), None),
            // The path is only for display, and messages can't carry paths that aren't UTF-8.
            Source::File(plugin) => (
                PluginId::File(plugin.path.to_string_lossy().into_owned().into()),
                Some(open_shared(plugin)?),
            ),
        };

        Ok(Self { program: program.to_owned(), plugin, copy, user: user.transpose()?, process, questions })
    }

    /// Prepares a process. Returns its command and its socket, which already holds the first message.
    ///
    /// The command owns the other end of the socket, so drop it after spawning. Until then, the socket won't
    /// close when the process exits.
    fn command(&self, label: &str) -> io::Result<(Command, UnixStream)> {
        let (ours, theirs) = UnixStream::pair()?;
        self.send_init(&ours)?;

        let mut command = Command::new(&self.program);
        command.arg0(format!("cluster-host: {label}")).arg(ARGUMENT).stdin(OwnedFd::from(theirs));

        // With or without another user, the process gets its own group, so that killing it also kills whatever it
        // starts.
        if let Some(User { uid, gid }) = self.user {
            // Another user mustn't get the secrets in the daemon's environment.
            command.env_clear().envs(self.process.environment().variables());
            switch_user(&mut command, uid, gid)?;
        } else {
            command.envs(&self.process.env.0).process_group(0);
        }
        Ok((command, ours))
    }

    fn send_init(&self, socket: &UnixStream) -> io::Result<()> {
        let init = Init { plugin: self.plugin.clone(), limits: Limits::of(&self.process) };
        let frame = to_frame(&ToPlugin::Init(init));

        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        let file = self.copy.as_ref().map(|copy| [copy.as_fd()]);
        if let Some(file) = &file {
            ancillary.push(SendAncillaryMessage::ScmRights(file));
        }

        // Nobody is reading yet, so waiting for room in the socket would block forever.
        let sent = sendmsg(socket, &[IoSlice::new(&frame)], &mut ancillary, SendFlags::DONTWAIT)?;
        if sent == frame.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
    }

    /// Has the plugin's process for questions answer one.
    fn request<T: DeserializeOwned>(&self, request: &Request) -> Result<T, PluginError> {
        self.questions.ask(request, &self.process, || self.command("request"))
    }

    fn start_process(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> io::Result<ProcessInstance> {
        let (mut command, socket) = self.command(&start.topology)?;
        let (output, written) = io::pipe()?;
        command.stdout(written.try_clone()?).stderr(written);
        socket.set_nonblocking(true)?;

        let receiver = Arc::new(CallDecoder::new(host));
        let config = self.process.clone();
        let instance = ProcessInstance::start(&start.topology, Arc::clone(&receiver), move || {
            let process = tokio::process::Command::from(command).kill_on_drop(true).spawn()?;
            let socket = tokio::net::UnixStream::from_std(socket)?;
            let dispatcher = Dispatcher::new(receiver, process.id(), &config);
            RunningProcess::new(process, socket, output.into(), dispatcher)
        })?;

        let keep_alive = KEEP_ALIVE_INTERVAL_MAX.min(self.process.hang_after.get() / KEEP_ALIVES);
        let request = Request::Start(Box::new(StartRequest::new(start, keep_alive)));
        instance.send(&ToPlugin::Request(&to_json(&request)));
        Ok(instance)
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

    fn properties(
        &self,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<StrategyProperties, PluginError> {
        let request =
            Request::Properties { name: name.to_owned(), config: config.clone(), local: local.clone() };
        self.request(&request)
    }

    fn start(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> Result<InstanceHandle, PluginError> {
        self.questions.end();
        Ok(Box::new(self.start_process(start, host).map_err(not_started)?))
    }
}
