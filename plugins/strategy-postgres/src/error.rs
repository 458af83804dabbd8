//! Database errors, with suggested fixes.

use std::{error::Error as _, iter};

use cluster_sdk::{
    Reason,
    tls::{
        self,
        rustls::{self, AlertDescription, CertificateError},
    },
};
use tokio_postgres::error::{Error, SqlState};

pub(crate) const READ_ONLY_HELP: &str =
    "name the primary server in url; if url names several, the strategy selects it";

/// Explains an error that occurred while `doing` something, such as "connecting to PostgreSQL".
pub(crate) fn reason(doing: &str, err: &Error) -> Reason {
    if tls_error(err).is_some_and(is_unknown_self_signed) {
        return Reason::new(
            "the certificate of the server is self-signed or that of a CA, and is not trusted",
        )
        .context(doing)
        .with_help("set ca_file or sslrootcert to a file with the certificate of the server");
    }
    let reason = match err.as_db_error() {
        Some(err) => Reason::new(err.message()),
        None => Reason::from_error(err),
    };
    let reason = reason.context(doing).with_denied(is_denied(err));
    match help(err) {
        Some(help) => reason.with_help(help),
        None => reason,
    }
}

/// Whether the server has refused the login or a statement, as opposed to being unavailable for now.
fn is_denied(err: &Error) -> bool {
    let Some(refusal) = err.as_db_error() else {
        // The server wants a password, and we have none. The client library only says that in words.
        return err.source().is_some_and(|cause| cause.to_string() == "password missing");
    };
    match *refusal.code() {
        SqlState::INVALID_PASSWORD
        | SqlState::INVALID_AUTHORIZATION_SPECIFICATION
        | SqlState::INSUFFICIENT_PRIVILEGE => true,
        // PgBouncer has this one code for all its errors, including a full pool.
        SqlState::PROTOCOL_VIOLATION => refusal.message().ends_with("authentication failed"),
        _ => false,
    }
}

/// Whether libpq would try again: with TLS if the first attempt was without, or vice versa.
pub(crate) fn depends_on_tls(err: &Error) -> bool {
    // If no line in pg_hba.conf matches, PostgreSQL reports the first code and PgBouncer the second.
    let codes = [SqlState::INVALID_AUTHORIZATION_SPECIFICATION, SqlState::PROTOCOL_VIOLATION];
    err.code().is_some_and(|code| codes.contains(code))
        || tls_error(err).is_some_and(|err| !lacks_algorithm(err))
}

/// Whether rustls and the server have no algorithm in common. OpenSSL has many more.
fn lacks_algorithm(err: &rustls::Error) -> bool {
    matches!(
        err,
        rustls::Error::AlertReceived(AlertDescription::HandshakeFailure)
            | rustls::Error::PeerIncompatible(_)
            | rustls::Error::InvalidCertificate(
                CertificateError::UnsupportedSignatureAlgorithmContext { .. }
                    | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
            )
    )
}

/// Whether the server presents a CA certificate as its own, which is what `openssl req -x509` creates. rustls has no
/// variant for this webpki error, and doesn't export its type.
fn is_unknown_self_signed(err: &rustls::Error) -> bool {
    matches!(err, rustls::Error::InvalidCertificate(CertificateError::Other(cause))
        if format!("{cause:?}").contains("CaUsedAsEndEntity"))
}

fn help(err: &Error) -> Option<&'static str> {
    let help = match err.code() {
        Some(&SqlState::INVALID_PASSWORD) => "check the user in url, and the password",
        Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) => {
            "check the user in url, and pg_hba.conf of the server"
        }
        Some(&SqlState::INVALID_CATALOG_NAME) => "correct the name of the database in url",
        Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
            "create the table and grant the rights, as docs/strategies/postgres.md shows"
        }
        Some(&SqlState::UNTRANSLATABLE_CHARACTER) => {
            "use a UTF8 database, or ASCII names for the node, the cluster and the channel"
        }
        Some(&SqlState::READ_ONLY_SQL_TRANSACTION) => READ_ONLY_HELP,
        Some(&SqlState::TOO_MANY_CONNECTIONS) => {
            "raise max_connections of the server, or connect through PgBouncer"
        }
        Some(_) => return None,
        None => return tls_error(err).and_then(tls::help),
    };
    Some(help)
}

/// Finds the rustls error among the causes. It's wrapped in an [`io::Error`](std::io::Error), whose `source` skips it.
pub(crate) fn tls_error(err: &Error) -> Option<&rustls::Error> {
    iter::successors(err.source(), |&cause| cause.source()).find_map(|cause| {
        let inner = cause.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        inner.and_then(|inner| inner.downcast_ref()).or_else(|| cause.downcast_ref())
    })
}
