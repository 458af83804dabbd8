//! Errors from loading and calling plugins.

#[cfg(feature = "abi")]
use serde::de::DeserializeOwned;

use crate::ConfigError;
#[cfg(feature = "abi")]
use crate::interface::{
    handshake::{INTERFACE_ABI_STABLE, INTERFACE_C},
    table::Code,
};

/// The error returned when a plugin's function tables are unusable. None of its code has run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The plugin describes its tables in an unknown way.
    #[cfg(feature = "abi")]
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

/// An error from a call into a plugin.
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
    /// The config is invalid.
    #[error("config is not valid: {}", list(.0))]
    Config(Vec<ConfigError>),
    /// The plugin has no strategy or connector with this name.
    #[error("{0}")]
    Unknown(String),
    /// The plugin's code panicked.
    #[error("{0}")]
    Panicked(String),
    /// The system ran out of a resource, such as threads. A later call may succeed.
    #[error("{0}")]
    Exhausted(String),
    /// An isolated plugin's process exited or didn't answer.
    #[error("{0}")]
    Died(String),
    /// The plugin's answer violates the ABI.
    #[error("bug: plugin answered {code}: {text}")]
    Protocol {
        /// The code that the plugin returned.
        code: u32,
        /// The text that the plugin returned.
        text: String,
    },
}

/// The error returned when an instance has exited or isn't a connector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("instance accepts no operations: it has ended, or is not a connector")]
pub struct NotRunning;

#[cfg(feature = "abi")]
impl PluginError {
    /// Decodes an error from its ABI code and text.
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

    /// Encodes the error as an ABI code and text, for [`PluginError::decode`] to read back.
    #[must_use]
    pub fn encode(&self) -> (Code, Vec<u8>) {
        let (code, text) = match self {
            Self::Config(errors) => return (Code::INVALID, serde_json::to_vec(errors).unwrap_or_default()),
            Self::Unknown(text) => (Code::UNKNOWN, text),
            Self::Panicked(text) | Self::Died(text) => (Code::PANICKED, text),
            Self::Exhausted(text) => (Code::EXHAUSTED, text),
            Self::Protocol { code, text } => (Code(*code), text),
        };
        (code, text.clone().into_bytes())
    }

    /// Parses a plugin's answer.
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
