//! Reads the files in `~/.aws`. The AWS SDK would only accept UTF-8, and log all of any other file.

use std::{env, fs, path::PathBuf};

use aws_runtime::env_config::file::{EnvConfigFileKind, EnvConfigFiles};
use cluster_sdk::{Result, anyhow::Context as _, decode_text};

/// Returns the contents of the config file and the credentials file, from where the AWS SDK looks for them.
pub(crate) fn read() -> Result<EnvConfigFiles> {
    let mut files = EnvConfigFiles::builder();
    for (kind, variable, default) in [
        (EnvConfigFileKind::Config, "AWS_CONFIG_FILE", "~/.aws/config"),
        (EnvConfigFileKind::Credentials, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"),
    ] {
        let written = env::var_os(variable).map_or_else(|| default.into(), PathBuf::from);
        let path = match (written.strip_prefix("~"), env::var_os("HOME")) {
            (Ok(rest), Some(home)) => PathBuf::from(home).join(rest),
            _ => written,
        };

        // A service may not be allowed into its home directory, and then has another source of credentials.
        let bytes = fs::read(&path).unwrap_or_default();
        let text = decode_text(&bytes).with_context(|| format!("cannot read {}", path.display()))?;
        files = files.with_contents(kind, text);
    }
    Ok(files.build())
}
