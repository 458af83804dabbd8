//! Text output: tables, durations, colours and config errors.

use std::{
    fmt::Display,
    io::{self, IsTerminal as _, Write},
    os::fd::AsFd as _,
    sync::Arc,
    time::{Duration, SystemTime},
};

use cluster_core::{Member, MemberState, MissingNode, TopologyStatus};
use cluster_loader::OwnOutput;
use comfy_table::{Cell, presets::NOTHING};
use crossterm::style::{Attribute, Color, Stylize as _};
use serde::Serialize;

pub(super) use crate::text::{count, few};
use crate::{
    config::Diagnostic,
    text::{joined, prefixed},
};

/// The order in which summaries list the states.
const STATES: [MemberState; 4] =
    [MemberState::Up, MemberState::Discovered, MemberState::Down, MemberState::Leaving];

/// The titles of the columns whose words are coloured.
const COLOURED_COLUMNS: [&str; 3] = ["STATE", "HEALTH", "RESULT"];

/// Whether text is styled for a terminal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Colour {
    On,
    Off,
}

impl Colour {
    /// Turns colours on if standard output is a terminal, unless `NO_COLOR` is set or `TERM` is `dumb`.
    pub(super) fn detect() -> Self {
        let is_wanted = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
            && std::env::var_os("TERM").is_none_or(|term| term != "dumb");
        if is_wanted && is_for_terminal() { Self::On } else { Self::Off }
    }

    /// Colours a word that names a state, health, check result or event kind.
    pub(super) fn word(self, word: &str) -> String {
        match (self, colour_of(word)) {
            (Self::On, Some(colour)) => word.with(colour).to_string(),
            _ => word.to_owned(),
        }
    }

    pub(super) fn bold(self, text: &str) -> String {
        match self {
            Self::On => text.bold().to_string(),
            Self::Off => text.to_owned(),
        }
    }
}

/// Combines the errors into one, with a line for each.
pub(super) fn config_error(errors: &[Diagnostic]) -> anyhow::Error {
    anyhow::anyhow!("the configuration cannot be used:\n{}", joined(errors, "\n"))
}

/// Prints a value as indented JSON.
pub(super) fn print_json(out: &mut dyn Write, value: &impl Serialize) -> anyhow::Result<()> {
    Ok(writeln!(out, "{}", serde_json::to_string_pretty(value)?)?)
}

/// Whether standard output is a terminal.
pub(super) fn is_for_terminal() -> bool {
    OwnOutput.as_fd().is_terminal()
}

/// Returns the colour for a state, health, check result or event kind.
fn colour_of(word: &str) -> Option<Color> {
    match word {
        "up" | "running" | "node_up" | "pass" => Some(Color::DarkGreen),
        "discovered" | "connecting" | "leaving" | "starting" | "unknown" | "connect_failed" | "degraded"
        | "warn" => Some(Color::DarkYellow),
        "down" | "denied" | "stopped" | "node_down" | "node_left" | "fail" => Some(Color::DarkRed),
        _ => None,
    }
}

/// A table whose columns are as wide as their longest cell.
pub(super) struct Table {
    grid: comfy_table::Table,
    coloured_column: Option<usize>,
}

impl Table {
    /// Creates a table with these column titles. If there are none, it has no header row.
    pub(super) fn new(titles: &[&str], colour: Colour) -> Self {
        let mut grid = comfy_table::Table::new();
        grid.load_style(NOTHING).force_no_tty().style_text_only();
        if colour == Colour::On {
            grid.enforce_styling();
        }
        if !titles.is_empty() {
            grid.add_row(titles.iter().map(|title| Cell::new(title).add_attribute(Attribute::Bold)));
        }
        Self { grid, coloured_column: titles.iter().position(|title| COLOURED_COLUMNS.contains(title)) }
    }

    /// Adds a row. Control characters are replaced, and an empty cell becomes a dash, so that scripts can count columns.
    pub(super) fn row(&mut self, values: &[&dyn Display]) {
        let cells = values.iter().enumerate().map(|(column, value)| {
            let text = plain(&value.to_string());
            if Some(column) == self.coloured_column
                && let Some(colour) = colour_of(&text)
            {
                return Cell::new(text).fg(colour);
            }
            if text.is_empty() { Cell::new("-") } else { Cell::new(text) }
        });
        self.grid.add_row(cells);
    }

    pub(super) fn print(mut self, out: &mut dyn Write) -> io::Result<()> {
        for column in self.grid.column_iter_mut() {
            column.set_padding((0, 2));
        }
        self.grid.lines().try_for_each(|line| writeln!(out, "{}", line.trim_end()))
    }
}

