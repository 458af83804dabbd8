//! Faults that a test can inject.

use std::time::Duration;

use crate::kind::Verb;

/// A fault of the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Responds with this HTTP status, and optionally with `Retry-After` in seconds.
    Status(u16, Option<u32>),
    /// Responds with status 200 and an HTML page, like a proxy that does not forward the request.
    Garbage,
    /// Accepts the request, and never responds.
    Hang,
    /// Closes the connection instead of responding.
    Reset,
    /// Returns lists without items.
    EmptyList,
    /// Sends lists with this pause before each byte.
    SlowList(Duration),
    /// Ends watches in the middle of their first line.
    TruncatedLine,
    /// Ends watches immediately after their start.
    CloseWatches,
}

impl Fault {
    /// Status 500, like from a server whose etcd has a problem.
    pub const INTERNAL: Self = Self::Status(500, None);
    /// Status 503, like from a proxy whose server does not respond.
    pub const UNAVAILABLE: Self = Self::Status(503, None);
    /// Status 504, like from an overloaded server.
    pub const TIMEOUT: Self = Self::Status(504, None);

    pub(crate) fn affects(self, verb: Verb) -> bool {
        match self {
            Self::EmptyList | Self::SlowList(_) => verb == Verb::List,
            Self::TruncatedLine | Self::CloseWatches => verb == Verb::Watch,
            Self::Status(..) | Self::Garbage | Self::Hang | Self::Reset => true,
        }
    }
}
