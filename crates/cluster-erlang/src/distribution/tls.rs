//! TLS for the Erlang distribution, compatible with BEAM nodes that run with `-proto_dist inet_tls`.
//!
//! ```text
//! TcpStream ── connect ──► TlsStream ── handshake, connection
//! ```
//!
//! The messages are the same as without TLS, except that **handshake messages have a four-byte length instead
//! of a two-byte one**.
//!
//! The files are read for each connection, so a rotated certificate takes effect without a restart.

mod error;
mod files;
#[cfg(test)]
mod tests;

use std::{
    borrow::Cow,
    fmt, io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster_sdk::{
    ConfigError, Error, Reason, Result,
    anyhow::{Context as _, anyhow, bail},
    tls::LenientVerifier,
};
use rustls::{ClientConfig, client::Resumption, pki_types::ServerName};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, de};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, TlsStream};

use super::handshake::is_closed;
use crate::small_file;

/// TLS settings for nodes that run with `-proto_dist inet_tls`. The options are named as in the `client` list
/// of their `ssl_dist_optfile`.
///
/// The files are PEM, and are reread for each connection. A certificate needs version 3, CA:FALSE, and the
/// node's host as a subject alternative name; the common name is ignored. `openssl req -x509` creates a CA
/// certificate, so use it as `cacertfile`, not `certfile`. With extended key usages, the daemon needs
/// clientAuth, and a BEAM node also serverAuth. Revocation lists aren't used.
///
/// If node names contain IP addresses and all nodes verify certificates, each certificate needs both
/// `IP:10.0.0.7` for `cluster-host` and `DNS:10.0.0.7` for OTP 25, even with `{server_name_indication,
/// disable}` in the optfile. If yours only have the DNS entry, set `server_name_indication = false` here.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TlsConfig {
    /// The daemon's certificate, followed by any intermediates. Required if nodes set `fail_if_no_peer_cert`.
    #[schemars(extend("format" = "path"))]
    certfile: Option<PathBuf>,
    /// The certificate's private key, unencrypted. Default: the key in `certfile`.
    #[schemars(extend("format" = "path"))]
    keyfile: Option<PathBuf>,
    /// Trusted CA certificates, required with `verify_peer`. The system's are never used.
    #[schemars(extend("format" = "path"))]
    cacertfile: Option<PathBuf>,
    /// Whether to verify nodes; by default, `verify_peer`. `verify_none`, the BEAM's default up to OTP 25, ignores
    /// `cacertfile` and lets an attacker impersonate nodes and read or change all traffic.
    #[serde(default)]
    verify: Verify,
    /// Name to expect in certificates instead of the host. With `false`, any trusted certificate can impersonate any
    /// node.
    #[serde(default)]
    server_name_indication: ServerNameCheck,
}

/// Whether to verify the other node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
pub(crate) enum Verify {
    /// The node's certificate must come from a CA in `cacertfile`.
    #[default]
    #[serde(rename = "verify_peer")]
    Peer,
    /// No verification.
    #[serde(rename = "verify_none")]
    None,
}

/// Which name the other node's certificate must contain.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum ServerNameCheck {
    /// Host part of the node name.
    #[default]
    Host,
    /// This name.
    Name(String),
    /// Any name.
    Any,
}

/// Starts TLS as the client. `node_host` is the host in the other node's name.
///
/// The caller must apply a timeout, because a node without TLS takes our first bytes for a length and waits
/// for more. With TLS 1.3, this returns before the node has checked our certificate, so a rejection only
/// shows up in the first read: see [`TlsConfig::explain`].
///
/// # Errors
/// What went wrong, and how to fix it. The connection is closed.
pub(crate) async fn connect(
    config: &TlsConfig,
    stream: TcpStream,
    node_host: &str,
) -> Result<TlsStream<TcpStream>> {
    let name = config.expected_name(node_host)?;
    let connector = TlsConnector::from(Arc::new(config.client()?));
    let connected = connector.connect(name, stream).await;
    connected.map(TlsStream::Client).map_err(|err| config.handshake_error(err))
}

impl TlsConfig {
    /// Returns the errors in the settings.
    pub(crate) fn validate(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let mut error = |path: &str, message: &str| errors.push(ConfigError::new(path, message));
        if self.verify == Verify::Peer && self.cacertfile.is_none() {
            error(
                "cacertfile",
                "is required with verify_peer; set the PEM file with the trusted CA certificates",
            );
        }
        if self.keyfile.is_some() && self.certfile.is_none() {
            error("certfile", "is required with keyfile; set the file with the certificate");
        }
        if let ServerNameCheck::Name(name) = &self.server_name_indication
            && ServerName::try_from(name.as_str()).is_err()
        {
            error(
                "server_name_indication",
                "is neither a DNS name nor an IP address; write a name, or false to disable the check",
            );
        }
        errors
    }

