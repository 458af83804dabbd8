//! Typed options for programs that link this crate.

use std::{path::PathBuf, time::Duration};

use cluster_sdk::{Secret, typed_options};
use serde_json::json;

/// Defines a builder with its own options, followed by those that map items to nodes.
macro_rules! list_builder {
    ($(#[$meta:meta])* pub struct $builder:ident for $config:ident => $name:literal { $($own:tt)* }) => {
        typed_options! {
            $(#[$meta])*
            pub struct $builder for $config => Strategy($name) in crate::plugin {
                $($own)*
                select: String,
                name_template: String,
                addresses: [String],
                port: u16,
                attributes: {String},
                ready: {[String]},
            }
        }

        impl $builder {
            /// Reads each node's port from this field, instead of using one [`port`](Self::port) for all.
            pub fn port_field(self, field: impl Into<String>) -> Self {
                Self(self.0.with("port", field.into()))
            }
        }
    };
}

list_builder! {
    /// The `exec` strategy with its options, for `libcluster`. See [`ExecConfig`](crate::ExecConfig).
    pub struct ExecOptions for ExecConfig => "exec" {
        command: [String],
        interval: Duration,
        timeout: Duration,
        env: {Secret},
        output_bytes_max: u64,
    }
}

impl ExecOptions {
    /// Reads the nodes from a command's output. Pass the program, followed by its arguments.
    pub fn new(command: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::empty().command(command)
    }
}

list_builder! {
    /// The `file` strategy with its options, for `libcluster`. See [`FileConfig`](crate::FileConfig).
    pub struct FileOptions for FileConfig => "file" {
        path: PathBuf,
        interval: Duration,
        file_bytes_max: u64,
    }
}

impl FileOptions {
    /// Reads the nodes from the file at this absolute path.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self::empty().path(path)
    }
}

list_builder! {
    /// The `http` strategy with its options, for `libcluster`. See [`HttpConfig`](crate::HttpConfig).
    ///
    /// ```
    /// let strategy = strategy_basic::HttpOptions::new("http://127.0.0.1:8500/v1/catalog/service/cache")
    ///     .name_template("cache@{Address}")
    ///     .port_field("ServicePort");
    /// ```
    pub struct HttpOptions for HttpConfig => "http" {
        url: String,
        unix_socket: PathBuf,
        index_header: String,
        interval: Duration,
        timeout: Duration,
        retries: u32,
        body_bytes_max: u64,
        headers: {Secret},
        bearer: Secret,
        ca_file: PathBuf,
        client_cert: PathBuf,
        client_key: PathBuf,
    }
}

impl HttpOptions {
    /// Reads the nodes from this URL.
    pub fn new(url: impl Into<String>) -> Self {
        Self::empty().url(url)
    }

    /// Follows the `link` header to the next page.
    pub fn next_link(self) -> Self {
        Self(self.0.with("next", "link"))
    }

    /// Finds the next page's URL at this JSON pointer, such as `/links/next`.
    pub fn next_url(self, pointer: impl Into<String>) -> Self {
        Self(self.0.with("next", pointer.into()))
    }

    /// Finds the next page's token at a JSON pointer, and sends it in the parameter `query`.
    pub fn next_token(self, pointer: impl Into<String>, query: impl Into<String>) -> Self {
        Self(self.0.with("next", json!({ "pointer": pointer.into(), "query": query.into() })))
    }

    /// Finds the next page's token in a header, and sends it in the parameter `query`.
    pub fn next_header(self, header: impl Into<String>, query: impl Into<String>) -> Self {
        Self(self.0.with("next", json!({ "header": header.into(), "query": query.into() })))
    }

    /// Sets [`token`](crate::HttpConfig#structfield.token).
    pub fn token(self, token: TokenOptions) -> Self {
        Self(self.0.with("token", token.0))
    }
}

typed_options! {
    /// The source of an expiring bearer token, for [`HttpOptions::token`].
    pub struct TokenOptions for TokenConfig {
        headers: {Secret},
        form: {Secret},
    }
}

impl TokenOptions {
    /// Requests the token from a URL.
    pub fn from_url(url: impl Into<String>) -> Self {
        Self(Self::empty().0.with("url", url.into()))
    }

    /// Runs a command that prints the token.
    pub fn from_command(command: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let command: Vec<String> = command.into_iter().map(Into::into).collect();
        Self(Self::empty().0.with("command", command))
    }
}
