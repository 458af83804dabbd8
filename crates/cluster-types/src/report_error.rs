//! Why the daemon rejects a report.

/// The error returned when the daemon rejects a report. Earlier reports stay in effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ReportError {
    /// The report has more nodes than the host accepts. The daemon only returns this if earlier reports are still
    /// waiting, while `TestHost` compares each report with `members_max`.
    #[error("report has more nodes than members_max allows")]
    TooMany,
    /// The encoded nodes exceed the host's limit, which is at least 32 MiB and grows with `members_max`, or the part's
    /// name exceeds 1 KiB.
    #[error("report has too many bytes")]
    TooLarge,
    /// The records are cut off, or one of the removed or silent nodes is larger than 16 KiB.
    #[error("report contains an invalid record")]
    Malformed,
    /// The instance has exited.
    #[error("topology is stopping")]
    Stopping,
    /// The daemon panicked, or returned a code that this version of the SDK doesn't know.
    #[error("cluster-host failed to process the report")]
    HostFailed,
    /// The daemon is still busy with earlier reports. Plugins see this as [`ReportError::TooMany`].
    #[error("cluster-host is still busy with earlier reports")]
    #[doc(hidden)]
    Busy,
}
