//! Finds secrets that protect nothing. Messages never include a secret's value, file or variable.

use std::{os::unix::fs::MetadataExt as _, path::Path};

use cluster_sdk::{
    Secret, SecretError,
    config::{OneOrMany, key_path, one_or_many},
};
use libcluster_engine::{UNPROTECTED, limits::SECRET_BYTES_MIN};
use schemars::schema_for;

use super::{
    LoadedConfig, TopologyConfig, failure_detector::default_cookie, file_rules::FileRules,
    problems::Problems, settings::SYSTEM_DIRECTORY, topology,
};

/// Strategy options that hold a credential issued by another system.
const CREDENTIAL_KEYS: [&str; 3] = ["password", "bearer", "token"];
const KEYGEN_HELP: &str =
    "create a file with 'cluster-host keygen FILE', and write secret = { file = \"FILE\" }";
const OTHERS_READ: u32 = 0o004;

/// Adds an error for each secret that protects less than it seems to.
pub(super) fn validate(loaded: &LoadedConfig, errors: &mut Problems) {
    check_values(loaded, errors);
    check_topologies(loaded, errors);
    check_line_ends(loaded, errors);
}

/// Refuses CRLF inside the `secret` of a strategy that would otherwise take the cluster's.
fn check_line_ends(loaded: &LoadedConfig, errors: &mut Problems) {
    for (path, secret) in of_strategies(loaded, "secret", |topology| topology.properties.needs_secret) {
        if let Err(error @ SecretError::CarriageReturn(_)) = secret.reveal_shared() {
            errors.add(path, error.to_string());
        }
    }
}

/// Refuses a secret that is just the name of its source.
fn check_values(loaded: &LoadedConfig, errors: &mut Problems) {
    let credentials = CREDENTIAL_KEYS.into_iter().flat_map(|key| of_strategies(loaded, key, |_| true));
    for (path, secret) in of_cluster(loaded).into_iter().chain(credentials) {
        let value = match secret.reveal() {
            Ok(value) => value,
            Err(error @ SecretError::UnexpandedIn(_)) => {
                errors.add(path, error.to_string());
                continue;
            }
            // The secret may only be readable by the daemon, or may appear later.
            Err(_) => continue,
        };
        let is_inline = secret.is_inline();

        if is_inline && is_variable(&value) {
            let help = "write { env = \"NAME\" } or { file = \"PATH\" }";
            errors.add_with_help(path, "is a placeholder, not its value", help);
        } else if is_inline && is_path(value.trim_start_matches("file:"), loaded.file()) {
            errors.add_with_help(path, "is the path of a file, not its content", "write { file = \"PATH\" }");
        }
    }
}

/// Refuses a strategy that would let nodes in without the cluster's secret. Passing the secret on to it instead would
/// silently cut it off from libcluster nodes that have none.
fn check_topologies(loaded: &LoadedConfig, errors: &mut Problems) {
    for (name, topology) in &loaded.config.topologies {
        if !loaded.config.secret.is_empty() && topology.properties.is_unauthenticated {
            errors.add_with_help(
                key_path(&topology::path(name), "strategy"),
                UNPROTECTED,
                "use `authenticated_gossip`, or set `secret` in `config`; to keep accepting nodes without a secret, move \
                 the top-level `secret` into `failure_detector`",
            );
        }
    }
}

pub(super) fn warn_about_secrets(loaded: &LoadedConfig, warnings: &mut Problems) {
    for (path, secret) in of_cluster(loaded).into_iter().chain(cookies(loaded)) {
        if secret.reveal().is_ok_and(|value| value.len() < SECRET_BYTES_MIN) {
            // The Elixir package writes the Erlang cookie into the other keys.
            let is_chosen = path == "secret" || loaded.is_written(&path);
            let origin = if is_chosen { "" } else { "is the Erlang cookie unless you set it, and " };
            let message = format!("{origin}has fewer than {SECRET_BYTES_MIN} bytes, so it can be guessed");
            warnings.add_with_help(&path, message, KEYGEN_HELP);
        }
        // Elsewhere, a directory or a container may protect the file.
        if let Some(file) = secret.path().filter(|file| file.starts_with(SYSTEM_DIRECTORY))
            && file.metadata().is_ok_and(|it| it.mode() & OTHERS_READ != 0)
        {
            let message = "every user on this machine can read its file";
            warnings.add_with_help(&path, message, "make the daemon's user its owner, with mode 400");
        }
    }
}

/// Returns the secrets that the daemons share, each with its config key.
fn of_cluster(loaded: &LoadedConfig) -> Vec<(String, Secret)> {
    let common = &loaded.config.secret;
    let of_detector = loaded.config.failure_detector.iter().flat_map(|detector| &detector.secret);
    let of_detector = of_detector.map(|it| ("failure_detector.secret".to_owned(), it.clone()));
    let overrides =
        of_detector.chain(of_strategies(loaded, "secret", |_| true)).filter(|(_, it)| !common.contains(it));
    common.iter().map(|it| ("secret".to_owned(), it.clone())).chain(overrides).collect()
}

/// Returns the Erlang cookies that stand in for a missing secret, each with that secret's config key.
fn cookies(loaded: &LoadedConfig) -> Vec<(String, Secret)> {
    let mut cookies = Vec::new();
    if loaded.config.failure_detector.as_ref().is_some_and(|detector| detector.secret.is_empty()) {
        cookies.push(("failure_detector.secret".to_owned(), default_cookie()));
    }
    for (name, topology) in &loaded.config.topologies {
        let path = format!("{}.config.secret", topology::path(name));
        cookies.extend(topology.cookie().map(|cookie| (path, cookie)));
    }
    cookies
}

fn of_strategies(
    loaded: &LoadedConfig,
    key: &str,
    is_wanted: fn(&TopologyConfig) -> bool,
) -> Vec<(String, Secret)> {
    let mut found = Vec::new();
    for (name, topology) in loaded.config.topologies.iter().filter(|(_, topology)| is_wanted(topology)) {
        let Some(mut value) = topology.config.get(key).cloned() else { continue };
        if let Some(directory) = &topology.config.directory {
            FileRules::apply(directory, false, schema_for!(OneOrMany<Secret>).as_value(), &mut value);
        }
        let secrets = one_or_many::<_, Secret>(value).ok();
        let path = format!("{}.config.{key}", topology::path(name));
        found.extend(secrets.into_iter().flatten().map(|secret| (path.clone(), secret)));
    }
    found
}

/// Whether `text` is a shell's `$NAME` or `$(…)`, or a template's `{{ … }}`. A random password would be mixed-case.
fn is_variable(text: &str) -> bool {
    if [("$(", ")"), ("{{", "}}")].iter().any(|(open, close)| text.starts_with(open) && text.ends_with(close))
    {
        return true;
    }
    let name = text.strip_prefix('$').unwrap_or_default();
    let has_only = |is_letter: fn(&char) -> bool| {
        name.chars().all(|it| is_letter(&it) || it.is_ascii_digit() || it == '_')
    };
    !name.is_empty() && (has_only(char::is_ascii_uppercase) || has_only(char::is_ascii_lowercase))
}

/// Whether `text` names a file, or a path inside a directory. Base64 can start with a slash, so the root doesn't count.
fn is_path(text: &str, config: &Path) -> bool {
    let path = Path::new(text);
    let mut directories = path.ancestors().skip(1).filter(|it| it.parent().is_some());
    path.is_file()
        || config.with_file_name("").join(path).is_file()
        || (path.is_absolute() && directories.any(Path::is_dir))
}
