//! How a plugin's answers and errors cross the ABI: as a code and a text.

use serde::de::DeserializeOwned;

use crate::{host::PluginError, interface::table::Code};

/// Decodes an error from its ABI code and text.
#[must_use]
pub fn decode_error(code: Code, answer: &[u8]) -> PluginError {
    let text = || String::from_utf8_lossy(answer).into_owned();
    match code {
        Code::INVALID => parse_answer(Code::OK, answer).map_or_else(|error| error, PluginError::Config),
        Code::UNKNOWN => PluginError::Unknown(text()),
        Code::PANICKED => PluginError::Panicked(text()),
        Code::EXHAUSTED => PluginError::Exhausted(text()),
        _ => PluginError::Protocol { code: code.0, text: text() },
    }
}

/// Encodes an error as an ABI code and text, for [`decode_error`] to read back.
///
/// ```
/// use cluster_sdk::{ConfigError, host::{PluginError, decode_error, encode_error}};
///
/// let error = PluginError::Config(vec![ConfigError::new("port", "is taken")]);
/// let (code, text) = encode_error(&error);
/// assert_eq!(decode_error(code, &text), error);
/// ```
#[must_use]
pub fn encode_error(error: &PluginError) -> (Code, Vec<u8>) {
    let (code, text) = match error {
        PluginError::Config(errors) => {
            return (Code::INVALID, serde_json::to_vec(errors).unwrap_or_default());
        }
        PluginError::Unknown(text) => (Code::UNKNOWN, text),
        PluginError::Exhausted(text) => (Code::EXHAUSTED, text),
        PluginError::Protocol { code, text } => (Code(*code), text),
        other => return (Code::PANICKED, other.to_string().into_bytes()),
    };
    (code, text.clone().into_bytes())
}

/// Parses a plugin's answer.
pub(super) fn parse_answer<T: DeserializeOwned>(code: Code, answer: &[u8]) -> Result<T, PluginError> {
    if code != Code::OK {
        return Err(decode_error(code, answer));
    }
    serde_json::from_slice(answer)
        .map_err(|err| PluginError::Protocol { code: code.0, text: format!("not the expected JSON: {err}") })
}
