//! Tracks the files and Unix sockets that a plugin process may use because its configuration names them.
//!
//! The process runs in a Landlock sandbox, which only lets it open the paths that had a rule when it started.
//! A rule belongs to a file rather than its path, and can't be added later. So the process has to restart
//! when such a file appears or is replaced, as a rotated secret is. Allowing the whole directory would avoid
//! that, but expose everything else in it.
//!
//! This module also explains a plugin's "permission denied" errors, which the sandbox may have caused.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use cluster_sdk::Reason;
use serde_json::Value;

use super::hidden_paths::subtract;
use crate::{isolation::ProcessConfig, platform};

/// How often the files are polled. Unlike a watch, polling also works on network file systems.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How many paths are polled.
const WATCHED_MAX: usize = 256;
/// Files that the system replaces at run time. The rule for `/etc` normally covers them. But
/// [hiding](super::hidden_paths) a secret there leaves each file with a rule of its own, which a replacement
/// loses.
const RESOLVER_FILES: [&str; 3] = ["/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf"];
/// The text of `EACCES`. Landlock denials look like any other, and plugins only pass on text.
const DENIED: &str = "permission denied";

/// One plugin process's paths, as they were when it started.
#[derive(Debug, Clone)]
pub(super) struct Files {
    /// Strings in the configuration that could be paths, and what each pointed to.
    named: Identities,
    /// The same for the `read` and `write` options.
    read: Identities,
    write: Identities,
    /// Paths that the process may read even if its configuration does not name them.
    granted: Arc<[PathBuf]>,
}

/// Paths, each with the file that it named when the process started.
type Identities = Arc<[(PathBuf, Option<Identity>)]>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Identity {
    device: u64,
    inode: u64,
    is_file: bool,
    /// When the file was created, if it's a socket.
    socket_created: Option<SystemTime>,
}

