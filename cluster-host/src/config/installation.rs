//! Detects conflicts between a config file and the systemd services' other files or their user.

use std::{os::unix::fs::MetadataExt as _, path::Path};

use nix::unistd::User;

use super::{Config, LoadedConfig, problems::Problems, settings::SYSTEM_DIRECTORY};
use crate::platform;

const MAIN_FILE: &str = "cluster.toml";
/// The user that the systemd services run as.
pub(crate) const SERVICE_USER: &str = "cluster-host";
pub(crate) const COPY_HELP: &str = "for a second service, change `service` and `port` in [node], or add a table such as [services.api] to cluster.toml; for a second instance of the same service, set its own `name` and `port`";

/// Which part of `[node]` was left unchanged in a copy of the main file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Copied {
    Name,
    Address,
}

/// Compares an additional service's file with the main file.
pub(crate) fn copied(loaded: &LoadedConfig) -> Option<Copied> {
    let file = std::path::absolute(loaded.file()).ok()?;
    if !file.starts_with(SYSTEM_DIRECTORY) || file.ends_with(MAIN_FILE) || file.extension()? != "toml" {
        return None;
    }
    let main = Config::load(&file.with_file_name(MAIN_FILE), &platform::variable).ok()?.config;
    if loaded.config.cluster != main.cluster {
        return None;
    }

    match (loaded.config.node.as_ref()?, main.node?) {
        (own, main) if own.name == main.name => Some(Copied::Name),
        (own, main) if own.port.is_some() && own.addresses == main.addresses => Some(Copied::Address),
        _ => None,
    }
}

pub(super) fn warn_about_installation(loaded: &LoadedConfig, warnings: &mut Problems) {
    match copied(loaded) {
        Some(Copied::Name) => {
            warnings.add_with_help("node", format!("is the same node as in {MAIN_FILE}"), COPY_HELP);
        }
        Some(Copied::Address) => {
            warnings.add_with_help("node.port", format!("is the same port as in {MAIN_FILE}"), COPY_HELP);
        }
        None => {}
    }
    for file in loaded.config.secret.iter().filter_map(|secret| secret.path()) {
        if file.starts_with(SYSTEM_DIRECTORY) && is_closed_to_service(file) {
            let message = format!("the systemd service cannot read {}", file.display());
            warnings.add_with_help(
                "secret",
                message,
                &format!("run 'chown {SERVICE_USER} {}'", file.display()),
            );
        }
    }
}

fn is_closed_to_service(file: &Path) -> bool {
    let (Ok(Some(user)), Ok(file)) = (User::from_name(SERVICE_USER), file.metadata()) else { return false };
    let readers = if file.gid() == user.gid.as_raw() { 0o044 } else { 0o004 };
    file.uid() != user.uid.as_raw() && file.mode() & readers == 0
}
