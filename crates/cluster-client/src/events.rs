//! Events of a daemon, across its restarts.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::{
    MemberFilter,
    error::Error,
    http::{EventStream, HttpClient, lost},
    update::{Message, Update},
};

/// Wait before the first attempt to reconnect. It doubles with each attempt.
const RETRY_MIN: Duration = Duration::from_millis(250);
/// Longest wait before an attempt to reconnect.
const RETRY_MAX: Duration = Duration::from_secs(5);

/// Stream of events, from [`Client::events`](crate::Client::events). It connects when the first event is
/// requested.
///
/// After an error, the next call reconnects, and continues after the last event. If the daemon no longer has
/// the next events, it sends the complete member list.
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
    /// Time of the next attempt to connect, after a failure.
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

    /// Continues after a position: a cursor, or a revision of the current epoch.
    #[must_use]
    pub fn since(mut self, position: &str) -> Self {
        self.cursor = Some(position.to_owned());
        self
    }

    /// Selects the events of some members. The event with which a member leaves the filter is included.
    #[must_use]
    pub fn filter(mut self, filter: MemberFilter) -> Self {
        self.filter = filter;
        self
    }

    /// Waits for the next update. If the future is dropped, no event is lost.
    ///
    /// # Errors
    /// The daemon cannot be reached, or has ended. Call the method again to reconnect; it waits between
    /// attempts.
    pub async fn next(&mut self) -> Result<Update, Error> {
        self.next_message().await?.parse()
    }

    /// Waits for the next update as the daemon sent it.
    ///
    /// # Errors
    /// As for [`Events::next`].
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

    /// Connects to the daemon, if there is no connection. The other methods also connect. Use this method to
    /// wait until the daemon is available again.
    ///
    /// # Errors
    /// As for [`Events::next`].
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
