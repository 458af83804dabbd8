//! Errors of plugins.

use serde::de::DeserializeOwned;

use crate::{
    abi::{
        handshake::{INTERFACE_ABI_STABLE, INTERFACE_C},
        table::Code,
    },
    config::ConfigError,
};

/// Error: the function tables of a plugin cannot be used. None of its code has run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The plugin describes its tables in an unknown way.
    #[error(
        "interface {0} is unknown; this program supports {INTERFACE_ABI_STABLE} (Rust) and {INTERFACE_C} (C)"
    )]
    Interface(u32),
    /// The plugin was built with an incompatible version of `abi_stable`.
    #[error("plugin was built with an abi_stable that this program cannot read: {0}")]
    AbiStable(String),
    /// The plugin does not describe its tables.
    #[error("plugin does not describe its tables")]
    NoLayout,
    /// The tables have a different layout.
    #[error("{0}")]
    Layout(String),
    /// The plugin returned no tables.
    #[error("plugin returned no function table: {0}")]
    NoTable(String),
}

/// Error of a call to a plugin.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{host::PluginError, ConfigError};
///
/// let error = PluginError::Config(vec![ConfigError::new("port", "is taken")]);
/// assert_eq!(error.to_string(), "config is not valid: port: is taken");
/// let (code, text) = error.encode();
/// assert_eq!(PluginError::decode(code, &text), error);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PluginError {
    /// The config is not valid.
    #[error("config is not valid: {}", list(.0))]
    Config(Vec<ConfigError>),
    /// The plugin has no strategy or connector with this name.
    #[error("{0}")]
    Unknown(String),
    /// The code of the plugin panicked.
    #[error("{0}")]
    Panicked(String),
    /// The system has no resources, such as a thread. A later call may succeed.
    #[error("{0}")]
    Exhausted(String),
    /// The process of an isolated plugin ended, or did not answer.
    #[error("{0}")]
    Died(String),
    /// The answer of the plugin does not conform to the ABI.
    #[error("bug: plugin answered {code}: {text}")]
    Protocol {
        /// Code that the plugin returned.
        code: u32,
        /// Text that the plugin returned.
        text: String,
    },
}

impl PluginError {
    /// Returns the error for a code and a text of the ABI.
    #[must_use]
    pub fn decode(code: Code, answer: &[u8]) -> Self {
        let text = || String::from_utf8_lossy(answer).into_owned();
        match code {
            Code::INVALID => Self::parse_answer(Code::OK, answer).map_or_else(|error| error, Self::Config),
            Code::UNKNOWN => Self::Unknown(text()),
            Code::PANICKED => Self::Panicked(text()),
            Code::EXHAUSTED => Self::Exhausted(text()),
            _ => Self::Protocol { code: code.0, text: text() },
        }
    }

    /// Returns the code and the text of the ABI. [`PluginError::decode`] is the inverse.
    #[must_use]
    pub fn encode(&self) -> (Code, Vec<u8>) {
        match self {
            Self::Config(errors) => (Code::INVALID, serde_json::to_vec(errors).unwrap_or_default()),
            Self::Unknown(text) => (Code::UNKNOWN, text.clone().into_bytes()),
            Self::Panicked(text) | Self::Died(text) => (Code::PANICKED, text.clone().into_bytes()),
            Self::Exhausted(text) => (Code::EXHAUSTED, text.clone().into_bytes()),
            Self::Protocol { code, text } => (Code(*code), text.clone().into_bytes()),
        }
    }

    /// Parses the answer of a plugin.
    pub(crate) fn parse_answer<T: DeserializeOwned>(code: Code, answer: &[u8]) -> Result<T, Self> {
        if code != Code::OK {
            return Err(Self::decode(code, answer));
        }
        serde_json::from_slice(answer)
            .map_err(|err| Self::Protocol { code: code.0, text: format!("not the expected JSON: {err}") })
    }
}

fn list(errors: &[ConfigError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}
