//! Why a secret can't be read.

use std::{io, path::PathBuf};

/// The maximum size of a secret, in bytes.
pub const SECRET_BYTES_MAX: u64 = 64 * 1024;

/// The error returned when a secret can't be read. Add the option's name when you report it.
///
/// Neither `Display` nor `Debug` shows the file's path or the variable's name. With a slip such as
/// `{ env = "${TOKEN}" }`, that text is the secret itself.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The file cannot be read.
    #[error("the secret's file cannot be read")]
    File {
        /// The file's path. Don't print it.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The path is a directory, a pipe or a device.
    #[error("the secret's file is not a regular file")]
    NotAFile(PathBuf),
    /// The environment variable is not set.
    #[error("the secret's environment variable is not set; give its name, not its value or ${{NAME}}")]
    Unset(String),
    /// The value is longer than [`SECRET_BYTES_MAX`] bytes.
    #[error("the secret in {0} has more than {SECRET_BYTES_MAX} bytes")]
    TooLarge(String),
    /// The value is not text.
    #[error("the secret in {0} is not UTF-8; write random bytes as hex or Base64")]
    NotUtf8(String),
    /// The value is empty.
    #[error("the secret in {0} is empty")]
    Empty(String),
    /// The value is written as `${NAME}` or `${NAME:-default}`, which only a config file expands.
    #[error("the secret is an unexpanded variable; use Secret::env(\"NAME\") instead of \"${{NAME}}\"")]
    Unexpanded,
    /// A file or an environment variable holds `${NAME}`, as it does if a template was never rendered.
    #[error("the secret in {0} is an unexpanded variable such as ${{NAME}}; put the value itself there")]
    UnexpandedIn(String),
    /// A secret that machines share has a carriage return inside: see [`reveal_shared`](crate::Secret::reveal_shared).
    #[error(
        "the secret in {0} has CRLF line ends inside, so it differs from a copy with LF; save it with LF on every \
         machine, or keep its value by writing {{ exact = {{ file = \"PATH\" }} }}"
    )]
    CarriageReturn(String),
}
