//! `cluster-host members --watch`: the current members, updated continuously.
//!
//! ```text
//! Events ──StreamItem──► ClusterView ──► screen or lines
//! ```
//!
//! A terminal shows a table, which is updated after each change and every second. Other outputs receive the
//! table once, and then one line per event, or with `--json` the events.

mod screen;

use std::{
    io::{self, Write},
    pin::pin,
    time::{Duration, SystemTime},
};

use cluster_client::{Client, Error as ClientError, Events, Topologies, Topology, Update};
use cluster_core::{EventKind, Health, MemberState, Snapshot};
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::mpsc,
    time::{Instant, MissedTickBehavior},
};

use self::screen::{Screen, Size};
use super::{
    CommandError, Exit, events,
    follow::{ErrorLog, StreamItem, next_item, stdout_closed},
    member_table,
    output::{Colour, STATES, Table, age, count, headline},
};
use crate::{clock, controller::ISOLATED_HELP};

/// Limit of the inputs that wait.
const INPUTS_MAX: usize = 256;
/// Shortest time between two updates of the screen.
const DRAW_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Longest time between two updates of the screen.
const DRAW_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time between two requests for the topologies. They also show whether the daemon responds.
const TOPOLOGIES_INTERVAL: Duration = Duration::from_secs(10);
/// Limit of the topologies in the first line.
const TOPOLOGIES_NAMED_MAX: usize = 8;

/// Input of the view.
#[derive(Debug)]
enum Input {
    StreamItem(StreamItem),
    /// Response to a request for the topologies.
    Topologies(Result<Topologies, ClientError>),
}

/// The cluster as the daemon reports it.
#[derive(Debug, Default)]
struct ClusterView {
    snapshot: Snapshot,
    topologies: Vec<Topology>,
    /// Error of the event stream, and its time.
    lost: Option<(String, SystemTime)>,
    /// Error of the last request, and its time. A daemon that hangs does not end the event stream.
    unresponsive: Option<(String, SystemTime)>,
}

/// Signals that end the command.
struct SignalStream {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

pub(super) async fn run(client: Client, is_json: bool, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let signals = SignalStream::new()?;
    let mut events = client.events(None);
    events.connect().await?;
    if !is_json && screen::is_supported() {
        draw(&client, events, signals, out).await?;
    } else {
        print_lines(is_json, events, signals, out).await?;
    }
    Ok(Exit::Success)
}

/// Prints the table once, and then one line per event.
async fn print_lines(
    is_json: bool,
    mut events: Events,
    mut signals: SignalStream,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut is_first = true;
    let mut errors = ErrorLog::default();
    let mut stdout_closed = pin!(stdout_closed());
    loop {
        let new = tokio::select! {
            () = signals.received() => return Ok(()),
            () = &mut stdout_closed => return Ok(()),
            new = next_item(&mut events) => new,
        };
        match new {
            StreamItem::Lost(error) => errors.lost(&error),
            StreamItem::Found => errors.found(),
            StreamItem::Event(event) if is_json => writeln!(out, "{}", event.data)?,
            StreamItem::Event(event) => {
                match event.parse()? {
                    Update::Resync(resync) if is_first => {
                        member_table::print(
                            out,
                            &resync.members,
                            &[].into(),
                            clock::now().wall,
                            Colour::Never,
                        )?;
                    }
                    update => events::print(out, &event, &update, Colour::Never)?,
                }
                is_first = false;
            }
        }
        // The reader of a pipe needs the line now.
        out.flush()?;
    }
}

/// Updates the table on a terminal.
async fn draw(
    client: &Client,
    mut events: Events,
    mut signals: SignalStream,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut resized = signal(SignalKind::window_change())?;
    let mut refresh = tokio::time::interval(TOPOLOGIES_INTERVAL);
    refresh.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_refreshing = false;
    let (sender, mut inputs) = mpsc::channel(INPUTS_MAX);
    let event_sender = sender.clone();
    // The task ends with the command.
    tokio::spawn(async move {
        while event_sender.send(Input::StreamItem(next_item(&mut events).await)).await.is_ok() {}
    });
    let mut screen = Screen::enter(out)?;
    let colour = Colour::of_stdout();
    let mut watch = ClusterView::default();
    let mut due = Instant::now() + DRAW_INTERVAL_MIN;
    let mut drawn = Instant::now();
    loop {
        tokio::select! {
            () = signals.received() => return Ok(()),
            input = inputs.recv() => {
                let Some(input) = input else { return Ok(()) };
                is_refreshing &= !matches!(input, Input::Topologies(_));
                if watch.apply_input(input)? {
                    refresh.reset_immediately();
                }
                due = due.min(drawn + DRAW_INTERVAL_MIN);
            }
            _tick = refresh.tick(), if !is_refreshing => {
                is_refreshing = true;
                let (client, sender) = (client.clone(), sender.clone());
                tokio::spawn(async move {
                    let response = client.topologies().await;
                    // The command may have ended.
                    let _unsent = sender.send(Input::Topologies(response)).await;
                });
            }
            _resized = resized.recv() => due = Instant::now(),
            () = tokio::time::sleep_until(due) => {
                screen.draw(&watch.lines(clock::now().wall, Size::of_stdout(), colour))?;
                drawn = Instant::now();
                due = drawn + DRAW_INTERVAL;
            }
        }
    }
}

impl ClusterView {
    /// Applies an input. Returns whether the topologies may have changed.
    fn apply_input(&mut self, input: Input) -> Result<bool, ClientError> {
        match input {
            Input::StreamItem(StreamItem::Lost(error)) => {
                self.lost.get_or_insert_with(|| (String::new(), clock::now().wall)).0 = error.to_string();
                Ok(false)
            }
            Input::StreamItem(StreamItem::Found) => {
                (self.lost, self.unresponsive) = (None, None);
                Ok(true)
            }
            Input::Topologies(Ok(response)) => {
                self.topologies = response.topologies;
                self.unresponsive = None;
                Ok(false)
            }
            Input::Topologies(Err(error)) => {
                self.unresponsive.get_or_insert_with(|| (error.to_string(), clock::now().wall));
                Ok(false)
            }
            Input::StreamItem(StreamItem::Event(event)) => {
                self.unresponsive = None;
                Ok(self.apply(&event.parse()?))
            }
        }
    }