impl Files {
    /// Examines the paths in a config and an environment. Relative ones start at the working directory.
    pub(super) fn new<'a>(
        config: &'a Value,
        variables: impl Iterator<Item = &'a str>,
        process: &ProcessConfig,
        hidden: &[PathBuf],
    ) -> Self {
        let look = |path: &Path| (path.to_owned(), identity(path));

        // A file that the config names may only appear later, so remember its path even if it's missing.
        let mut named = Vec::new();
        for text in strings(config) {
            // Docker and gRPC write a socket as a URL.
            let text = text.strip_prefix("unix://").or_else(|| text.strip_prefix("unix:")).unwrap_or(text);
            let (path, identity) = look(text.as_ref());
            if identity.is_some() || can_be_path(text) {
                named.push((path, identity));
            }
        }
        named.extend(variables.map(|text| look(text.as_ref())).filter(|(_, it)| is_file(*it)));
        if hidden.iter().any(|path| path.exists()) {
            named.extend(RESOLVER_FILES.map(|path| look(path.as_ref())));
        }

        let granted =
            subtract([&*process.read, &process.write, &platform::system_paths()].concat(), hidden).into();

        // Only the first `WATCHED_MAX` are polled, so put the existing files first.
        named.sort_by_key(|(_, identity)| identity.is_none());
        let all = |paths: &[PathBuf]| paths.iter().map(|path| look(path)).collect();
        Self { named: named.into(), read: all(&process.read), write: all(&process.write), granted }
    }

    /// Returns the paths that the process may read. Naming a directory in the config doesn't grant it.
    pub(super) fn readable(&self) -> Vec<PathBuf> {
        let files = self.named.iter().filter(|(_, identity)| is_file(*identity));
        files.chain(&*self.read).map(|(path, _)| path.clone()).collect()
    }

    /// Returns the sockets that the config or `read` names. A daemon's API would let the plugin drain the node, so its
    /// `own` sockets are left out, and so are those with the name that daemons use by default.
    pub(super) fn sockets(&self, own: &[PathBuf]) -> Vec<PathBuf> {
        let own = Vec::from_iter(own.iter().map(|path| identity(path)));
        let mut sockets = Vec::new();
        for (path, identity) in self.named.iter().chain(&*self.read) {
            if is_socket(*identity) && !own.contains(identity) && !has_our_name(path) {
                sockets.push(path.clone());
            }
        }
        sockets
    }

    /// Returns all paths below which the process may read.
    fn allowed(&self) -> Vec<PathBuf> {
        [&*self.readable(), &self.granted].concat()
    }

    /// Waits until the process loses access to a path, and returns that path.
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

    /// Returns a path that now leads to a different file. A missing file needs no new rule, and neither does
    /// one in an allowed directory.
    pub(super) fn replaced(&self) -> Option<PathBuf> {
        for (path, before) in self.named.iter().take(WATCHED_MAX) {
            let now = identity(path);
            // A server replaces its socket whenever it restarts.
            if now != *before && is_socket(now) {
                return Some(path.clone());
            }
            if now == *before || !is_file(now) {
                continue;
            }

            let directories = Vec::from_iter(self.granted.iter().filter(|path| path.is_dir()).cloned());
            if !is_within(path, &directories) {
                return Some(path.clone());
            }
        }

        for (path, before) in self.read.iter().chain(&*self.write) {
            let now = identity(path);
            if now.is_some() && now != *before {
                return Some(path.clone());
            }
        }
        None
    }

    /// Returns the paths that a problem is probably about.
    fn suspects<'a>(&'a self, message: &'a str) -> Vec<&'a Path> {
        // The best clue is a path in the message itself.
        let mut suspects = Vec::new();
        for word in message.split([' ', '"', '\'', '`', '(', ')']) {
            let path = Path::new(word.trim_end_matches([':', ',', ';']));
            if path.exists() || is_in_directory(path) {
                suspects.push(path);
            }
        }

        // Failing that, suspect the directories in the config, since only named files are granted.
        if suspects.is_empty() {
            for (path, identity) in &*self.named {
                if identity.is_some_and(|it| !it.is_file && it.socket_created.is_none())
                    && !is_within(path, &self.allowed())
                {
                    suspects.push(path);
                }
            }
        }
        suspects
    }

    /// Adds the likely path, and the option that would allow it, to a problem that the sandbox may have
    /// caused.
    pub(super) fn explain(&self, reason: Reason) -> Reason {
        let candidates = self.suspects(reason.message());

        // If the daemon can't open the path either, its permissions are to blame and not the sandbox.
        if candidates
            .iter()
            .any(|path| path.exists() && !is_socket(identity(path)) && File::open(path).is_err())
        {
            return reason;
        }

        if candidates.iter().any(|path| is_socket(identity(path)) && has_our_name(path)) {
            return reason
                .with_help("the sandbox blocks sockets named cluster-host…, which may be a daemon's API");
        }

        let readable = self.allowed();
        let writable: Vec<_> = self.write.iter().map(|(path, _)| path.clone()).collect();
        let mut to_read = Vec::new();
        let mut to_write = Vec::new();
        for path in candidates.into_iter().filter(|path| !is_within(path, &writable)) {
            if !path.exists() {
                // Creating a file needs its directory.
                to_write.extend(path.parent());
            } else if is_within(path, &readable) && !is_socket(identity(path)) {
                to_write.push(path);
            } else {
                to_read.push(path);
            }
        }

        // If the process may read all of them, it must have tried to write.
        let (option, paths) = if to_read.is_empty() { ("write", to_write) } else { ("read", to_read) };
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

/// Whether a problem could be the sandbox denying access.
pub(super) fn is_denial(message: &[u8]) -> bool {
    message.windows(DENIED.len()).any(|part| part.eq_ignore_ascii_case(DENIED.as_bytes()))
        && platform::has_sandbox()
}

fn identity(path: &Path) -> Option<Identity> {
    let metadata = fs::metadata(path).ok()?;
    let is_socket = metadata.file_type().is_socket();
    // A new socket often gets the inode number of the one that it replaces.
    let created = is_socket.then(|| metadata.modified().ok()).flatten();
    Some(Identity {
        device: metadata.dev(),
        inode: metadata.ino(),
        is_file: metadata.is_file(),
        socket_created: created,
    })
}

/// Whether a socket has a name that daemons use by default.
fn has_our_name(path: &Path) -> bool {
    let real = path.canonicalize().unwrap_or_default();
    real.file_name().is_none_or(|name| name.as_encoded_bytes().starts_with(b"cluster-host"))
}

fn is_socket(identity: Option<Identity>) -> bool {
    identity.is_some_and(|identity| identity.socket_created.is_some())
}

fn is_file(identity: Option<Identity>) -> bool {
    identity.is_some_and(|identity| identity.is_file)
}

/// Whether a string could be the path of a file that appears later. This only serves to save polls.
fn can_be_path(text: &str) -> bool {
    !text.is_empty() && !text.contains("://") && !text.contains(['\n', '@'])
}

fn is_in_directory(path: &Path) -> bool {
    path.parent().is_some_and(Path::is_dir)
}

/// Whether a path, or its nearest existing ancestor, is below one of `allowed`.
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
