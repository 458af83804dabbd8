//! `cluster-host plugins inspect`: prints the details of a plugin file without running it.

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::Result;
use cluster_plugin::{PluginFile, inspect_content};

use super::{configured, exports, registry, without_path};
use crate::cli::{Exit, output::plain, print_error};

#[derive(Debug, Clone, clap::Args)]
pub(super) struct InspectArgs {
    /// Plugin file
    file: PathBuf,
    /// Configuration file whose section [plugins] applies
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(super) fn inspect(args: &InspectArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let inspected = match inspect_content(&args.file) {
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
    if let Some(content) = inspected.content {
        line("sha256", &content.to_string())?;
    }
    let Some(config) = &args.config else {
        return Ok(Exit::Success.into());
    };
    let directory = args.file.parent().filter(|parent| !parent.as_os_str().is_empty());
    let mut registry = registry(&[directory.unwrap_or_else(|| ".".as_ref()).to_owned()])?;
    registry.apply_config(&configured(config)?)?;
    let file = registry.files().iter().find(|file| file.path.file_name() == args.file.file_name());
    let (state, exit) = match file {
        Some(PluginFile { result: Ok(inspected), .. }) => {
            (("trust", inspected.trust.to_string()), Exit::Success)
        }
        Some(PluginFile { result: Err(refusal), .. }) => {
            (("rejected", without_path(refusal)), Exit::Negative)
        }
        None => {
            (("rejected", "the name of the file does not end with .so or .dylib".to_owned()), Exit::Negative)
        }
    };
    line(state.0, &state.1)?;
    Ok(exit.into())
}
