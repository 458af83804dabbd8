//! An established connection to a node, with one task that reads and one that writes.
//!
//! A node closes a connection that stays silent for its `net_ticktime`, so both sides send *ticks*, empty
//! frames that act as keep-alives. The handshake doesn't tell us the node's value, so we send a tick every
//! quarter of our own tick time, and also answer the node's ticks. A tick that arrives right after a write
//! goes unanswered, or two daemons would bounce ticks back and forth forever.

use std::{cell::Cell, rc::Rc, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf, split},
    sync::mpsc,
    task::{AbortHandle, spawn_local},
    time::{Instant, sleep_until},
};

use super::{
    control::Control,
    frame::{self, Frame, Frames, Payload, TICK},
    term::Term,
};

/// Maximum number of frames waiting to be written. Beyond it, sending fails.
const QUEUE_FRAMES_MAX: usize = 1_024;
/// Number of bytes to read at a time.
const READ_BYTES: usize = 16 * 1024;
/// Ticks that arrive this soon after a write aren't answered.
const TICK_ANSWER_PAUSE: Duration = Duration::from_millis(500);

/// TCP or TLS stream.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// Default `net_ticktime` of OTP.
pub(crate) const NET_TICKTIME: Duration = Duration::from_secs(60);

/// How much silence the other node tolerates. We wait a quarter longer. The value is shared and mutable
/// because we only learn it after the connection has started.
#[derive(Debug, Clone)]
pub(crate) struct TickTime(Rc<Cell<Duration>>);

/// Sends messages. The connection closes when this is dropped.
#[derive(Debug)]
pub(crate) struct Writer {
    queue: mpsc::Sender<Vec<u8>>,
    tasks: [AbortHandle; 2],
}

/// Receiver of the events of a connection.
pub(crate) type Events = mpsc::Receiver<ConnectionEvent>;

/// Something that happened on a connection. `Closed` is always last, and says why.
#[derive(Debug)]
pub(crate) enum ConnectionEvent {
    Message(Control, Option<Payload>),
    Closed(String),
}

/// The connection has ended, or the other node reads too slowly.
pub(crate) type SendError = mpsc::error::TrySendError<Vec<u8>>;

impl TickTime {
    pub(crate) fn new(net_ticktime: Duration) -> Self {
        Self(Rc::new(Cell::new(net_ticktime)))
    }

    pub(crate) fn set(&self, net_ticktime: Duration) {
        self.0.set(net_ticktime);
    }

    fn interval(&self) -> Duration {
        self.0.get() / 4
    }

    /// Returns how much silence we tolerate before closing the connection.
    pub(crate) fn silence_max(&self) -> Duration {
        self.0.get() + self.interval()
    }
}

impl Writer {
    /// Sends a message without waiting.
    ///
    /// # Errors
    /// [`SendError`].
    pub(crate) fn send(&self, control: &Term, payload: Option<&Term>) -> Result<(), SendError> {
        self.queue.try_send(frame::encode(control, payload))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

/// Starts the tasks of a connection after the handshake.
pub(crate) fn start(stream: impl Stream + 'static, tick_time: TickTime) -> (Writer, Events) {
    let (reading, writing) = split(stream);
    let (queue, queued) = mpsc::channel(QUEUE_FRAMES_MAX);
    let (sender, events) = mpsc::channel(QUEUE_FRAMES_MAX);
    let written = Rc::new(Cell::new(Instant::now()));

    let reader = Reader {
        stream: reading,
        ticks: queue.clone(),
        events: sender.clone(),
        written: Rc::clone(&written),
    };
    let reader = spawn_local(async move {
        let reason = reader.run(&tick_time).await;
        // The receiver may have been dropped.
        let _closed = sender.send(ConnectionEvent::Closed(reason)).await;
    });

    let writer = spawn_local(write(writing, queued, written));
    let tasks = [reader.abort_handle(), writer.abort_handle()];
    (Writer { queue, tasks }, events)
}

/// Writes the queued frames. Errors need no reporting, because the reader runs into them too.
async fn write(
    mut stream: WriteHalf<impl Stream>,
    mut queued: mpsc::Receiver<Vec<u8>>,
    written: Rc<Cell<Instant>>,
) {
    while let Some(mut bytes) = queued.recv().await {
        // Batch whatever else is queued into the same write.
        while let Ok(more) = queued.try_recv() {
            bytes.extend_from_slice(&more);
        }
        if stream.write_all(&bytes).await.is_err() || stream.flush().await.is_err() {
            return;
        }
        written.set(Instant::now());
    }
}

struct Reader<S> {
    stream: ReadHalf<S>,
    /// The writer's queue.
    ticks: mpsc::Sender<Vec<u8>>,
    events: mpsc::Sender<ConnectionEvent>,
    written: Rc<Cell<Instant>>,
}

impl<S: AsyncRead> Reader<S> {
    /// Reads until the connection ends. Returns the reason.
    async fn run(mut self, tick_time: &TickTime) -> String {
        let mut frames = Frames::default();
        let mut received = Instant::now();
        let mut tick_due = received + tick_time.interval();
        loop {
            let silent_at = received + tick_time.silence_max();
            let buffer = frames.buffer();
            buffer.reserve(READ_BYTES);

            tokio::select! {
                read = self.stream.read_buf(buffer) => match read {
                    Ok(0) => return "the node closed the connection".to_owned(),
                    Ok(_) => received = Instant::now(),
                    Err(error) => return format!("the connection failed: {}", error.kind()),
                },
                () = sleep_until(tick_due.min(silent_at)) => {
                    let now = Instant::now();
                    if now >= silent_at {
                        return format!("nothing received for {:?}", tick_time.silence_max());
                    }
                    // Any recent write has already done a tick's job.
                    if now.saturating_duration_since(self.written.get()) + TICK_ANSWER_PAUSE >= tick_time.interval() {
                        self.tick();
                    }
                    tick_due = now + tick_time.interval();
                    continue;
                }
            }

            loop {
                match frames.next() {
                    Ok(Some(Frame::Tick)) => self.answer_tick(),
                    Ok(Some(Frame::Message { control, payload })) => {
                        // Waiting here slows the other node down through TCP flow control.
                        if self.events.send(ConnectionEvent::Message(control, payload)).await.is_err() {
                            return "the receiver was dropped".to_owned();
                        }
                    }
                    Ok(None) => break,
                    Err(error) => return error.to_string(),
                }
            }
        }
    }

    fn answer_tick(&self) {
        let now = Instant::now();
        if now.saturating_duration_since(self.written.get()) >= TICK_ANSWER_PAUSE {
            self.tick();
            self.written.set(now);
        }
    }

    fn tick(&self) {
        // If the queue is full, its content has the same effect as a tick.
        let _full = self.ticks.try_send(TICK.to_vec());
    }
}

#[cfg(test)]
mod tests;
