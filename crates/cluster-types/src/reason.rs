//! Why something happened, and how to fix it.

use std::{error::Error, fmt, iter, sync::Arc};

use crate::names;

/// The reason for a state or a failure: a message, and optionally how to fix the problem.
///
/// Both texts are for people, and may change. Programs use [`Reason::code`]. A clone is cheap.
///
/// # Examples
///
/// ```
/// use cluster_types::Reason;
///
/// let reason = Reason::new("10.0.0.7:9000 refused the connection").with_help("start the service on 10.0.0.7");
/// assert_eq!(reason.to_string(), "10.0.0.7:9000 refused the connection");
/// assert_eq!(reason.help(), Some("start the service on 10.0.0.7"));
/// assert_eq!(Reason::from("connection reset").help(), None);
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Reason(Arc<Content>);

/// Stable name for the reason of a member, or of an event about a member. New versions may add codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum ReasonCode {
    /// The failure detector cannot reach the machine, or lost it repeatedly.
    Unreachable,
    /// The failure detector finds that the daemon has ended.
    Stopped,
    /// The failure detector finds that the daemon exists, and does not answer.
    Frozen,
    /// The daemon has not answered the failure detector since the local daemon started.
    Unanswered,
    /// No heartbeats arrive from the node, or its entry in a registry is not renewed.
    Silent,
    /// The node fails its check.
    CheckFailed,
    /// The node or its source reports that it is not ready.
    NotReady,
    /// The node drains.
    Draining,
    /// The source reports that the node will end.
    Terminating,
    /// The node has left.
    Left,
    /// The node has a new incarnation.
    Restarted,
    /// An attempt to connect the node has failed.
    ConnectFailed,
    /// The connection to the node has ended.
    ConnectionLost,
    /// The source does not report the node any more.
    Missing,
    /// The node was removed because it was down for too long.
    Expired,
    /// An operator has removed the node.
    Forgotten,
    /// The configuration of a topology has changed.
    Reconfigured,
    /// A code of a later version.
    Other,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Content {
    code: Option<ReasonCode>,
    message: Box<str>,
    help: Option<Box<str>>,
    is_denied: bool,
}

impl ReasonCode {
    /// Creates a reason with this code.
    #[must_use]
    pub fn because(self, message: impl Into<Box<str>>) -> Reason {
        Reason::new(message).with_code(self)
    }
}

names!(ReasonCode {
    Unreachable => "unreachable", Stopped => "stopped", Frozen => "frozen", Unanswered => "unanswered",
    Silent => "silent", CheckFailed => "check_failed", NotReady => "not_ready", Draining => "draining",
    Terminating => "terminating", Left => "left", Restarted => "restarted", ConnectFailed => "connect_failed",
    ConnectionLost => "connection_lost", Missing => "missing", Expired => "expired", Forgotten => "forgotten",
    Reconfigured => "reconfigured", Other => "other",
} else Other);

impl Reason {
    /// Creates a reason with no code and no suggested fix.
    #[must_use]
    pub fn new(message: impl Into<Box<str>>) -> Self {
        Self(Arc::new(Content { code: None, message: message.into(), help: None, is_denied: false }))
    }

    /// Sets the code.
    #[must_use]
    pub fn with_code(mut self, code: ReasonCode) -> Self {
        Arc::make_mut(&mut self.0).code = Some(code);
        self
    }

    /// Sets the suggested fix. It may have several lines, such as a manifest to apply.
    #[must_use]
    pub fn with_help(mut self, help: impl Into<Box<str>>) -> Self {
        Arc::make_mut(&mut self.0).help = Some(help.into());
        self
    }

    /// Says whether the source has denied access, as it does for a wrong password or a missing permission.
    ///
    /// If a strategy returns such an error, its topology is `denied` instead of `degraded`. A node that has never been
    /// ready then waits until the source answers, which stops a rollout. So don't mark an outage, which passes by itself.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_types::Reason;
    ///
    /// let error: Box<dyn std::error::Error> = Reason::new("wrong password").with_denied(true).into();
    /// assert!(Reason::from_error(&*error).context("connecting").is_denied());
    /// ```
    #[must_use]
    pub fn with_denied(mut self, is_denied: bool) -> Self {
        Arc::make_mut(&mut self.0).is_denied = is_denied;
        self
    }

