//! Collects a list that arrives in chunks, up to a limit.

use std::{mem, sync::Arc, time::Duration};

use cluster_types::{
    Changes, Completeness, Flaws, NodeError, NodeList, NodeName, Reason, Report, View, plugin::CallLimits,
};

use crate::interface::table::{CHUNK_BYTES_MAX, Code, CompletenessCode, ReportCode, SectionCode, TTL_NONE};

/// The maximum length of a part's name.
const PART_BYTES_MAX: usize = 1024;
const SIZE_HELP: &str = "the plugin may be fetching the same page again and again; if its source really is that \
                         large, raise members_max of the topology";
const BUG_HELP: &str = "report it to the plugin's author";

/// An instance's list between its `begin` and its `commit`.
#[derive(Default)]
pub(super) enum ListState {
    /// No list is being sent. Lasts until the next `begin`.
    #[default]
    Idle,
    /// Chunks are being collected, until the `commit` or a refusal.
    Open(Draft),
    /// The further chunks and the `commit` get this code too, so that a fragment is never taken for the list.
    Refused(Code),
}

/// A report, or a list of connections, that hasn't been committed yet.
pub(super) struct Draft {
    header: ListHeader,
    part: Option<Arc<str>>,
    upserts: Section,
    removals: Section,
    silent: Section,
}

/// The arguments of `begin`.
#[derive(Clone, Copy)]
pub(super) enum ListHeader {
    Report { kind: ReportCode, completeness: CompletenessCode, ttl_ms: u64 },
    Connections { generation: u64 },
}

/// A complete list.
#[expect(clippy::large_enum_variant, reason = "it's only ever returned")]
pub(super) enum Finished {
    /// A report, and the flaws that were taken out of it.
    Report(Report, Flaws),
    Connections {
        generation: u64,
        nodes: Vec<NodeName>,
    },
}

#[derive(Default)]
struct Section {
    bytes: Vec<u8>,
    entries: usize,
    /// Where the first record begins that `entries` doesn't count yet.
    next_record: usize,
}

/// Why a list is refused.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("it has more than {} MiB", .0 >> 20)]
    TooLarge(usize),
    #[error("it has more than {0} entries")]
    TooLong(usize),
    #[error("one of its chunks has more than {CHUNK_BYTES_MAX} bytes")]
    ChunkTooLarge,
    #[error("the name of its part has more than {PART_BYTES_MAX} bytes")]
    PartTooLarge,
    #[error(transparent)]
    Malformed(#[from] NodeError),
    #[error("the daemon is still busy with the earlier ones")]
    Backlog,
}

impl ListState {
    /// Ends the list, and returns it unless there is none or it has been refused.
    pub(super) fn take(&mut self) -> Result<Draft, Code> {
        match mem::take(self) {
            Self::Idle => Err(Code::OUT_OF_ORDER),
            Self::Open(draft) => Ok(draft),
            Self::Refused(code) => Err(code),
        }
    }

    pub(super) fn draft(&mut self) -> Result<&mut Draft, Code> {
        match self {
            Self::Idle => Err(Code::OUT_OF_ORDER),
            Self::Open(draft) => Ok(draft),
            Self::Refused(code) => Err(*code),
        }
    }
}

impl Draft {
    pub(super) fn new(header: ListHeader) -> Self {
        let [upserts, removals, silent] = <[Section; 3]>::default();
        Self { header, part: None, upserts, removals, silent }
    }

    pub(super) fn part(&self) -> Option<Arc<str>> {
        self.part.clone()
    }