    fn apply(&mut self, update: &Update) -> bool {
        match update {
            Update::Resync(resync) => {
                (self.snapshot.revision, self.snapshot.is_isolated) = (resync.revision, resync.isolated);
                self.snapshot.members =
                    resync.members.iter().map(|it| (it.name.clone(), std::sync::Arc::clone(it))).collect();
                true
            }
            Update::Event(event) => {
                self.snapshot.apply(event);
                event.kind == EventKind::TopologyChanged
            }
        }
    }

    /// Returns the lines of the screen: a summary, and the members. Members that are not up come first.
    fn lines(&self, now: SystemTime, size: Size, colour: Colour) -> Vec<String> {
        let mut lines = vec![self.summary(colour)];
        if let Some((why, since)) = self.lost.as_ref().or(self.unresponsive.as_ref()) {
            let ago = age(*since, now);
            lines.push(
                colour.bold(&headline(&format!("{why}; this is the state of {ago} ago; trying again"))),
            );
        }
        if self.snapshot.is_isolated {
            lines.push(colour.bold(&format!("isolated: {ISOLATED_HELP}")));
        }
        lines.push(String::new());
        let (up, others): (Vec<_>, Vec<_>) =
            self.snapshot.members.values().partition(|member| member.state == MemberState::Up);
        // One line is for the titles.
        let room = usize::from(size.rows).saturating_sub(lines.len() + 1);
        let all = others.len() + up.len();
        let shown = if all <= room { all } else { room.saturating_sub(1) };
        let mut table: Table = member_table::table();
        for member in others.into_iter().chain(up).take(shown) {
            table.row(member_table::cells(member, now));
        }
        // The name, the state and its age stay readable on a narrow terminal.
        table.fit(size.columns, 3);
        lines.extend(table.lines(colour));
        if shown < all {
            lines.push(format!("… and {} more", all - shown));
        }
        lines.truncate(size.rows.into());
        lines
    }

    /// Returns `7 members: 5 up, 2 down   office running · lan degraded: no interface`.
    fn summary(&self, colour: Colour) -> String {
        let states = STATES.map(|state| {
            let number = self.snapshot.members.values().filter(|member| member.state == state).count();
            (number > 0).then(|| format!("{number} {}", colour.word(state.as_str())))
        });
        let states: Vec<String> = states.into_iter().flatten().collect();
        let colon = if states.is_empty() { "" } else { ": " };
        let members = colour.bold(&count(self.snapshot.members.len(), "member"));
        let mut named: Vec<&Topology> = self.topologies.iter().collect();
        named.sort_by_key(|topology| topology.status.health == Health::Running);
        let topologies = named.iter().take(TOPOLOGIES_NAMED_MAX).map(|topology| {
            let reason = if topology.status.health == Health::Running {
                None
            } else {
                topology.status.reason.as_ref()
            };
            let reason = reason.map(|reason| format!(": {}", headline(reason.message()))).unwrap_or_default();
            format!("{} {}{reason}", topology.name, colour.word(topology.status.health.as_str()))
        });
        let topologies: Vec<String> = topologies.collect();
        format!("{members}{colon}{}   {}", states.join(", "), topologies.join(" · ")).trim_end().to_owned()
    }
}

impl SignalStream {
    fn new() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    async fn received(&mut self) {
        tokio::select! {
            _signal = self.interrupt.recv() => {}
            _signal = self.terminate.recv() => {}
            _signal = self.hangup.recv() => {}
        }
    }
}

#[cfg(test)]
mod tests;
