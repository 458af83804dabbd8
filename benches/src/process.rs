//! Measures the memory and the CPU time of a process, from `/proc`.

use std::{
    collections::BTreeMap, error::Error, fs, os::unix::fs::MetadataExt as _, process::Child, time::Duration,
};

/// A process that is killed when this is dropped.
#[derive(Debug)]
pub struct Process(pub Child);

/// Memory of a process, in KiB.
#[derive(Debug, Clone, Copy)]
pub struct Memory {
    /// Memory that no other process shares.
    pub private: u64,
    /// Part of the private memory that was written to.
    pub dirty: u64,
    /// Complete resident memory.
    pub rss: u64,
    /// Memory that the kernel can't free without swap: all that isn't backed by a file, and the plugins' private copies.
    pub unreclaimable: u64,
}

impl Process {
    /// Returns the memory of the process.
    ///
    /// # Errors
    /// The process has ended, or `/proc` cannot be read.
    pub fn memory(&self) -> Result<Memory, Box<dyn Error>> {
        Memory::of(self.0.id())
    }

    /// Returns the CPU time of all threads of the process.
    ///
    /// # Errors
    /// The process has ended, or `/proc` cannot be read.
    pub fn cpu(&self) -> Result<Duration, Box<dyn Error>> {
        let mut total = 0;
        for task in fs::read_dir(format!("/proc/{}/task", self.0.id()))? {
            let schedstat = fs::read_to_string(task?.path().join("schedstat"))?;
            total += schedstat.split_whitespace().next().ok_or("no schedstat")?.parse::<u64>()?;
        }
        Ok(Duration::from_nanos(total))
    }
}

impl Memory {
    /// Returns the memory of the process with this ID.
    ///
    /// # Errors
    /// The process has ended, or `/proc` cannot be read.
    pub fn of(process: u32) -> Result<Self, Box<dyn Error>> {
        let rollup = fs::read_to_string(format!("/proc/{process}/smaps_rollup"))?;
        let kib = |name: &str| -> Result<u64, Box<dyn Error>> {
            let words = rollup.lines().map(str::split_whitespace);
            let mut values =
                words.filter_map(|mut words| (words.next() == Some(name)).then(|| words.next())?);
            Ok(values.next().ok_or_else(|| format!("no {name} in smaps_rollup"))?.parse()?)
        };
        let dirty = kib("Private_Dirty:")?;
        let private = kib("Private_Clean:")? + dirty;
        Ok(Self {
            private,
            dirty,
            rss: kib("Rss:")?,
            unreclaimable: kib("Anonymous:")? + plugin_copies_kib(process)?,
        })
    }
}

/// Returns the size of the files in memory that a process has open.
fn plugin_copies_kib(process: u32) -> Result<u64, Box<dyn Error>> {
    let mut bytes_by_inode = BTreeMap::new();
    for descriptor in fs::read_dir(format!("/proc/{process}/fd"))? {
        let path = descriptor?.path();
        if fs::read_link(&path).is_ok_and(|target| target.to_string_lossy().contains("memfd:")) {
            let metadata = fs::metadata(&path)?;
            bytes_by_inode.insert(metadata.ino(), metadata.len());
        }
    }
    Ok(bytes_by_inode.values().sum::<u64>() / 1_024)
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error means that the process has already ended.
        self.0.kill().unwrap_or_default();
        let _status = self.0.wait();
    }
}
