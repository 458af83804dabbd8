//! Files that a plugin process may read because its configuration names them.
//!
//! A rule of Landlock belongs to a file, not to its path, and cannot be added later. So the process needs a restart
//! when such a file is replaced, or appears. Allowing the directory instead would expose its other files.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use cluster_sdk::Reason;
use serde_json::Value;

use super::hidden_paths::subtract;
use crate::{isolation::ProcessConfig, platform};

/// Time between two checks of the files. Unlike a watch, this also works in network file systems.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Limit of the paths that are checked repeatedly.
const WATCHED_MAX: usize = 256;
/// Files that the system replaces. If a secret is below `/etc`, each file there has a rule of its own.
const RESOLVER_FILES: [&str; 3] = ["/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf"];
/// Text of `EACCES`. The kernel reports a refusal of Landlock in no other way, and plugins pass only text on.
const DENIED: &str = "permission denied";

/// The paths of one plugin process, as they were at its start.
#[derive(Debug, Clone)]
pub(super) struct Files {
    /// Strings of the configuration that can be paths, and what each one was.
    named: Arc<[(PathBuf, Option<Identity>)]>,
    /// The same for the options `read` and `write`.
    read: Arc<[(PathBuf, Option<Identity>)]>,
    write: Arc<[(PathBuf, Option<Identity>)]>,
    /// Paths that the process may read even if its configuration does not name them.
    granted: Arc<[PathBuf]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Identity {
    device: u64,
    inode: u64,
    is_file: bool,
}

impl Files {
    /// Looks at the paths in a config and in an environment. Relative ones start at the working directory.
    pub(super) fn new<'a>(
        config: &'a Value,
        variables: impl Iterator<Item = &'a str>,
        process: &ProcessConfig,
        hidden: &[PathBuf],
    ) -> Self {
        let look = |path: &Path| (path.to_owned(), identity(path));
        let of_config = strings(config).into_iter().map(|text| (look(text.as_ref()), can_be_path(text)));
        let of_config =
            of_config.filter(|((_, identity), can_be)| identity.is_some() || *can_be).map(|(path, _)| path);
        let of_variables = variables.map(|text| look(text.as_ref())).filter(|(_, it)| is_file(*it));
        let mut named: Vec<_> = of_config.chain(of_variables).collect();
        if hidden.iter().any(|path| path.exists()) {
            named.extend(RESOLVER_FILES.map(|path| look(path.as_ref())));
        }
        let granted =
            subtract([&*process.read, &process.write, &platform::system_paths()].concat(), hidden).into();
        named.sort_by_key(|(_, identity)| identity.is_none());
        let all = |paths: &[PathBuf]| paths.iter().map(|path| look(path)).collect();
        Self { named: named.into(), read: all(&process.read), write: all(&process.write), granted }
    }

    /// Returns the paths that the process may read. A directory in the configuration is not one of them.
    pub(super) fn readable(&self) -> Vec<PathBuf> {
        let files = self.named.iter().filter(|(_, identity)| is_file(*identity));
        files.chain(&*self.read).map(|(path, _)| path.clone()).collect()
    }

    /// Returns all paths below which the process may read.
    fn allowed(&self) -> Vec<PathBuf> {
        [&*self.readable(), &self.granted].concat()
    }

    /// Waits until the process has lost its access to a path, and returns the path.
    pub(super) async fn replacement(self) -> PathBuf {
        while platform::has_sandbox()
            && !(self.named.is_empty() && self.read.is_empty() && self.write.is_empty())
        {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let files = self.clone();
            // A file system can hang.
            if let Ok(Some(path)) = tokio::task::spawn_blocking(move || files.replaced()).await {
                return path;
            }
        }
        std::future::pending().await
    }

    /// Returns a path that is now another file. A missing file needs no new rule, nor does one in an allowed directory.
    pub(super) fn replaced(&self) -> Option<PathBuf> {
        let is_new = |(path, before): &(PathBuf, _)| identity(path).filter(|now| Some(*now) != *before);
        let named = self.named.iter().take(WATCHED_MAX).filter(|entry| is_file(is_new(entry)));
        let directories = || Vec::from_iter(self.granted.iter().filter(|path| path.is_dir()).cloned());
        let named = named.filter(|(path, _)| !is_within(path, &directories()));
        let listed = self.read.iter().chain(&*self.write).filter(|entry| is_new(entry).is_some());
        named.chain(listed).map(|(path, _)| path.clone()).next()
    }