/// Formats the time since an event in a single unit: `12s`, `5m`, `3h`, `2d`.
pub(super) fn age(since: SystemTime, now: SystemTime) -> String {
    span(now.duration_since(since).unwrap_or_default())
}

/// Returns the time until an event, or `None` if the event is in the past.
pub(super) fn until(then: SystemTime, now: SystemTime) -> Option<String> {
    then.duration_since(now).ok().map(span)
}

/// Returns when an event is due: `in 5s`, or `now` if it's in the past.
pub(super) fn due(then: SystemTime, now: SystemTime) -> String {
    until(then, now).map_or_else(|| "now".to_owned(), |left| format!("in {left}"))
}

/// Returns why a missing node is still a member, and until when.
pub(super) fn missing_text(missing: &MissingNode, now: SystemTime) -> String {
    format!("{}{}", missing.reason, removal(missing.removed_at, now))
}

/// Returns `; it is removed in 8s unless it is reported again`.
pub(super) fn removal(removed_at: Option<SystemTime>, now: SystemTime) -> String {
    match removed_at.map(|at| until(at, now)) {
        None => String::new(),
        Some(None) => "; it is removed now".to_owned(),
        Some(Some(left)) => format!("; it is removed in {left} unless it is reported again"),
    }
}

fn span(duration: Duration) -> String {
    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    match duration.as_secs() {
        0 => format!("{}ms", duration.as_millis()),
        seconds if seconds < 2 * MINUTE => format!("{seconds}s"),
        seconds if seconds < 2 * HOUR => format!("{}m", seconds / MINUTE),
        seconds if seconds < 2 * DAY => format!("{}h", seconds / HOUR),
        seconds => format!("{}d", seconds / DAY),
    }
}

/// Returns `3 members: 2 up, 1 down`.
pub(super) fn members_summary(members: &[Arc<Member>]) -> String {
    counts_summary(|state| members.iter().filter(|member| member.state == state).count())
}

/// Like [`members_summary`], given the number of members in each state.
pub(super) fn counts_summary(number_in: impl Fn(MemberState) -> usize) -> String {
    let numbers = STATES.map(number_in);
    let mut summary = count(numbers.iter().sum(), "member");
    let mut separator = ':';
    for (state, number) in STATES.into_iter().zip(numbers) {
        if number > 0 {
            summary = format!("{summary}{separator} {number} {state}");
            separator = ',';
        }
    }
    summary
}

/// Returns the pairs as `a=1 b=2`.
pub(super) fn pairs(pairs: impl IntoIterator<Item = (impl Display, impl Display)>) -> String {
    joined(pairs.into_iter().map(|(key, value)| format!("{key}={value}")), " ")
}

/// Replaces control characters, which could manipulate the terminal. Reasons can contain text from the network.
pub(super) fn plain(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect()
}

/// Quotes a word for a command that the user may paste into a shell.
pub(super) fn quoted(word: &str) -> String {
    let word = plain(word);
    shlex::try_quote(&word).map_or_else(|_nul| word.clone(), Into::into)
}

/// Like [`plain`], but keeps the line breaks. A suggested fix may be a file to copy, so the lines aren't indented.
pub(super) fn plain_lines(text: &str) -> String {
    joined(text.trim_end().lines().map(plain), "\n")
}

/// Returns the first line of `text` with its control characters replaced, followed by `…` if there are more lines.
pub(super) fn headline(text: &str) -> String {
    let mut lines = text.trim_end().lines();
    let first = plain(lines.next().unwrap_or_default());
    if lines.next().is_some() { format!("{first} …") } else { first }
}

/// Returns `: ` and the headline of the reason for a topology's health, or nothing if it has no reason.
pub(super) fn cause(status: &TopologyStatus) -> String {
    prefixed(": ", status.reason.as_ref().map(|reason| headline(reason.message())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_have_one_unit() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000);
        let shown = |seconds| age(now - Duration::from_secs(seconds), now);
        assert_eq!(
            [0, 1, 59, 119, 120, 7_199, 7_200, 172_799, 172_800].map(shown),
            ["0ms", "1s", "59s", "119s", "2m", "119m", "2h", "47h", "2d"]
        );
        let future = now + Duration::from_secs(5);
        assert_eq!(age(future, now), "0ms", "the clock was set back");
        assert_eq!(until(future, now).as_deref(), Some("5s"));
    }

    #[test]
    fn headline_has_one_line_without_control_characters() {
        for (text, first) in [
            ("", ""),
            ("one", "one"),
            ("one\n", "one"),
            ("a\tb\x1b[2J", "a\u{fffd}b\u{fffd}[2J"),
            ("one\n  two\x07\n\nthree\n", "one …"),
        ] {
            assert_eq!(headline(text), first, "{text:?}");
        }
    }
}
