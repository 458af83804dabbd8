//! Restricts a plugin process's file access with Landlock.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Once,
};

use landlock::{
    ABI, Access as _, AccessFs, CompatLevel, Compatible as _, PathBeneath, Ruleset, RulesetAttr as _,
    RulesetCreatedAttr as _, RulesetError, RulesetStatus, Scope, path_beneath_rules,
};
use rustix::thread::{set_name, set_no_new_privs};
use tracing::warn;

/// The newest Landlock version whose restrictions we use. Older kernels enforce the ones that they know.
const LANDLOCK: ABI = ABI::V9;

/// What every program needs: libraries, executables, settings, certificates and system information. Other
/// processes' entries in `/proc` are left out, because their environments hold secrets.
const SYSTEM_PATHS: [&str; 19] = [
    "/usr",
    "/lib",
    "/lib32",
    "/lib64",
    "/bin",
    "/sbin",
    "/nix/store",
    "/etc",
    "/dev/random",
    "/dev/urandom",
    "/proc/self",
    "/proc/sys",
    "/proc/cpuinfo",
    "/proc/meminfo",
    "/proc/stat",
    "/sys/fs/cgroup",
    "/sys/devices/system/cpu",
    "/run/secrets/kubernetes.io",
    "/run/secrets/eks.amazonaws.com",
];

/// Restricts this process, which must still be single-threaded. Without Landlock, file access stays
/// unrestricted.
pub(crate) fn confine(read: &[PathBuf], write: &[PathBuf], plugin: Option<&File>) -> io::Result<()> {
    // Otherwise `top` would show the name `exe`.
    set_name(c"cluster-plugin")?;
    set_no_new_privs(true)?;
    restrict_files(read, write, plugin).map(drop).map_err(io::Error::other)
}

fn restrict_files(
    readable: &[PathBuf],
    writable: &[PathBuf],
    plugin: Option<&File>,
) -> Result<RulesetStatus, RulesetError> {
    let read = AccessFs::from_read(LANDLOCK);
    let write = AccessFs::from_all(LANDLOCK);

    let ruleset = Ruleset::default().handle_access(write)?.scope(Scope::from_all(LANDLOCK))?.create()?;
    // Paths that don't exist are skipped.
    let mut ruleset = ruleset
        .add_rules(path_beneath_rules(readable, read))?
        .add_rules(path_beneath_rules(writable, write))?
        .add_rules(path_beneath_rules(["/dev/null", "/dev/zero"], write))?;

    if let Some(plugin) = plugin {
        // The dynamic loader reopens the file through its descriptor. A sealed copy isn't on any file system,
        // so adding its rule fails, but it doesn't need one either.
        let rule = PathBeneath::new(plugin, AccessFs::ReadFile);
        if let Ok(Ok(allowed)) = ruleset.try_clone().map(|copy| copy.add_rule(rule)) {
            ruleset = allowed;
        }
    }
    ruleset.restrict_self().map(|restricted| restricted.ruleset)
}

/// Returns the paths that each plugin process may read.
pub(crate) fn system_paths() -> Vec<PathBuf> {
    SYSTEM_PATHS.into_iter().map(PathBuf::from).chain(resolver_directory()).collect()
}

/// Returns the directory of the real `resolv.conf`. A rule for the file alone would lapse when a program
/// replaces it.
fn resolver_directory() -> Option<PathBuf> {
    fs::canonicalize("/etc/resolv.conf").ok()?.parent().map(Path::to_owned)
}

/// Whether the kernel has Landlock.
pub(crate) fn has_sandbox() -> bool {
    let ruleset = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
    ruleset.handle_access(AccessFs::Execute).and_then(Ruleset::create).is_ok()
}

/// Warns once if [`confine`] can't restrict file access.
pub(crate) fn warn_if_unconfined() {
    static LOGGED: Once = Once::new();
    LOGGED.call_once(|| {
        if !has_sandbox() {
            warn!(
                help = "use a kernel with Landlock, and allow the system calls landlock_*",
                "Landlock is not available; plugin processes can open all files of their user"
            );
        }
    });
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write as _, os::fd::AsRawFd as _, thread};

    use rustix::fs::{MemfdFlags, memfd_create};

    use super::*;

    /// Returns which files a thread with restrictions can read: the allowed one, the plugin, and another one.
    fn readable(plugin: File) -> [bool; 3] {
        let directory = tempfile::tempdir().unwrap();
        let [allowed, other] = ["allowed", "other"].map(|name| directory.path().join(name));
        for path in [&allowed, &other] {
            fs::write(path, "text").unwrap();
        }
        let paths = [allowed.clone(), "/does/not/exist".into()];
        // Landlock restricts only this thread.
        let thread = thread::spawn(move || {
            set_no_new_privs(true).unwrap();
            let status = restrict_files(&paths, &[], Some(&plugin)).unwrap();
            assert_eq!(has_sandbox(), status != RulesetStatus::NotEnforced);
            let by_descriptor = format!("/proc/self/fd/{}", plugin.as_raw_fd());
            [allowed, by_descriptor.into(), other].map(|path| fs::read(path).is_ok())
        });
        thread.join().unwrap()
    }

    #[test]
    fn only_allowed_files_and_the_plugin_can_be_read() {
        let without_landlock = !has_sandbox();
        let mut sealed_copy = File::from(memfd_create("plugin", MemfdFlags::CLOEXEC).unwrap());
        sealed_copy.write_all(b"text").unwrap();
        assert_eq!(readable(sealed_copy), [true, true, without_landlock]);
        assert_eq!(readable(tempfile::tempfile().unwrap()), [true, true, without_landlock]);
    }
}
