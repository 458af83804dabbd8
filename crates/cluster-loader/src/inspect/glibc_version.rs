//! Versions of the GNU C library.

use std::fmt;

/// A version of the GNU C library.
///
/// # Examples
///
/// ```
/// use cluster_loader::GlibcVersion;
///
/// let old = GlibcVersion { major: 2, minor: 4 };
/// let new = GlibcVersion { major: 2, minor: 34 };
/// assert!(old < new);
/// assert_eq!(new.to_string(), "2.34");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GlibcVersion {
    /// Major version.
    pub major: u32,
    /// Minor version.
    pub minor: u32,
}

impl GlibcVersion {
    /// Parses a symbol version such as `GLIBC_2.34`. Returns `None` if the name has no version number.
    pub(super) fn parse(symbol_version: &[u8]) -> Option<Self> {
        let version = str::from_utf8(symbol_version).ok()?.strip_prefix("GLIBC_")?;
        // Libraries with packed relocations require this name, which glibc has had since 2.36.
        if version == "ABI_DT_RELR" {
            return Some(Self { major: 2, minor: 36 });
        }
        let mut numbers = version.split('.').map(str::parse);
        Some(Self { major: numbers.next()?.ok()?, minor: numbers.next()?.ok()? })
    }
}

impl fmt::Display for GlibcVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Option<GlibcVersion> {
        GlibcVersion::parse(text.as_bytes())
    }

    #[test]
    fn parses_symbol_versions() {
        assert!(parse("GLIBC_2.9").unwrap() < parse("GLIBC_2.34").unwrap());
        assert_eq!(parse("GLIBC_2.2.5").unwrap().to_string(), "2.2");
        assert_eq!(parse("GLIBC_ABI_DT_RELR"), parse("GLIBC_2.36"));
        for without_version in ["GLIBC_PRIVATE", "GCC_3.0", "GLIBC_", "GLIBC_2"] {
            assert_eq!(parse(without_version), None);
        }
    }
}
