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
    cli::{self, Exit},
    host::HostHandle,
    net::{ListenAddress, Listener},
    platform,
};

/// The commands that can run here. They end by themselves, and change nothing that the parent process keeps for the
/// daemon's next start, as a drain would.
const COMMANDS: [&str; 11] = [
    "status",
    "explain",
    "doctor",
    "members",
    "services",
    "topologies",
    "events",
    "secrets",
    "forget",
    "strategies",
    "plugins",
];
/// Those of them that read the plugin directories.
const PLUGIN_COMMANDS: [&str; 3] = ["doctor", "strategies", "plugins"];

/// What a command needs in order to see the setup as the daemon does.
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
    let name = allowed_command(arguments)?;

    let directory = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
    let directory =
        directory.context("cannot create a directory for the socket; set TMPDIR to a writable one")?;
    let address = ListenAddress::Unix(directory.path().join("api.sock"));
    let listener = Listener::bind(&address)?;

    let mut command = Command::new(platform::this_program()?);
    command.arg0("cluster-host").args(arguments).env("CLUSTER_HOST_API", address.to_string());
    command.env_remove("CLUSTER_HOST_INSTANCE").env_remove("CLUSTER_HOST_TOKEN_FILE");
    if PLUGIN_COMMANDS.contains(&name) {
        for directory in &setup.plugin_directories {
            command.arg("--plugins").arg(directory);
        }
    }
    let mut input = Vec::new();
    if name == "doctor" {
        command.arg("--stdio");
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

/// Returns the name of the command, or why it can't run here.
fn allowed_command(arguments: &[String]) -> anyhow::Result<&str> {
    let name = arguments.first().map_or("", String::as_str);
    ensure!(COMMANDS.contains(&name), "{name:?} can't run here; use one of {}", COMMANDS.join(", "));

    // If the arguments are invalid or ask for help, the command only prints that.
    let Ok(line) = cli::command().no_binary_name(true).try_get_matches_from(arguments) else {
        return Ok(name);
    };
    match line.subcommand() {
        Some(("events", options)) if options.get_flag("follow") => {
            bail!("`events --follow` can't run here, because it never ends; leave out --follow")
        }
        Some(("plugins", options)) if options.subcommand_name().is_some_and(|it| it != "list") => {
            bail!("of the `plugins` commands, only `plugins list` can run here; run the others in a shell")
        }
        _ => Ok(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(line: &str) -> bool {
        allowed_command(&Vec::from_iter(line.split_whitespace().map(str::to_owned))).is_ok()
    }

    #[test]
    fn only_commands_that_end_and_leave_the_local_node_alone_are_allowed() {
        for line in ["forget a@h", "strategies gossip", "plugins", "plugins list --json", "events --since 0"]
        {
            assert!(is_allowed(line), "{line}");
        }
        for line in ["", "run", "drain", "events --json --follow", "plugins new x", "plugins test x.so"] {
            assert!(!is_allowed(line), "{line}");
        }
    }
}
