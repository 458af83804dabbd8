//! How a plugin's answers and errors cross the ABI: as a code and a text.

use serde::de::DeserializeOwned;

use super::calls::MESSAGE_BYTES_MAX;
use crate::{
    host::PluginError,
    interface::table::{ANSWER_BYTES_MAX, Code},
};

/// The maximum size of the answer to `describe`. Its schemas take tens of times as much memory once they are parsed.
const DESCRIPTION_BYTES_MAX: usize = 512 * 1024;

/// Decodes an error from its ABI code and text.
#[must_use]
pub fn decode_error(code: Code, answer: &[u8]) -> PluginError {
    let text = || match answer.get(..MESSAGE_BYTES_MAX).unwrap_or(answer) {
        [] if code == Code::EXHAUSTED => "the plugin is out of memory, threads or open files".to_owned(),
        [] => "the plugin gave no reason".to_owned(),
        text => String::from_utf8_lossy(text).into_owned(),
    };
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

/// Parses a plugin's answer to `describe`.
pub(super) fn parse_description<T: DeserializeOwned>(code: Code, answer: &[u8]) -> Result<T, PluginError> {
    check_size(answer, DESCRIPTION_BYTES_MAX)?;
    parse_answer(code, answer)
}

/// Parses a plugin's answer.
pub(super) fn parse_answer<T: DeserializeOwned>(code: Code, answer: &[u8]) -> Result<T, PluginError> {
    if code != Code::OK {
        return Err(decode_error(code, answer));
    }
    check_size(answer, ANSWER_BYTES_MAX)?;
    serde_json::from_slice(answer)
        .map_err(|err| PluginError::Protocol { code: code.0, text: format!("not the expected JSON: {err}") })
}

fn check_size(answer: &[u8], bytes_max: usize) -> Result<(), PluginError> {
    if answer.len() <= bytes_max {
        return Ok(());
    }
    Err(PluginError::Exhausted(format!("the plugin's answer has more than {} KiB", bytes_max / 1024)))
}
