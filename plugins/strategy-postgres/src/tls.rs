//! TLS, following libpq's rules: <https://www.postgresql.org/docs/18/libpq-ssl.html>.

use std::{cell::Cell, sync::Arc};

use cluster_sdk::{
    Check, Reason,
    tls::{LenientVerifier, TlsError, TlsOptions, rustls::ClientConfig},
};
use tokio_postgres::{
    Client, Socket, config,
    error::SqlState,
    tls::{MakeTlsConnect, TlsConnect},
};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::{
    algorithms, error,
    options::SslMode,
    settings::{Server, Settings},
};

/// A new connection to one host.
pub(crate) struct OpenedConnection {
    pub(crate) client: Client,
    pub(crate) driver:
        tokio_postgres::Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>,
    /// A warning that the connection isn't using TLS, although `sslmode` prefers it.
    pub(crate) fallback: Option<Check>,
}

/// A connector that records whether the server agreed to a handshake, which the client library doesn't expose.
struct Observed<'a, T> {
    connector: T,
    has_handshake: &'a Cell<bool>,
}

/// Connects to one host. As in libpq, "allow" and "prefer" make a second attempt, and Unix sockets don't use TLS. There
/// is no second attempt if the only problem is a missing algorithm, because libpq would have used TLS.
pub(crate) async fn connect(server: &Server, settings: &Settings) -> Result<OpenedConnection, Reason> {
    use config::SslMode::{Disable, Prefer, Require};
    let tls = client_config(settings).map_err(|err| Reason::from_error(&err))?;
    let mode = if server.is_socket { SslMode::Disable } else { settings.mode };
    let attempts: &[_] = match mode {
        SslMode::Disable => &[(Disable, "")],
        SslMode::Allow => &[(Disable, ""), (Require, " with TLS")],
        SslMode::Prefer => &[(Prefer, ""), (Disable, " without TLS")],
        SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => &[(Require, "")],
    };
    let mut reasons = Vec::new();
    for (negotiation, how) in attempts {
        let has_handshake = &Cell::new(false);
        let connector = Observed { connector: MakeRustlsConnect::new(tls.clone()), has_handshake };
        let err = match server.config.clone().ssl_mode(*negotiation).connect(connector).await {
            Ok((client, driver)) => {
                let is_fallback =
                    settings.mode == SslMode::Prefer && !server.is_socket && !has_handshake.get();
                return Ok(OpenedConnection {
                    client,
                    driver,
                    fallback: is_fallback.then(|| fallback(server, reasons)),
                });
            }
            Err(err) => err,
        };
        // The server may have received the password in plaintext.
        let is_plain_login =
            *negotiation == Prefer && !has_handshake.get() && err.code() == Some(&SqlState::INVALID_PASSWORD);
        let how = if is_plain_login { " without TLS" } else { how };
        let doing = format!("connecting to PostgreSQL at {server}{how}");
        if has_handshake.get()
            && let Some(unsupported) = algorithms::find_unsupported(server, settings, &err).await
        {
            reasons.push(unsupported.context(doing));
            break;
        }
        reasons.push(error::reason(&doing, &err));
        if !error::depends_on_tls(&err) {
            break;
        }
    }
    Err(Reason::join(reasons).unwrap_or_else(|| "bug: no attempt to connect".into()))
}

/// Returns the warning about plaintext. `failures` come from the attempt with TLS.
fn fallback(server: &Server, failures: Vec<Reason>) -> Check {
    let cause = Reason::join(failures).unwrap_or_else(|| {
        Reason::new(format!("PostgreSQL at {server} does not offer TLS"))
            .with_help("set ssl = on in the server")
    });
    let fix = cause.help().unwrap_or("read the log of the server");
    Check::warn(
        "tls",
        format!("the connection uses plain text: {cause}"),
        format!("{fix}; then set sslmode=verify-full, or accept plain text with sslmode=disable"),
    )
}

/// Reads the files and returns the TLS configuration for one connection.
fn client_config(settings: &Settings) -> Result<ClientConfig, TlsError> {
    let unused = TlsOptions::default();
    let tls = if settings.mode == SslMode::Disable { &unused } else { &settings.tls };
    let lenient = |verifier: LenientVerifier| tls.client_config_with(Arc::new(verifier));
    let mut config = match tls.ca_certificates()? {
        Some(ca) if settings.mode == SslMode::VerifyFull => lenient(LenientVerifier::new(ca)),
        // Given a CA file, libpq verifies the chain even in the weaker modes.
        Some(ca) => lenient(LenientVerifier::any_name(ca)),
        None if settings.mode >= SslMode::VerifyCa => tls.client_config(),
        None => lenient(LenientVerifier::any_certificate()),
    }?;
    config.enable_sni = settings.has_sni;
    Ok(config)
}

impl<'a, T: MakeTlsConnect<Socket>> MakeTlsConnect<Socket> for Observed<'a, T> {
    type Stream = T::Stream;
    type TlsConnect = Observed<'a, T::TlsConnect>;
    type Error = T::Error;

    fn make_tls_connect(&mut self, domain: &str) -> Result<Self::TlsConnect, T::Error> {
        Ok(Observed {
            connector: self.connector.make_tls_connect(domain)?,
            has_handshake: self.has_handshake,
        })
    }
}

impl<T: TlsConnect<Socket>> TlsConnect<Socket> for Observed<'_, T> {
    type Stream = T::Stream;
    type Error = T::Error;
    type Future = T::Future;

    fn connect(self, socket: Socket) -> T::Future {
        self.has_handshake.set(true);
        self.connector.connect(socket)
    }
}
