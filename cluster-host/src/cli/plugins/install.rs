//! `cluster-host plugins install`, `rollback` and `remove`. None of them runs a plugin.

use std::{collections::BTreeMap, io::Write, process::ExitCode};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cluster_plugin::{ContentHash, PLUGIN_BYTES_MAX, SIGNATURE_BYTES_MAX, TrustedKey};
use cluster_sdk::abi::handshake::TARGET;
use serde::Deserialize;

use super::{
    download::Location,
    scope::ScopeArgs,
    store::{Package, PluginStore, is_plain_name},
};
use crate::cli::{Exit, print_error};

pub(super) const EXAMPLES: &str = "\
A running daemon notices the new file. After an interruption, the directory has the old or the new version.

Examples:
  cluster-host plugins install https://example.com/v1.2.0/strategy-desks.toml --sha256 HASH
  cluster-host plugins install https://example.com/v1.2.0/strategy-desks.toml --key RWQf6LRCGA9i…
  cluster-host plugins install target/debug/libstrategy_desks.so";

const MANIFEST_BYTES_MAX: usize = 64 * 1024;

#[derive(Debug, Clone, clap::Args)]
pub(super) struct InstallArgs {
    /// Path or URL of a plugin, or of the manifest of a release
    source: Location,
    /// SHA-256 of SOURCE, from its author
    #[arg(long, value_name = "HASH")]
    sha256: Option<ContentHash>,
    /// Public minisign key of the author, which must have made SOURCE.minisig
    #[arg(long)]
    key: Option<TrustedKey>,
    #[command(flatten)]
    scope: ScopeArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub(super) struct NameArgs {
    /// Name of the plugin or of its file, as 'cluster-host plugins list' prints it
    name: String,
    #[command(flatten)]
    scope: ScopeArgs,
}

/// Files of a release, by target triple. Later versions may add keys.
#[derive(Debug, Deserialize)]
struct ReleaseManifest {
    targets: BTreeMap<String, ReleaseFile>,
}

#[derive(Debug, Deserialize)]
struct ReleaseFile {
    /// Name of a file next to the manifest.
    file: String,
    sha256: ContentHash,
}

pub(super) fn install(args: &InstallArgs, out: &mut dyn Write) -> Result<ExitCode> {
    change(&args.scope, out, async |store| store.install(&args.fetch(store.has_trusted_keys()).await?))
}

pub(super) fn rollback(args: &NameArgs, out: &mut dyn Write) -> Result<ExitCode> {
    change(&args.scope, out, async |store| store.rollback(&args.name))
}

pub(super) fn remove(args: &NameArgs, out: &mut dyn Write) -> Result<ExitCode> {
    change(&args.scope, out, async |store| store.remove(&args.name))
}

/// Runs an operation, and prints its result.
fn change(
    args: &ScopeArgs,
    out: &mut dyn Write,
    operation: impl AsyncFnOnce(&PluginStore) -> Result<String>,
) -> Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match runtime.block_on(async { operation(&PluginStore::open(args).await?).await }) {
        Ok(summary) => writeln!(out, "{summary}")?,
        Err(error) => {
            print_error(&format_args!("{error:#}"));
            return Ok(Exit::Negative.into());
        }
    }
    Ok(Exit::Success.into())
}

impl InstallArgs {
    /// Returns the verified plugin for this machine.
    async fn fetch(&self, needs_signature: bool) -> Result<Package> {
        let mut location = self.source.clone();
        if matches!(location, Location::Url(_)) && self.sha256.is_none() && self.key.is_none() {
            bail!("{location} cannot be verified; pass --sha256 or --key, which you get from its author");
        }
        let mut bytes = read_verified(&location, self.sha256).await?;
        if let Some(key) = &self.key {
            let signature = location.signature().read(SIGNATURE_BYTES_MAX).await?;
            ensure!(
                key.has_signed(&bytes, &signature),
                "{location} has no valid signature of this key; compare the key with that of the author"
            );
        }
        // The header of each library has this byte.
        if !bytes.contains(&0) {
            let ReleaseFile { file, sha256 } = release_file(&bytes).with_context(|| location.to_string())?;
            location = location.sibling(&file)?;
            bytes = read_verified(&location, Some(sha256)).await?;
        }
        // If the daemon needs a signature that is missing, the store refuses the plugin.
        let signature = if needs_signature || self.key.is_some() {
            location.signature().read(SIGNATURE_BYTES_MAX).await.ok()
        } else {
            None
        };
        Ok(Package { origin: location.to_string(), bytes, signature })
    }
}

async fn read_verified(location: &Location, expected: Option<ContentHash>) -> Result<Vec<u8>> {
    let bytes = location.read(PLUGIN_BYTES_MAX).await?;
    let actual = ContentHash::of_bytes(&bytes);
    if let Some(expected) = expected.filter(|expected| *expected != actual) {
        bail!(
            "{location} has the SHA-256 {actual}, not {expected}; it is damaged, or the hash is that of another file of the release"
        );
    }
    Ok(bytes)
}

/// Returns the entry of a manifest for this machine.
fn release_file(manifest: &[u8]) -> Result<ReleaseFile> {
    let invalid = |why: &str| anyhow!("neither a plugin nor a manifest: {why}; check the address");
    ensure!(manifest.len() <= MANIFEST_BYTES_MAX, invalid("it is too large"));
    let ReleaseManifest { mut targets } =
        toml::from_slice(manifest).map_err(|error| invalid(error.message()))?;
    let Some(entry) = targets.remove(TARGET) else {
        bail!(
            "the release has no file for {TARGET}, only for {:?}; build the plugin from its source",
            targets.keys()
        );
    };
    ensure!(
        is_plain_name(&entry.file),
        "{:?} is not a plain file name; its author must put the plugin next to the manifest",
        entry.file
    );
    Ok(entry)
}
