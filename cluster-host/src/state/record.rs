//! The journal's format. Each line has a CRC-32, a space, and JSON in the shapes that the API uses.
//!
//! ```text
//! 5d41402a {"format":1,"cluster":"shop","node":"app@h","epoch":"…","revision":17,…}
//! 7e3f09bc {"member":{"name":"a@h",…}}    each member at revision 17
//! 1c291ca3 {"event":{"revision":9,…}}     the events that the log still had then, followed by all later ones
//! 8b1a9953 {"stopped":true}               only after a clean stop
//! ```
//!
//! If the disk has no room for the events, a *patch* takes their place:
//!
//! ```text
//! 7e3f09bc {"member":{"name":"a@h",…}}    each member that has changed
//! 0a4d55a8 {"removed":"b@h"}              each one that is gone
//! 9e107d9d {"header":{"format":1,…}}      overrides the first line
//! ```
//!
//! The journal is text because people read it, although that makes it a third larger than a binary format.

use std::{
    io::{self, Write},
    sync::Arc,
};

use cluster_core::{Epoch, Event, Member, NodeName};
use libcluster_engine::Retention;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Sources, crashes::Crashes};

/// The format that is written, and the newest one that can be read.
///
/// New keys, values and event types don't change it. A release may only write a new format if the previous release can
/// read it.
pub(super) const FORMAT: u32 = 1;

/// The size of the checksum prefix: eight digits and a space.
const PREFIX_BYTES: usize = 9;

/// Identifies the daemon that uses a state directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoreKey {
    pub(crate) cluster: String,
    /// The configured node name.
    pub(crate) node: Option<NodeName>,
    /// The machine's current boot ID. `None` if it can't be read, which makes every start look like a reboot.
    pub(crate) boot_id: Option<String>,
}

/// The first line.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) format: u32,
    pub(super) cluster: String,
    /// The configured node name.
    pub(super) node: Option<NodeName>,
    /// The machine's boot ID when this was written. Events only follow it during that boot.
    pub(super) boot_id: Option<String>,
    pub(super) epoch: Epoch,
    /// The last event that the `member` lines include.
    pub(super) revision: u64,
    pub(super) isolated: bool,
    pub(super) sources: Sources,
    pub(super) crashes: Crashes,
    pub(super) retention: Retention,
}

/// Any other line. It has one of these keys, unless it's from a later release.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Entry {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) member: Option<Arc<Member>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) event: Option<Event>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) removed: Option<NodeName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) header: Option<Box<Header>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) stopped: bool,
}

impl Entry {
    pub(super) fn of_member(member: &Arc<Member>) -> Self {
        Self { member: Some(without_check_output(member)), ..Self::default() }
    }

    pub(super) fn of_event(event: &Event) -> Self {
        let mut saved = event.clone();
        if let Some(member) = &event.member {
            saved.reason = saved.reason.map(|reason| member.without_check_output(reason));
            saved.member = Some(without_check_output(member));
        }
        Self { event: Some(saved), ..Self::default() }
    }
}

/// Keeps what a check's command has printed off the disk.
fn without_check_output(member: &Arc<Member>) -> Arc<Member> {
    let mut saved = Arc::clone(member);
    if member.is_local()
        && let Some(reason) = member.reason.clone()
    {
        Arc::make_mut(&mut saved).reason = Some(member.without_check_output(reason));
    }
    saved
}

/// Writes a record as one line.
pub(super) fn write(out: &mut impl Write, record: &impl Serialize) -> io::Result<()> {
    let text = serde_json::to_string(record)?;
    writeln!(out, "{:08x} {text}", crc32fast::hash(text.as_bytes()))
}

/// Parses a line with its newline. Returns `None` if it's incomplete or damaged.
pub(super) fn parse<T: DeserializeOwned>(line: &[u8]) -> Option<T> {
    let (prefix, text) = line.strip_suffix(b"\n")?.split_at_checked(PREFIX_BYTES)?;
    if prefix != format!("{:08x} ", crc32fast::hash(text)).as_bytes() {
        return None;
    }
    serde_json::from_slice(text).ok()
}
