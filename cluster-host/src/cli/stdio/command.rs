//! Runs a command such as `status` for the parent process, whose daemon has neither a socket nor a config file.
//!
//! The command is this program again. It reaches the daemon through a socket that exists only while it runs.

use std::{
    fs::Permissions, future::pending, os::unix::fs::PermissionsExt as _, path::PathBuf, process::Stdio,
    sync::Arc,
};

use anyhow::{Context as _, bail, ensure};
use serde::Serialize;
use tokio::{io::AsyncWriteExt as _, process::Command};

use super::start::Settings;
use crate::{
    api::{self, Limits},
    cli::Exit,
    host::HostHandle,
    net::{ListenAddress, Listener},
    platform,
};

/// The commands that only look, and that end by themselves.
const COMMANDS: [&str; 7] = ["status", "explain", "doctor", "members", "services", "topologies", "secrets"];

/// What `doctor` needs in order to see the setup as the daemon does.
#[derive(Debug)]
pub(in crate::cli) struct Setup {
    pub(in crate::cli) settings: Settings,
    pub(in crate::cli) plugin_directories: Vec<PathBuf>,
}

/// The `output` message.
#[derive(Debug, Serialize)]
#[serde(tag = "type", rename = "output")]
pub(super) struct Output {
    id: u64,
    /// The command's exit code.
    status: i32,
    /// Its standard output, followed by its standard error.
    text: String,
}

pub(super) async fn run(host: HostHandle, setup: &Setup, id: u64, arguments: &[String]) -> Output {
    match run_with_socket(host, setup, arguments).await {
        Ok(output) => {
            let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            Output { id, status: output.status.code().unwrap_or(Exit::Negative as i32), text }
        }
        Err(error) => Output { id, status: Exit::Usage as i32, text: format!("cluster-host: {error:#}\n") },
    }
}

async fn run_with_socket(
    host: HostHandle,
    setup: &Setup,
    arguments: &[String],
) -> anyhow::Result<std::process::Output> {
    let name = arguments.first().map_or("", String::as_str);
    ensure!(COMMANDS.contains(&name), "{name:?} can't run here; use one of {}", COMMANDS.join(", "));

    let directory = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
    let directory =
        directory.context("cannot create a directory for the socket; set TMPDIR to a writable one")?;
    let address = ListenAddress::Unix(directory.path().join("api.sock"));
    let listener = Listener::bind(&address)?;

    let mut command = Command::new(platform::this_program()?);
    command.arg0("cluster-host").args(arguments).env("CLUSTER_HOST_API", address.to_string());
    command.env_remove("CLUSTER_HOST_INSTANCE").env_remove("CLUSTER_HOST_TOKEN_FILE");
    let mut input = Vec::new();
    if name == "doctor" {
        command.arg("--stdio");
        for directory in &setup.plugin_directories {
            command.arg("--plugins").arg(directory);
        }
        // The settings contain secrets, so they go through a pipe.
        input = serde_json::to_vec(&setup.settings)?;
    }

    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().context("cannot start the command")?;
    let finished = async {
        if let Some(mut stdin) = child.stdin.take() {
            // After a usage error, the command exits without reading, and its output says why.
            let _unread = stdin.write_all(&input).await;
        }
        child.wait_with_output().await
    };
    tokio::select! {
        output = finished => Ok(output?),
        served = api::serve(listener, Arc::new(host), Limits::default(), pending()) => bail!("the API stopped: {served:?}"),
    }
}
