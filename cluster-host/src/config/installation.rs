//! The systemd services' config files, and their user.

use std::{
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use cluster_client::Instance;
use nix::unistd::User;

use super::{LoadedConfig, problems::Problems, settings::SYSTEM_DIRECTORY};

/// The user that the systemd services run as.
pub(crate) const SERVICE_USER: &str = "cluster-host";

/// Returns the config file of the main systemd service, or of `cluster-host@INSTANCE`.
pub(crate) fn system_file(instance: Option<&Instance>) -> PathBuf {
    let name = instance.map_or_else(|| "cluster".to_owned(), ToString::to_string);
    Path::new(SYSTEM_DIRECTORY).join(format!("{name}.toml"))
}

/// Returns the instance whose [`system_file`] this is.
pub(crate) fn daemon_name_of(path: &Path) -> Option<String> {
    let name = path.strip_prefix(SYSTEM_DIRECTORY).ok()?.to_str()?.strip_suffix(".toml")?;
    (path != system_file(None)).then(|| name.to_owned())
}

pub(super) fn warn_about_installation(loaded: &LoadedConfig, warnings: &mut Problems) {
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
