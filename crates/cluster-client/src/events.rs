//! An event stream that survives daemon restarts.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::{
    MemberFilter,
    error::Error,
    http::{EventStream, HttpClient, lost},
    update::{Message, Update},
};

/// The initial reconnect backoff. It doubles with each attempt.
const RETRY_MIN: Duration = Duration::from_millis(250);
/// The maximum reconnect backoff.
const RETRY_MAX: Duration = Duration::from_secs(5);

/// A stream of events, returned by [`Client::events`](crate::Client::events). It connects on first use.
///
/// After an error, the next call reconnects and resumes after the last event. If the daemon no longer has the missed
/// events, it sends the complete member list instead.
///
/// # Examples
///
/// ```no_run
/// use cluster_client::{Client, Update};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let mut events = Client::default().events(None);
/// loop {
///     match events.next().await {
///         Ok(Update::Resync(resync)) => println!("{} members", resync.members.len()),
///         Ok(Update::Event(event)) => println!("{} {:?}", event.kind, event.node),
///         Err(error) if error.is_transient() => eprintln!("{error}; reconnecting"),
///         Err(error) => return Err(error.into()),
///     }
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct Events {
    http: HttpClient,
    cursor: Option<String>,
    filter: MemberFilter,
    stream: Option<EventStream>,
    /// When to reconnect after a failure.
    retry_at: Option<Instant>,
    retry_wait: Duration,
}

impl Events {
    pub(crate) fn new(http: HttpClient, cursor: Option<String>) -> Self {
        Self {
            http,
            cursor,
            filter: MemberFilter::default(),
            stream: None,
            retry_at: None,
            retry_wait: RETRY_MIN,
        }
    }

    /// Resumes after a position: a cursor, or a revision in the current epoch.
    #[must_use]
    pub fn since(mut self, position: &str) -> Self {
        self.cursor = Some(position.to_owned());
        self
    }

    /// Limits the stream to members that match `filter`, including the event that makes a member stop matching.
    #[must_use]
    pub fn filter(mut self, filter: MemberFilter) -> Self {
        self.filter = filter;
        self
    }

    /// Waits for the next update. This method is cancel safe: dropping the future loses no events.
    ///
    /// # Errors
    /// Fails if the daemon cannot be reached or has exited. Call the method again to reconnect; it backs off between
    /// attempts.
    pub async fn next(&mut self) -> Result<Update, Error> {
        self.next_message().await?.parse()
    }

    /// Waits for the next update, and returns it unparsed.
    ///
    /// # Errors
    /// Same as [`Events::next`].
    pub async fn next_message(&mut self) -> Result<Message, Error> {
        self.connect().await?;
        let received = match &mut self.stream {
            Some(stream) => stream.next_message().await,
            None => Ok(None),
        };
        let ended = || lost(&self.http.address).because("the daemon stopped");
        match received.and_then(|message| message.ok_or_else(ended)) {
            Ok(message) => {
                self.cursor = Some(message.id.clone());
                self.retry_wait = RETRY_MIN;
                Ok(message)
            }
            Err(error) => {
                self.stream = None;
                self.schedule_retry();
                Err(error)
            }
        }
    }

    /// Connects to the daemon, unless already connected.
    ///
    /// The other methods connect on demand, so you only need this one to wait for the daemon to come back.
    ///
    /// # Errors
    /// Same as [`Events::next`].
    pub async fn connect(&mut self) -> Result<(), Error> {
        if self.stream.is_some() {
            return Ok(());
        }
        if let Some(at) = self.retry_at {
            sleep_until(at).await;
        }
        match self.http.open_events(self.cursor.as_deref(), true, &self.filter).await {
            Ok(stream) => {
                self.stream = Some(stream);
                Ok(())
            }
            Err(error) => {
                self.schedule_retry();
                Err(error)
            }
        }
    }

    /// Whether the stream is connected.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.stream.is_some()
    }

    fn schedule_retry(&mut self) {
        self.retry_at = Some(Instant::now() + self.retry_wait);
        self.retry_wait = (self.retry_wait * 2).min(RETRY_MAX);
    }
}
