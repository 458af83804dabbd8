//! The number of nodes beyond which the daemon refuses a list.

use cluster_types::{MEMBERS_MAX_HELP, Reason};

/// A topology's `members_max`, at which a strategy can stop reading its source.
///
/// ```
/// use cluster_sdk::ListLimit;
///
/// let limit = ListLimit::new(Some(100));
/// assert!(limit.check(100).is_ok() && limit.check(1_000).is_err());
/// assert!(ListLimit::default().check(usize::MAX).is_ok());
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ListLimit(Option<usize>);

impl ListLimit {
    /// Creates a limit, or none.
    #[must_use]
    pub fn new(members_max: Option<usize>) -> Self {
        Self(members_max)
    }

    /// Checks the number of nodes that you have found so far.
    ///
    /// # Errors
    /// The daemon would refuse the list. Stop reading, and return this.
    pub fn check(self, nodes: usize) -> Result<(), Reason> {
        match self.0 {
            // The local node may be among them, and doesn't count.
            Some(max) if nodes.saturating_sub(1) > max => {
                let message = format!("the list has at least {nodes} nodes, but members_max is {max}");
                Err(Reason::new(message).with_help(MEMBERS_MAX_HELP))
            }
            _ => Ok(()),
        }
    }
}
