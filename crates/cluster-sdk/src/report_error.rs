//! Errors of reports, and their codes in the ABI.

use crate::abi::table::Code;

/// Error: a report was rejected. The earlier reports stay valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ReportError {
    /// The report has more nodes than `members_max` of the topology allows.
    #[error("report has more nodes than members_max allows")]
    TooMany,
    /// The encoded nodes have more than 1 GiB, or the name of the part has more than 1 KiB.
    #[error("report has too many bytes")]
    TooLarge,
    /// A node cannot be decoded, for example because it has more than 16 KiB, or more than
    /// [`NODE_ENTRIES_MAX`](crate::NODE_ENTRIES_MAX) addresses and attributes.
    #[error("report contains an invalid record")]
    Malformed,
    /// The instance is stopping, or has ended.
    #[error("topology is stopping")]
    Stopping,
    /// The daemon panicked, or returned a code that this version of the SDK does not have.
    #[error("cluster-host failed to process the report")]
    HostFailed,
}

impl ReportError {
    pub(crate) fn from_code(code: Code) -> Result<(), Self> {
        match code {
            Code::OK => Ok(()),
            Code::TOO_MANY => Err(Self::TooMany),
            Code::TOO_LARGE => Err(Self::TooLarge),
            Code::MALFORMED => Err(Self::Malformed),
            Code::STOPPING => Err(Self::Stopping),
            _ => Err(Self::HostFailed),
        }
    }

    pub(crate) fn code(self) -> Code {
        match self {
            Self::TooMany => Code::TOO_MANY,
            Self::TooLarge => Code::TOO_LARGE,
            Self::Malformed => Code::MALFORMED,
            Self::Stopping => Code::STOPPING,
            Self::HostFailed => Code::PANICKED,
        }
    }
}
