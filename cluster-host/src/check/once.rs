//! Runs a check once, without keeping a connection.

use std::collections::BTreeMap;

use cluster_sdk::{Environment, process::Command};
use tokio::net::TcpStream;

use super::http::HttpCheck;
use crate::config::CheckConfig;

/// Runs a check of any kind. The caller enforces the timeout.
pub(super) async fn check_once(config: &CheckConfig, http: Option<&mut HttpCheck>) -> anyhow::Result<()> {
    if let Some(http) = http {
        http.get(false).await?;
    } else if let Some(address) = &config.tcp {
        TcpStream::connect(address).await?;
    } else if let Some(words) = &config.exec {
        let environment = Environment { env: &BTreeMap::new(), pass_env: &config.pass_env };
        Command::new(words, environment).timeout(config.timeout.get().saturating_mul(2)).run().await?;
    }
    Ok(())
}
