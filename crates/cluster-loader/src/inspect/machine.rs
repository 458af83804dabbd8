//! Finds out which C library and processor features this machine has.

use std::{fs, fs::File, path::Path, sync::OnceLock};

use cluster_sdk::abi::handshake::CPU_FEATURES;
use object::ReadCache;

use super::{GlibcVersion, elf};

/// Returns the version of glibc that this process uses, or `None` with another C library.
///
/// The version is read from the library's file, which avoids an unsafe call into C.
pub(super) fn glibc() -> Option<GlibcVersion> {
    static GLIBC: OnceLock<Option<GlibcVersion>> = OnceLock::new();
    *GLIBC.get_or_init(|| {
        let maps = fs::read_to_string("/proc/self/maps").ok()?;
        let path = maps.lines().find_map(|line| {
            let path = line.get(line.find('/')?..)?;
            let name = Path::new(path).file_name()?.to_str()?;
            (name.starts_with("libc.so.6") || name.starts_with("libc-2.")).then_some(path)
        })?;
        let file = File::open(path).ok()?;
        elf::newest_glibc_defined(&ReadCache::new(&file))
    })
}

/// Returns the processor features in `needed` that this machine lacks. Bit N of `needed` stands for entry N
/// of [`CPU_FEATURES`].
pub(super) fn missing_cpu_features(needed: u64) -> Vec<&'static str> {
    let mut missing = Vec::new();
    for (bit, name) in CPU_FEATURES.iter().enumerate() {
        if needed & (1 << bit) != 0 && !has_cpu_feature(name) {
            missing.push(*name);
        }
    }

    if needed >> CPU_FEATURES.len() != 0 {
        missing.push("features that this version of cluster-host does not know");
    }
    missing
}

#[cfg(any(target_arch = "x86", target_arch = "x86_64"))]
fn has_cpu_feature(name: &str) -> bool {
    match name {
        "sse4.2" => std::is_x86_feature_detected!("sse4.2"),
        "popcnt" => std::is_x86_feature_detected!("popcnt"),
        "avx" => std::is_x86_feature_detected!("avx"),
        "avx2" => std::is_x86_feature_detected!("avx2"),
        "bmi2" => std::is_x86_feature_detected!("bmi2"),
        "fma" => std::is_x86_feature_detected!("fma"),
        "avx512f" => std::is_x86_feature_detected!("avx512f"),
        "aes" => std::is_x86_feature_detected!("aes"),
        _ => false,
    }
}

// Rust enables `aes` in every build for Apple's processors.
#[cfg(target_arch = "aarch64")]
fn has_cpu_feature(name: &str) -> bool {
    name == "aes" && std::arch::is_aarch64_feature_detected!("aes")
}

#[cfg(not(any(target_arch = "x86", target_arch = "x86_64", target_arch = "aarch64")))]
fn has_cpu_feature(_name: &str) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_env = "gnu")]
    fn finds_the_version_of_glibc() {
        // The oldest version that Rust supports.
        let oldest = GlibcVersion { major: 2, minor: 17 };
        assert!(glibc().unwrap() >= oldest);
    }

    #[test]
    fn unknown_cpu_features_are_missing() {
        assert!(missing_cpu_features(0).is_empty());
        assert_eq!(
            missing_cpu_features(1 << 40),
            ["features that this version of cluster-host does not know"]
        );
    }
}
