//! A hold's file, which has its reason. All of a machine's daemons follow the machine's, and any of them can write it. A
//! service's belongs to its daemon.
//!
//! A change takes effect before it's saved, because a failing disk is a common reason for a hold.

use std::{
    fs::{self, DirBuilder, File, Metadata},
    io::{self, Read as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

use libcluster_engine::limits::ATTRIBUTE_BYTES_MAX;
use rustix::{
    fs::{Mode, OFlags},
    process::geteuid,
};
use tokio::{sync::watch, time::timeout};
use tracing::warn;

use super::{
    directory::{DIRECTORY_MODE, FILE_MODE},
    saver::{WRITE_MAX, no_response},
};
use crate::io::atomic_file::{atomic_write, remove_if_present};

/// How often the machine's file is read, or a failed write is repeated. Unlike inotify, polling can't run out of watches.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// One daemon's view of a hold. Its thread ends when the last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct HoldFile {
    state: watch::Sender<State>,
    wake: mpsc::SyncSender<()>,
    file: Option<PathBuf>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct State {
    reason: Option<String>,
    /// How many changes this daemon has made, so that an old result from the disk can't undo a newer one.
    changes: u64,
    progress: Progress,
    /// Whether the file is [foreign](Entry::Foreign), which is logged once.
    ignores_file: bool,
}

/// What the directory has under the file's name.
#[derive(Debug, PartialEq, Eq)]
enum Entry {
    /// A hold with this reason.
    Hold(String),
    /// Anything but a regular file of the daemon's user or root.
    Foreign,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum Progress {
    /// The file has the reason.
    #[default]
    Saved,
    /// The reason has yet to be written.
    Writing,
    /// The last write has failed, and will be repeated.
    Failed(String),
}

impl HoldFile {
    /// The machine's reason has to fit in each node's 700 bytes, next to its other attributes.
    pub(crate) const REASON_BYTES_MAX: usize = 200;
    pub(crate) const NO_REASON: &str = "no reason given";

    /// Reads the machine's hold, and starts following it. Without a file, it can't be saved.
    pub(crate) fn of_machine(file: Option<PathBuf>) -> io::Result<Self> {
        let state = watch::Sender::new(State::default());
        sync(&state, file.as_deref());
        Self::start(state, file, |_| true)
    }

    /// Reads a service's hold. If the file has none, it takes the one that `was_elsewhere`.
    ///
    /// The file isn't followed afterwards, or deleting a state directory would put the service back at once.
    pub(crate) fn of_service(file: Option<PathBuf>, was_elsewhere: Option<String>) -> io::Result<Self> {
        let state = watch::Sender::new(State::default());
        sync(&state, file.as_deref());

        // This has to be on disk before the journal says that it is.
        if was_elsewhere.is_some() && state.borrow().reason.is_none() {
            state.send_modify(|state| state.change(was_elsewhere));
            sync(&state, file.as_deref());
        }
        Self::start(state, file, |state| state.progress != Progress::Saved)
    }

    /// Starts the thread, which goes to the disk after each change, and at intervals for as long as the state `is_due`.
    fn start(
        state: watch::Sender<State>,
        file: Option<PathBuf>,
        is_due: fn(&State) -> bool,
    ) -> io::Result<Self> {
        let (wake, woken) = mpsc::sync_channel(1);
        let hold = Self { state: state.clone(), wake, file: file.clone() };

        // Nothing waits for this thread, so a disk that hangs can't keep the daemon from exiting.
        thread::Builder::new().name("hold".to_owned()).spawn(move || {
            loop {
                let interval = if is_due(&state.borrow()) { POLL_INTERVAL } else { Duration::MAX };
                if woken.recv_timeout(interval) == Err(RecvTimeoutError::Disconnected) {
                    return;
                }
                if is_due(&state.borrow()) {
                    sync(&state, file.as_deref());
                }
            }
        })?;
        Ok(hold)
    }

    /// Returns the reason, if there is a hold.
    pub(crate) fn reason(&self) -> Option<String> {
        self.state.borrow().reason.clone()
    }

    /// Sets or cancels the hold, and starts saving that.
    pub(crate) fn set(&self, reason: Option<String>) {
        self.state.send_modify(|state| state.change(reason));
        let _already_woken = self.wake.try_send(());
    }

    /// Waits a few seconds for the last change to be saved, and returns why it isn't.
    pub(crate) async fn wait_saved(&self) -> Result<(), String> {
        let mut state = self.state.subscribe();
        if timeout(WRITE_MAX, state.wait_for(|it| it.progress != Progress::Writing)).await.is_err() {
            return Err(no_response().to_string());
        }
        self.save_error().map_or(Ok(()), Err)
    }

    /// Returns why writing the last change has failed.
    pub(crate) fn save_error(&self) -> Option<String> {
        match &self.state.borrow().progress {
            Progress::Failed(error) => Some(error.clone()),
            Progress::Saved | Progress::Writing => None,
        }
    }

    /// Whether somebody has deleted the file of a hold that still applies.
    pub(crate) fn is_deleted(&self) -> bool {
        let State { reason, progress, .. } = self.state.borrow().clone();
        reason.is_some()
            && progress == Progress::Saved
            && self.file.as_ref().is_some_and(|file| !file.exists())
    }

    /// Returns a future that is ready once anything has changed after this call.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> {
        let mut state = self.state.subscribe();
        async move {
            let _never_closed = state.changed().await;
        }
    }
}

impl State {
    fn change(&mut self, reason: Option<String>) {
        self.reason = reason;
        self.changes += 1;
        self.progress = Progress::Writing;
    }

    /// Takes the hold from the file.
    fn follow(&mut self, file: &Path) {
        let entry = read(file);
        let is_foreign = matches!(entry, Ok(Entry::Foreign));
        if is_foreign && !self.ignores_file {
            let help = "remove it, and use 'cluster-host hold'; don't let other users write to its directory";
            warn!(file = %file.display(), help, "ignoring a hold that isn't a regular file of this user or root");
        }
        self.ignores_file = is_foreign;

        match entry {
            Ok(Entry::Hold(reason)) => self.reason = Some(reason),
            Ok(Entry::Foreign) => self.reason = None,
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.reason = None,
            // A fault must not put anything back into service.
            Err(error) => {
                if self.reason.is_none() && fs::symlink_metadata(file).is_ok_and(|it| is_trusted(&it)) {
                    self.reason = Some(format!("cannot read {}: {error}", file.display()));
                }
            }
        }
    }
}

/// Writes this daemon's change if it has one, and otherwise reads those of the others.
fn sync(state: &watch::Sender<State>, file: Option<&Path>) {
    let mut next = state.borrow().clone();
    if next.progress != Progress::Saved {
        next.progress =
            save(file, next.reason.as_deref()).map_or_else(Progress::Failed, |()| Progress::Saved);
    } else if let Some(file) = file {
        next.follow(file);
    }

    state.send_if_modified(|current| {
        let is_news = current.changes == next.changes && *current != next;
        if is_news {
            *current = next;
        }
        is_news
    });
}

fn read(file: &Path) -> io::Result<Entry> {
    // Others may be able to write to the directory, as they can to a Kubernetes volume.
    if !is_trusted(&fs::symlink_metadata(file)?) {
        return Ok(Entry::Foreign);
    }

    // The entry may have been replaced since, and opening a named pipe would hang.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let opened = File::from(rustix::fs::open(file, flags, Mode::empty())?);
    if !is_trusted(&opened.metadata()?) {
        return Ok(Entry::Foreign);
    }

    let mut bytes = Vec::new();
    opened.take(ATTRIBUTE_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    if bytes.trim_ascii().is_empty() {
        return Ok(Entry::Hold(HoldFile::NO_REASON.to_owned()));
    }
    Ok(Entry::Hold(String::from_utf8_lossy(bytes.trim_ascii()).into_owned()))
}

fn is_trusted(metadata: &Metadata) -> bool {
    metadata.is_file() && (metadata.uid() == 0 || metadata.uid() == geteuid().as_raw())
}

fn save(file: Option<&Path>, reason: Option<&str>) -> Result<(), String> {
    match (file, reason) {
        (Some(file), _) => write(file, reason).map_err(|error| {
            format!(
                "cannot write {}: {error}; make its directory writable, or set $STATE_DIRECTORY to one that is",
                file.display()
            )
        }),
        (None, Some(_)) => Err("the daemon has neither $STATE_DIRECTORY nor $HOME".to_owned()),
        (None, None) => Ok(()),
    }
}

fn write(file: &Path, reason: Option<&str>) -> io::Result<()> {
    // Cancelling nothing has to work on a read-only file system too.
    if reason.is_none() && !file.exists() {
        return Ok(());
    }

    let directory = file.parent().ok_or(io::ErrorKind::InvalidInput)?;
    DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(directory)?;
    // The daemons take turns, because they share the temporary file. Some network file systems can't lock a directory.
    let opened = File::open(directory)?;
    let _unsupported = opened.lock();

    match reason {
        // Another daemon has received the same request, and has saved it.
        Some(reason) if read(file).is_ok_and(|entry| entry == Entry::Hold(reason.to_owned())) => {}
        Some(reason) => return atomic_write(format!("{reason}\n").as_bytes(), file, FILE_MODE),
        None => remove_if_present(file)?,
    }
    let _unsupported = opened.unlock();
    opened.sync_all()
}

#[cfg(test)]
mod tests {
    use test_support::wait_for;

    use super::*;

    #[tokio::test]
    async fn a_hold_that_cannot_be_saved_applies_and_reaches_the_other_daemons_later() {
        let home = tempfile::tempdir().unwrap();
        let directory = home.path().join("machine");
        fs::write(&directory, "a file is in the way").unwrap();
        let [one, other] = [(); 2].map(|()| HoldFile::of_machine(Some(directory.join("hold"))).unwrap());

        one.set(Some("disk".to_owned()));
        one.wait_saved().await.unwrap_err();
        assert_eq!((one.reason().as_deref(), other.reason()), (Some("disk"), None));

        fs::remove_file(&directory).unwrap();
        wait_for("the hold", || other.reason().filter(|reason| reason == "disk"));
        other.set(None);
        wait_for("the release", || one.reason().is_none().then_some(()));
    }

    #[test]
    fn a_link_or_a_directory_is_no_hold() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("hold");
        let reason = || HoldFile::of_machine(Some(file.clone())).unwrap().reason();
        fs::write(home.path().join("private"), "marker").unwrap();

        std::os::unix::fs::symlink("private", &file).unwrap();
        assert_eq!(reason(), None);
        fs::remove_file(&file).unwrap();
        fs::create_dir(&file).unwrap();
        assert_eq!(reason(), None);

        fs::remove_dir(&file).unwrap();
        fs::rename(home.path().join("private"), &file).unwrap();
        assert_eq!(reason().as_deref(), Some("marker"));
    }
}
