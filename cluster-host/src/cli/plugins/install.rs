//! `cluster-host plugins install`, `rollback` and `remove`.

use std::{collections::HashSet, io::Write, path::PathBuf, process::ExitCode};

use anyhow::{Context as _, Result, bail, ensure};
use clap::builder::NonEmptyStringValueParser;
use cluster_loader::{ContentHash, PLUGIN_BYTES_MAX, ReleaseFile};
use cluster_sdk::Secret;
use minisign_verify::{PublicKey, Signature};

use super::{
    download::Location,
    pin_tables,
    setup::DaemonArgs,
    store::{Package, PluginStore, is_plain_name},
    summary,
};
use crate::{
    cli::{Exit, output::config_error, print_error},
    clock,
    config::load_plugin_settings,
    platform,
};

pub(super) const EXAMPLES: &str = "\
The command first validates the config file of each daemon on this machine with the new version, and changes nothing if
one of them would be refused. A running daemon notices the new file.

Examples:
  cluster-host plugins install                     # everything that [plugins.NAME] pins
  cluster-host plugins install https://example.com/v1.2.0/strategy-desks.toml --sha256 HASH
  cluster-host plugins install https://example.com/v1.2.0/strategy-desks.toml --key RWQf6LRCGA9i…
  cluster-host plugins install target/debug/libstrategy_desks.so";

/// A signature has four lines, two of which are comments of any length.
const SIGNATURE_BYTES_MAX: u64 = 16 * 1024;