    /// Adds a chunk. Returns [`Code::UNKNOWN`] for a section of a later version, which is left out.
    pub(super) fn add(
        &mut self,
        section: SectionCode,
        records: &[u8],
        limits: CallLimits,
    ) -> Result<Code, Refusal> {
        let bytes: usize = self.sections().map(|it| it.bytes.len()).sum();
        let section = match section {
            SectionCode::UPSERTS => &mut self.upserts,
            SectionCode::REMOVALS => &mut self.removals,
            SectionCode::SILENT => &mut self.silent,
            SectionCode::PART if records.len() > PART_BYTES_MAX => return Err(Refusal::PartTooLarge),
            SectionCode::PART => {
                self.part = Some(String::from_utf8_lossy(records).into());
                return Ok(Code::OK);
            }
            _ => return Ok(Code::UNKNOWN),
        };

        if records.len() > CHUNK_BYTES_MAX {
            return Err(Refusal::ChunkTooLarge);
        }
        if bytes + records.len() > limits.list_bytes_max {
            return Err(Refusal::TooLarge(limits.list_bytes_max));
        }
        section.add(records);
        if self.sections().map(|it| it.entries).sum::<usize>() > limits.list_entries_max {
            return Err(Refusal::TooLong(limits.list_entries_max));
        }
        Ok(Code::OK)
    }

    pub(super) fn finish(self) -> Result<Finished, Refusal> {
        let (kind, completeness, ttl_ms) = match self.header {
            ListHeader::Report { kind, completeness, ttl_ms } => (kind, completeness, ttl_ms),
            ListHeader::Connections { generation } => {
                let list = NodeList::parse(self.upserts.bytes)?;
                let nodes = list.iter().map(|record| record.to_name()).collect::<Result<_, _>>()?;
                return Ok(Finished::Connections { generation, nodes });
            }
        };
        let ttl = (ttl_ms != TTL_NONE).then(|| Duration::from_millis(ttl_ms));
        let (upserts, flaws) = NodeList::clean(self.upserts.bytes)?;
        let removals = NodeList::parse(self.removals.bytes)?;
        let silent = NodeList::parse(self.silent.bytes)?;

        if kind == ReportCode::RESET {
            let mut view = View::partial([]);
            // An unknown value counts as partial, which is safe because it removes no nodes.
            if completeness == CompletenessCode::COMPLETE {
                view.completeness = Completeness::Complete;
            }
            (view.part, view.ttl, view.nodes) = (self.part, ttl, upserts);
            return Ok(Finished::Report(Report::Reset(view), flaws));
        }
        let mut changes = Changes::default();
        (changes.part, changes.ttl) = (self.part, ttl);
        (changes.upserts, changes.removals, changes.silent) = (upserts, removals, silent);
        Ok(Finished::Report(Report::Apply(changes), flaws))
    }

    fn sections(&self) -> impl Iterator<Item = &Section> {
        [&self.upserts, &self.removals, &self.silent].into_iter()
    }
}

impl Section {
    fn add(&mut self, records: &[u8]) {
        self.bytes.extend_from_slice(records);

        // Each record begins with the length of its rest.
        while let Some(length) = self.bytes.get(self.next_record..).and_then(<[u8]>::first_chunk::<4>) {
            let rest = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
            self.next_record = (self.next_record + length.len()).saturating_add(rest);
            self.entries += 1;
        }
    }
}

impl Refusal {
    /// Returns what the plugin is told.
    pub(super) fn code(&self) -> Code {
        match self {
            Self::TooLarge(_) | Self::TooLong(_) | Self::ChunkTooLarge | Self::PartTooLarge => {
                Code::TOO_LARGE
            }
            Self::Malformed(_) => Code::MALFORMED,
            Self::Backlog => Code::TOO_MANY,
        }
    }

    /// Returns what the operator is told.
    pub(super) fn reason(&self) -> Reason {
        let help = match self {
            Self::TooLarge(_) | Self::TooLong(_) => SIZE_HELP,
            Self::ChunkTooLarge | Self::PartTooLarge | Self::Malformed(_) => BUG_HELP,
            Self::Backlog => "give the daemon more CPU time, or have the plugin report less often",
        };
        Reason::new(format!("a list was refused: {self}")).with_help(help)
    }
}