    /// Adds context before the message, such as the name of the component that failed. The suggested fix
    /// stays.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_types::Reason;
    ///
    /// let reason = Reason::new("connection refused").with_help("start epmd").context("connector erlang");
    /// assert_eq!(reason.message(), "connector erlang: connection refused");
    /// assert_eq!(reason.help(), Some("start epmd"));
    /// ```
    #[must_use]
    pub fn context(self, context: impl fmt::Display) -> Self {
        self.map_message(|message| format!("{context}: {message}"))
    }

    /// Joins several reasons into one. Each message and each suggested fix appears once. Returns `None` if
    /// there are no reasons.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_types::Reason;
    ///
    /// let refused = |server: &str| Reason::new(format!("{server} refused the connection")).with_help("start it");
    /// let both = Reason::join([refused("a"), refused("b")]).ok_or("no reasons")?;
    /// assert_eq!(both.message(), "a refused the connection; b refused the connection");
    /// assert_eq!(both.help(), Some("start it"));
    /// assert_eq!(Reason::join([]), None);
    /// # Ok::<(), &'static str>(())
    /// ```
    #[must_use]
    pub fn join(reasons: impl IntoIterator<Item = Self>) -> Option<Self> {
        let mut messages = Vec::new();
        let mut helps = Vec::new();
        let mut is_denied = false;
        for Self(content) in reasons {
            is_denied |= content.is_denied;
            if !messages.contains(&content.message) {
                messages.push(content.message.clone());
            }
            if let Some(help) = content.help.clone().filter(|help| !helps.contains(help)) {
                helps.push(help);
            }
        }

        let reason = (!messages.is_empty()).then(|| Self::new(messages.join("; ")).with_denied(is_denied))?;
        Some(if helps.is_empty() { reason } else { reason.with_help(helps.join("\n")) })
    }

    /// Rewrites the message, keeping the code and the suggested fix.
    #[must_use]
    pub fn map_message(mut self, change: impl FnOnce(&str) -> String) -> Self {
        let message = change(self.message());
        Arc::make_mut(&mut self.0).message = message.into();
        self
    }

    /// Returns the reason for an error: the messages of the error and its causes, and the suggested fix of
    /// the first [`Reason`] among them.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_types::Reason;
    ///
    /// let expired = Reason::new("the token has expired").with_help("create another token");
    /// let error: Box<dyn std::error::Error> = expired.into();
    /// assert_eq!(Reason::from_error(&*error).help(), Some("create another token"));
    /// ```
    #[must_use]
    pub fn from_error(error: &(dyn Error + 'static)) -> Self {
        let causes: Vec<_> = iter::successors(Some(error), |&cause| cause.source()).collect();
        let messages: Vec<String> = causes.iter().map(ToString::to_string).collect();
        // A credential that can't be read is as useless as a wrong one.
        let is_denied = causes.iter().any(|cause| {
            cause.is::<crate::SecretError>() || cause.downcast_ref().is_some_and(Self::is_denied)
        });
        let reason = Self::new(messages.join(": ")).with_denied(is_denied);
        match causes.iter().find_map(|cause| cause.downcast_ref::<Self>()?.help()) {
            Some(help) => reason.with_help(help),
            None => reason,
        }
    }

    /// Returns the stable code. Each reason about a member has one. The reason of a topology has none.
    #[must_use]
    pub fn code(&self) -> Option<ReasonCode> {
        self.0.code
    }

    /// Returns what happened, and why.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns how to fix the problem, if there is a suggestion.
    #[must_use]
    pub fn help(&self) -> Option<&str> {
        self.0.help.as_deref()
    }

    /// Whether this reason, or one that it was made from, is [marked](Self::with_denied) as a denial.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        self.0.is_denied
    }
}

/// Prints the message without the suggested fix.
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message())
    }
}

impl fmt::Debug for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.help() {
            Some(help) => write!(f, "{:?} (help: {help:?})", self.message()),
            None => write!(f, "{:?}", self.message()),
        }
    }
}

impl Error for Reason {}

impl From<&str> for Reason {
    fn from(message: &str) -> Self {
        Self::new(message)
    }
}

impl From<String> for Reason {
    fn from(message: String) -> Self {
        Self::new(message)
    }
}

impl From<&String> for Reason {
    fn from(message: &String) -> Self {
        Self::new(message.as_str())
    }
}
