//! Reasons for states and failures, with a suggested fix.

use std::{error::Error, fmt, iter, sync::Arc};

/// Reason for a state or a failure: a message, and how to fix the problem.
///
/// Both texts are for people. Programs use the fields and never search the text. A clone is cheap.
///
/// # Examples
///
/// ```
/// use cluster_core::Reason;
///
/// let reason = Reason::new("10.0.0.7:9000 refused the connection").with_help("start the service on 10.0.0.7");
/// assert_eq!(reason.to_string(), "10.0.0.7:9000 refused the connection");
/// assert_eq!(reason.help(), Some("start the service on 10.0.0.7"));
/// assert_eq!(Reason::from("connection reset").help(), None);
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Reason(Arc<Content>);

#[derive(Clone, PartialEq, Eq, Hash)]
struct Content {
    message: Box<str>,
    help: Option<Box<str>>,
}

impl Reason {
    /// Creates a reason without a suggested fix.
    #[must_use]
    pub fn new(message: impl Into<Box<str>>) -> Self {
        Self(Arc::new(Content { message: message.into(), help: None }))
    }

    /// Sets the suggested fix. It may have several lines, such as a manifest to apply.
    #[must_use]
    pub fn with_help(mut self, help: impl Into<Box<str>>) -> Self {
        Arc::make_mut(&mut self.0).help = Some(help.into());
        self
    }

    /// Adds context before the message, such as the name of the component that failed. The suggested fix
    /// stays.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_core::Reason;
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
    /// use cluster_core::Reason;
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
        let (mut messages, mut helps) = (Vec::new(), Vec::new());
        for Self(content) in reasons {
            if !messages.contains(&content.message) {
                messages.push(content.message.clone());
            }
            if let Some(help) = content.help.clone().filter(|help| !helps.contains(help)) {
                helps.push(help);
            }
        }
        let reason = (!messages.is_empty()).then(|| Self::new(messages.join("; ")))?;
        Some(if helps.is_empty() { reason } else { reason.with_help(helps.join("\n")) })
    }

    /// Replaces the message by another one. The suggested fix stays.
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
    /// use cluster_core::Reason;
    ///
    /// let expired = Reason::new("the token has expired").with_help("create another token");
    /// let error: Box<dyn std::error::Error> = expired.into();
    /// assert_eq!(Reason::from_error(&*error).help(), Some("create another token"));
    /// ```
    #[must_use]
    pub fn from_error(error: &(dyn Error + 'static)) -> Self {
        let causes: Vec<_> = iter::successors(Some(error), |&cause| cause.source()).collect();
        let messages: Vec<String> = causes.iter().map(ToString::to_string).collect();
        let reason = Self::new(messages.join(": "));
        match causes.iter().find_map(|cause| cause.downcast_ref::<Self>()?.help()) {
            Some(help) => reason.with_help(help),
            None => reason,
        }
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