    /// Adds the probable path and the option to a problem that the sandbox can have caused.
    pub(super) fn explain(&self, reason: Reason) -> Reason {
        let in_message = reason.message().split([' ', '"', '\'', '`', '(', ')']);
        let in_message = in_message.map(|word| Path::new(word.trim_end_matches([':', ',', ';'])));
        let in_message: Vec<_> = in_message.filter(|path| path.exists() || is_in_directory(path)).collect();
        // The process may read each named file, but no named directory.
        let in_config = self.named.iter().filter(|(_, it)| it.is_some_and(|it| !it.is_file));
        let in_config =
            in_config.map(|(path, _)| path.as_path()).filter(|path| !is_within(path, &self.allowed()));
        let candidates = if in_message.is_empty() { in_config.collect() } else { in_message };
        // If the daemon cannot open a path either, its own permissions are the cause.
        if candidates.iter().any(|path| path.exists() && File::open(path).is_err()) {
            return reason;
        }
        let readable = self.allowed();
        let writable: Vec<_> = self.write.iter().map(|(path, _)| path.clone()).collect();
        let unwritable = || candidates.iter().copied().filter(|path| !is_within(path, &writable));
        let unreadable: Vec<_> =
            unwritable().filter(|path| path.exists() && !is_within(path, &readable)).collect();
        let unwritable =
            unwritable().filter_map(|path| if path.exists() { Some(path) } else { path.parent() });
        let (option, paths) =
            if unreadable.is_empty() { ("write", unwritable.collect()) } else { ("read", unreadable) };
        let paths: BTreeSet<_> =
            paths.iter().map(|path| format!("{:?}", path.display().to_string())).collect();
        let paths = Vec::from_iter(paths).join(", ");
        if paths.is_empty() {
            let help = "the plugin does not name a path; if it is refused a file, add that to \
                        isolation = { process = { read = […] } }, or to `write`";
            return reason
                .map_message(|message| format!("{message}; the plugin runs in a sandbox"))
                .with_help(help);
        }
        let more = if option == "read" { "; use `write` if the plugin also writes there" } else { "" };
        let help = format!(
            "set isolation = {{ process = {{ {option} = [{paths}] }} }}, for a strategy in `opts`{more}"
        );
        let refusal = |message: &str| {
            format!("{message}; the sandbox of the plugin does not allow it to {option} {paths}")
        };
        reason.map_message(refusal).with_help(help)
    }
}

/// Whether a problem can be a refusal of the sandbox.
pub(super) fn is_denial(message: &[u8]) -> bool {
    message.windows(DENIED.len()).any(|part| part.eq_ignore_ascii_case(DENIED.as_bytes()))
        && platform::has_sandbox()
}

fn identity(path: &Path) -> Option<Identity> {
    let metadata = fs::metadata(path).ok()?;
    Some(Identity { device: metadata.dev(), inode: metadata.ino(), is_file: metadata.is_file() })
}

fn is_file(identity: Option<Identity>) -> bool {
    identity.is_some_and(|identity| identity.is_file)
}

/// Whether a string can be the path of a file that appears later. This only saves checks.
fn can_be_path(text: &str) -> bool {
    !text.is_empty() && !text.contains("://") && !text.contains(['\n', '@'])
}

fn is_in_directory(path: &Path) -> bool {
    path.parent().is_some_and(Path::is_dir)
}

fn is_within(path: &Path, allowed: &[PathBuf]) -> bool {
    let Some(path) = path.ancestors().find_map(|path| path.canonicalize().ok()) else { return false };
    allowed.iter().filter_map(|root| root.canonicalize().ok()).any(|root| path.starts_with(root))
}

/// Returns all strings in a config.
fn strings(config: &Value) -> Vec<&str> {
    match config {
        Value::String(string) => vec![string],
        Value::Array(items) => items.iter().flat_map(strings).collect(),
        Value::Object(map) => map.values().flat_map(strings).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}
