//! How serious a problem with a configuration is, and where its cause lies.

/// How serious a problem is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// The configuration is rejected.
    Error,
    /// The daemon starts, but a topology can't run as configured. `cluster-host check` fails.
    Degraded,
    /// The configuration is accepted, but probably doesn't do what was intended.
    Warning,
}

/// Where the cause of a problem lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiagnosticOrigin {
    /// An option has an invalid value.
    Config,
    /// A plugin is missing or rejected.
    Plugin,
    /// The machine has no address yet. `cluster-host run` waits for one.
    Network,
}