#[derive(Debug, Clone, clap::Args)]
pub(super) struct InstallArgs {
    /// Path or URL of a plugin, or of a release's manifest [default: the plugins that the config file pins]
    source: Option<Location>,
    /// SHA-256 of SOURCE, from its author
    #[arg(long, value_name = "HASH", requires = "source")]
    sha256: Option<ContentHash>,
    /// The author's public minisign key, which must have made SOURCE.minisig
    #[arg(long, requires = "source", value_parser = PublicKey::from_base64)]
    key: Option<PublicKey>,
    #[command(flatten)]
    scope: ScopeArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub(super) struct NameArgs {
    /// The strategy or connector, as in the config file, or the name of its plugin or file
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    #[command(flatten)]
    scope: ScopeArgs,
}

#[derive(Debug, Clone, clap::Args)]
struct ScopeArgs {
    #[command(flatten)]
    daemon: DaemonArgs,
    /// Config file to use in place of the daemon's, such as the one with the options for a new version
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(super) fn install(args: &InstallArgs, out: &mut dyn Write) -> Result<ExitCode> {
    change(&args.scope, out, |store| match &args.source {
        Some(source) => install_source(store, source, args),
        None => install_pinned(store),
    })
}

pub(super) fn rollback(args: &NameArgs, out: &mut dyn Write) -> Result<ExitCode> {
    change(&args.scope, out, |store| store.rollback(&args.name))
}

pub(super) fn remove(args: &NameArgs, out: &mut dyn Write) -> Result<ExitCode> {
    change(&args.scope, out, |store| store.remove(&args.name))
}

/// Prepares a change, commits it unless it would break a daemon, and prints what was done.
fn change(
    args: &ScopeArgs,
    out: &mut dyn Write,
    prepare: impl FnOnce(&mut PluginStore) -> Result<String>,
) -> Result<ExitCode> {
    let changed = PluginStore::open(&args.daemon, args.config.as_deref()).and_then(|mut store| {
        let description = prepare(&mut store)?;
        store.commit()?;
        Ok(description)
    });
    match changed {
        Ok(description) => writeln!(out, "{description}")?,
        Err(error) => {
            print_error(&format_args!("{error:#}"));
            return Ok(Exit::Negative.into());
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn install_source(store: &mut PluginStore, source: &Location, args: &InstallArgs) -> Result<String> {
    let url = matches!(source, Location::Url(_)).then(|| source.to_string());
    ensure!(
        url.is_none() || args.sha256.is_some() || args.key.is_some(),
        "{source} cannot be verified; pass --sha256 or --key, which you get from its author"
    );

    let package = fetch(source, args.sha256, args.key.as_ref(), None)?;
    let plugin = store.add_version(&package)?;

    // If a pin selects the version, leave the plugin's own file alone for the daemons that don't pin it.
    let description = if store.is_pinned(&plugin.manifest) {
        format!("installed {}", summary(&plugin.manifest))
    } else {
        store.activate(&plugin, &package.bytes)?
    };

    let pin = ContentHash::of_bytes(package.manifest.as_ref().unwrap_or(&package.bytes));
    Ok(format!(
        "{description}\nto pin this version, add this to the config file:\n\n{}",
        pin_tables(&plugin.manifest, url, pin)
    ))
}

/// Installs any missing pinned versions. Never replaces a plugin file, because a daemon without pins may be using it.
fn install_pinned(store: &mut PluginStore) -> Result<String> {
    ensure!(
        !store.config.plugins.is_empty(),
        "no plugin is pinned; name a plugin's path or URL, or pass --config with a file that has [plugins.NAME]"
    );
    let file = store.config_file.clone().unwrap_or_default();
    // A daemon chooses its own environment, so its variables must not decide what root downloads, or where it sends a token.
    let pins = load_plugin_settings(&file, &platform::variable)
        .map_err(|errors| config_error(&errors))?
        .config
        .plugins;

    // A plugin with several names has a table for each, and only one of them needs the source.
    let mut pins = Vec::from_iter(pins);
    pins.sort_by_key(|(_, pin)| pin.source.is_none());
    let mut seen = HashSet::new();

    let mut lines = Vec::new();
    for (name, pin) in pins {
        if !seen.insert(pin.sha256) {
            continue;
        }
        if !store.registry.missing_pins().contains(&name) {
            lines.push(format!("{name} is up to date"));
            continue;
        }

        let table = || format!("{}: plugins.{name}", file.display());
        let source = pin.source.context("the plugin is not installed; deploy its file, or set `source`");
        let source = match source.and_then(|source| source.parse()).with_context(table)? {
            Location::Path(path) => Location::Path(file.with_file_name("").join(path)),
            url @ Location::Url(_) => url,
        };
        let token = pin.token.as_ref().map(Secret::reveal).transpose().with_context(table)?;

        let package = fetch(&source, Some(pin.sha256), None, token.as_deref()).with_context(table)?;
        lines.push(format!("installed {}", summary(&store.add_version(&package)?.manifest)));
    }
    Ok(lines.join("\n"))
}

/// Fetches and verifies the plugin build for this machine.
fn fetch(
    source: &Location,
    sha256: Option<ContentHash>,
    key: Option<&PublicKey>,
    token: Option<&str>,
) -> Result<Package> {
    let runtime = clock::runtime()?;
    let read = |location: &Location, expected: Option<ContentHash>| {
        let bytes = runtime.block_on(location.read(PLUGIN_BYTES_MAX, token))?;
        let actual = ContentHash::of_bytes(&bytes);
        if let Some(expected) = expected
            && expected != actual
        {
            bail!(
                "{location} has the SHA-256 {actual}, not {expected}; it is damaged, or the hash is that of another file of the release"
            );
        }
        Ok(bytes)
    };

    let bytes = read(source, sha256)?;
    if let Some(key) = key {
        let signature = runtime.block_on(source.signature().read(SIGNATURE_BYTES_MAX, token))?;
        let signature = Signature::decode(&String::from_utf8_lossy(&signature));
        ensure!(
            signature.and_then(|signature| key.verify(&bytes, &signature, false)).is_ok(),
            "{source} has no valid signature of this key; compare the key with that of the author"
        );
    }

    // Every library has a NUL byte in its header, and TOML can't contain one.
    if bytes.contains(&0) {
        return Ok(Package { origin: source.to_string(), bytes, manifest: None });
    }

    let ReleaseFile { file, sha256, .. } =
        ReleaseFile::from_manifest(&bytes).with_context(|| source.to_string())?;
    ensure!(
        is_plain_name(&file),
        "{source}: {file:?} is not a plain file name; its author must put the plugin next to the manifest"
    );
    let location = source.sibling(&file)?;
    Ok(Package { origin: location.to_string(), bytes: read(&location, Some(sha256))?, manifest: Some(bytes) })
}
