//! `cluster-host plugins inspect`: describes a plugin file without running it.

use std::{collections::BTreeSet, io::Write, path::PathBuf, process::ExitCode};

use anyhow::Result;

use super::exports;
use crate::cli::{Exit, output::plain, print_error};

#[derive(Debug, Clone, clap::Args)]
pub(super) struct InspectArgs {
    /// Plugin file
    file: PathBuf,
}

pub(super) fn inspect(args: &InspectArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let inspected = match cluster_loader::inspect(&args.file) {
        Ok(inspected) => inspected,
        Err(refusal) => {
            print_error(&refusal);
            return Ok(Exit::Negative.into());
        }
    };
    let manifest = &inspected.manifest;
    let mut line = |name: &str, value: &str| writeln!(out, "{name:<8}  {value}");
    line("plugin", &format!("{} {}", manifest.name, manifest.version))?;
    line("exports", &exports(manifest))?;
    line("target", &manifest.target)?;
    if let Some(glibc) = inspected.glibc_needed {
        line("glibc", &format!("{glibc} or newer"))?;
    }
    line("needs", &plain(&inspected.libraries.join(", ")))?;
    line("built", &format!("ABI {}, SDK {}, rustc {}", manifest.abi(), manifest.sdk, manifest.rustc))?;

    // Each name gets a table, because once the file is gone, the config file is the only record of them.
    let sha256 = inspected.content_hash()?;
    for name in BTreeSet::from_iter(manifest.exports.iter().map(|export| &export.name)) {
        writeln!(out, "\n[plugins.{name}]\nsha256 = \"{sha256}\"")?;
    }
    Ok(ExitCode::SUCCESS)
}