    /// Returns a warning if the private key's file is world-readable, or writable by anyone but its owner.
    pub(crate) fn keyfile_exposed(&self) -> Option<Reason> {
        let (option, path) = self.key()?;
        let mode = small_file::mode(path)?;
        let what = if mode & 0o022 != 0 {
            "change"
        } else if mode & 0o004 != 0 {
            "read"
        } else {
            return None;
        };
        let mode = mode & 0o7777;
        let message = format!("other users can {what} the private key in {option} (mode {mode:04o})");
        Some(Reason::new(message).with_help("run chmod 0400, or chmod 0440 for a group"))
    }

    /// Returns the TLS error inside an I/O error, if there is one.
    pub(crate) fn explain(&self, error: &io::Error) -> Option<Error> {
        let cause = error.get_ref()?.downcast_ref::<rustls::Error>()?;
        Some(error::explain(cause, self.cacertfile.as_deref(), self.certfile.as_deref()))
    }

    fn handshake_error(&self, error: io::Error) -> Error {
        match self.explain(&error) {
            Some(explained) => explained,
            None if is_closed(&error) => anyhow!(
                "the node closed the connection during the TLS handshake; check that it runs with -proto_dist \
                 inet_tls, and read its log"
            ),
            None => Error::new(error).context("the connection failed during the TLS handshake"),
        }
    }

    /// Returns the option that names the private key's file, and its path.
    fn key(&self) -> Option<(&'static str, &Path)> {
        match (&self.keyfile, &self.certfile) {
            (Some(path), _) => Some(("keyfile", path)),
            (None, Some(path)) => Some(("certfile", path)),
            (None, None) => None,
        }
    }

    fn expected_name(&self, node_host: &str) -> Result<ServerName<'static>> {
        // The unspecified address is a placeholder. It is neither sent nor compared.
        let placeholder = || ServerName::from(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let name = match &self.server_name_indication {
            ServerNameCheck::Host => node_host,
            ServerNameCheck::Name(name) => name,
            ServerNameCheck::Any => return Ok(placeholder()),
        };
        match ServerName::try_from(name.to_owned()) {
            // Nothing is verified, so it doesn't matter that no certificate could contain this name.
            Err(_) if self.verify == Verify::None => Ok(placeholder()),
            parsed => parsed.with_context(|| {
                format!(
                    "{name:?} is neither a DNS name nor an IP address; set server_name_indication to the name in the \
                     certificate"
                )
            }),
        }
    }

    fn client(&self) -> Result<ClientConfig> {
        let builder = ClientConfig::builder_with_provider(cluster_sdk::tls::provider()?)
            .with_safe_default_protocol_versions()
            .context("cannot set up TLS (this is a bug)")?;
        let builder = match (self.verify, &self.server_name_indication) {
            (Verify::None, _) => builder
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(LenientVerifier::any_certificate())),
            (Verify::Peer, ServerNameCheck::Any) => {
                let authorities = self.authorities()?.certificates;
                builder
                    .dangerous()
                    .with_custom_certificate_verifier(Arc::new(LenientVerifier::any_name(authorities)))
            }
            (Verify::Peer, ServerNameCheck::Host | ServerNameCheck::Name(_)) => {
                builder.with_root_certificates(self.authorities()?.roots)
            }
        };

        let mut config = match (&self.certfile, self.key()) {
            (Some(certfile), Some((option, keyfile))) => {
                let chain = files::certificates("certfile", certfile)?;
                let key = files::private_key(option, keyfile)?;
                match builder.with_client_auth_cert(chain, key) {
                    Err(rustls::Error::InconsistentKeys(_)) => bail!(
                        "the private key in {option} does not belong to the first certificate in certfile"
                    ),
                    built => built.with_context(|| {
                        format!("the certificate in certfile or the private key in {option} is not usable")
                    })?,
                }
            }
            _ => builder.with_no_client_auth(),
        };

        config.enable_sni = self.server_name_indication != ServerNameCheck::Any;
        // Each configuration is used for one connection, so there is nothing to resume.
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn authorities(&self) -> Result<files::Authorities> {
        let cacertfile = self.cacertfile.as_deref();
        files::authorities(cacertfile.context("cacertfile is not set, but required with verify_peer")?)
    }
}

impl<'de> Deserialize<'de> for ServerNameCheck {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ServerNameCheckVisitor)
    }
}

struct ServerNameCheckVisitor;

impl de::Visitor<'_> for ServerNameCheckVisitor {
    type Value = ServerNameCheck;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name in quotes, or false to disable the check")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<ServerNameCheck, E> {
        Ok(ServerNameCheck::Name(name.to_owned()))
    }

    fn visit_bool<E: de::Error>(self, check: bool) -> Result<ServerNameCheck, E> {
        if check {
            Err(E::invalid_value(de::Unexpected::Bool(true), &self))
        } else {
            Ok(ServerNameCheck::Any)
        }
    }
}

impl JsonSchema for ServerNameCheck {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "ServerNameIndication".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "anyOf": [{ "type": "string" }, { "const": false }] })
    }
}
