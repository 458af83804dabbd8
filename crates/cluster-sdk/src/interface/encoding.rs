//! How the values that have no code or JSON form of their own cross the ABI.

use cluster_types::{ExportKind, LocalIdentity, LocalReport, ReportError};
use cluster_types::{NodeName, Reason};
use serde::{Deserialize, Serialize};

use super::table::{Code, ExportCode};

/// The JSON form of a [`LocalReport`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct LocalReportJson {
    up: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<NodeName>,
    incarnation: u64,
    outlives_host: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    frozen: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    help: Option<String>,
}

pub(crate) fn encode_export_kind(kind: ExportKind) -> ExportCode {
    match kind {
        ExportKind::Strategy => ExportCode::STRATEGY,
        ExportKind::Connector => ExportCode::CONNECTOR,
    }
}

pub(crate) fn encode_local_report(report: LocalReport) -> Vec<u8> {
    let message = match report {
        LocalReport::Up(LocalIdentity { name, incarnation, outlives_host, is_frozen, .. }) => {
            LocalReportJson {
                frozen: is_frozen,
                up: true,
                name: Some(name),
                incarnation,
                outlives_host,
                ..LocalReportJson::default()
            }
        }
        LocalReport::Down(reason) => LocalReportJson {
            reason: reason.message().to_owned(),
            help: reason.help().map(str::to_owned),
            ..LocalReportJson::default()
        },
        _ => LocalReportJson::default(),
    };
    serde_json::to_vec(&message).unwrap_or_default()
}

/// Returns `None` for invalid JSON, and for a node without a valid name.
pub(crate) fn decode_local_report(bytes: &[u8]) -> Option<LocalReport> {
    let LocalReportJson { up, name, incarnation, outlives_host, frozen, reason, help } =
        serde_json::from_slice(bytes).ok()?;
    if up {
        let mut identity = LocalIdentity::new(name?, incarnation);
        identity.outlives_host = outlives_host;
        identity.is_frozen = frozen;
        Some(LocalReport::Up(identity))
    } else {
        let reason = Reason::from(reason);
        Some(LocalReport::Down(match help {
            Some(help) => reason.with_help(help),
            None => reason,
        }))
    }
}

pub(crate) fn encode_report_error(error: ReportError) -> Code {
    match error {
        ReportError::TooMany | ReportError::Busy => Code::TOO_MANY,
        ReportError::TooLarge => Code::TOO_LARGE,
        ReportError::Malformed => Code::MALFORMED,
        ReportError::Stopping => Code::STOPPING,
        _ => Code::PANICKED,
    }
}

pub(crate) fn decode_report_result(code: Code) -> Result<(), ReportError> {
    match code {
        Code::OK => Ok(()),
        Code::TOO_MANY => Err(ReportError::TooMany),
        Code::TOO_LARGE => Err(ReportError::TooLarge),
        Code::MALFORMED => Err(ReportError::Malformed),
        Code::STOPPING => Err(ReportError::Stopping),
        _ => Err(ReportError::HostFailed),
    }
}
