//! Copies a file into memory and seals the copy.
//!
//! Other processes can write to a plugin file at any time, so we copy it first, and check and load the copy.
//! The kernel rejects every write to a sealed copy.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _},
    os::fd::AsRawFd as _,
};

use rustix::{
    fd::OwnedFd,
    fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create},
    io::Errno,
};

use crate::private_copy::PrivateCopy;

/// The directory that has an entry for each of this process's open files.
pub(crate) const DESCRIPTORS: &str = "/proc/self/fd";
/// How many times to try sealing a copy. While one of its pages is in use, the kernel waits 150 ms per
/// attempt.
const SEAL_ATTEMPTS_MAX: u32 = 20;
const SEALS: SealFlags =
    SealFlags::WRITE.union(SealFlags::GROW).union(SealFlags::SHRINK).union(SealFlags::SEAL);

/// Returns a copy of at most `bytes_max` bytes that no process can change.
pub(crate) fn sealed_copy(mut file: &File, bytes_max: u64) -> io::Result<File> {
    // A seccomp filter may forbid this. Fall back to an unlinked temporary file that's only open for reading.
    let Ok(mut copy) = memfd().map(File::from) else {
        return File::open(PrivateCopy::new(file, bytes_max)?.path());
    };

    file.rewind()?;
    io::copy(&mut file.take(bytes_max), &mut copy)?;
    seal(&copy)?;
    Ok(copy)
}

/// Opens the same content again, with an independent file position.
pub(crate) fn reopen(file: &File) -> io::Result<File> {
    File::open(format!("{DESCRIPTORS}/{}", file.as_raw_fd()))
}

fn seal(copy: &File) -> Result<(), Errno> {
    for _attempt in 1..SEAL_ATTEMPTS_MAX {
        match fcntl_add_seals(copy, SEALS) {
            Err(Errno::BUSY) => {}
            sealed => return sealed,
        }
    }
    fcntl_add_seals(copy, SEALS)
}

/// Returns an empty, non-executable file in memory. That works even where `vm.memfd_noexec` is set, and the
/// dynamic loader can still map it.
fn memfd() -> Result<OwnedFd, Errno> {
    const NAME: &str = "cluster-host-plugin";
    let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
    match memfd_create(NAME, flags | MemfdFlags::NOEXEC_SEAL) {
        // Linux before 6.3 does not support the flag.
        Err(Errno::INVAL) => memfd_create(NAME, flags),
        created => created,
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Write as _, os::unix::fs::FileExt as _, thread, time::Duration};

    use rustix::pipe::{SpliceFlags, pipe, splice};

    use super::*;
    use crate::test_plugin::content;

    #[test]
    fn sealing_waits_while_a_page_is_in_use() {
        const PAGE_BYTES: usize = 4096;
        let mut copy: File = memfd().unwrap().into();
        copy.write_all(&[1; PAGE_BYTES]).unwrap();
        let (reader, writer) = pipe().unwrap();
        // The pipe now contains the page itself, not its bytes.
        splice(&copy, Some(&mut 0), &writer, None, PAGE_BYTES, SpliceFlags::empty()).unwrap();
        assert_eq!(fcntl_add_seals(&copy, SealFlags::WRITE), Err(Errno::BUSY));
        let release = thread::spawn(move || {
            // Longer than the kernel waits.
            thread::park_timeout(Duration::from_millis(400));
            drop((reader, writer));
        });
        seal(&copy).unwrap();
        release.join().unwrap();
    }

    #[test]
    fn a_sealed_copy_never_changes() {
        let bytes: Vec<u8> = (0..200_017).map(|index| u8::try_from(index % 251).unwrap()).collect();
        let mut original = tempfile::tempfile().unwrap();
        original.write_all(&bytes).unwrap();
        let mut sealed = sealed_copy(&original, u64::MAX).unwrap();
        assert!(content(&sealed) == bytes);

        original.write_all_at(b"changed", 0).unwrap();
        sealed.rewind().unwrap();
        sealed.write_all(b"changed").unwrap_err();
        sealed.set_len(1).unwrap_err();
        sealed.set_len(1 << 20).unwrap_err();
        fcntl_add_seals(&sealed, SealFlags::empty()).unwrap_err();
        let path = format!("/proc/self/fd/{}", sealed.as_raw_fd());
        if let Ok(mut reopened) = File::options().write(true).open(path) {
            reopened.write_all(b"changed").unwrap_err();
        }
        assert!(content(&sealed) == bytes);
    }
}
