//! Chooses which `cluster-sdk` a new plugin depends on: a published version or a source directory.

use std::{
    fs,
    path::{Path, PathBuf},
    str::FromStr,
};

const CRATE: &str = "cluster-sdk";

/// Where the `cluster-sdk` dependency comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Sdk {
    /// The crate's directory.
    Path(PathBuf),
    /// A version on crates.io.
    Version(String),
}

impl Sdk {
    /// Returns the SDK with the same version as this program.
    pub(super) fn of_this_version() -> Self {
        Self::Version(env!("CARGO_PKG_VERSION").to_owned())
    }

    /// Returns the SDK from the checkout that contains `directory`, which must exist.
    pub(super) fn of_checkout_around(directory: &Path) -> Option<Self> {
        directory.canonicalize().ok()?.ancestors().find_map(Self::at)
    }

    /// Returns the value of `cluster-sdk =` in `Cargo.toml`, without the braces.
    pub(super) fn dependency(&self) -> String {
        match self {
            Self::Path(path) => format!("path = {}", toml::Value::from(path.display().to_string())),
            Self::Version(version) => format!("version = {}", toml::Value::from(version.as_str())),
        }
    }

    /// Returns the checkout's `Cargo.lock`.
    pub(super) fn lock(&self) -> Option<Vec<u8>> {
        match self {
            Self::Path(path) => fs::read(path.join("../../Cargo.lock")).ok(),
            Self::Version(_) => None,
        }
    }

    fn at(directory: &Path) -> Option<Self> {
        [directory.join("crates").join(CRATE), directory.to_owned()].into_iter().find_map(|path| {
            let manifest = fs::read_to_string(path.join("Cargo.toml")).ok()?;
            let is_it = manifest.lines().any(|line| line.trim_end() == format!("name = {CRATE:?}"));
            if is_it { path.canonicalize().ok().map(Self::Path) } else { None }
        })
    }
}

impl FromStr for Sdk {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if Path::new(text).is_dir() {
            return Self::at(text.as_ref()).ok_or_else(|| {
                format!("the directory does not contain {CRATE}; use a checkout of libcluster-rs, or its directory crates/{CRATE}")
            });
        }
        let is_version = text.starts_with(|c: char| c.is_ascii_digit())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'+'));
        if !is_version {
            let example = env!("CARGO_PKG_VERSION");
            return Err(format!("the value is neither a directory nor a version such as {example:?}"));
        }
        Ok(Self::Version(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_a_checkout_its_sdk_directory_or_a_version() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        let sdk = Sdk::Path(root.join("crates").join(CRATE).canonicalize().unwrap());
        assert_eq!(root.to_str().unwrap().parse(), Ok(sdk.clone()));
        assert_eq!(root.join("crates").join(CRATE).to_str().unwrap().parse(), Ok(sdk.clone()));
        assert_eq!(Sdk::of_checkout_around(&root.join("docs/plugins")), Some(sdk.clone()));
        assert!(sdk.lock().is_some());
        assert!(root.join("docs").to_str().unwrap().parse::<Sdk>().unwrap_err().contains("does not contain"));
        assert_eq!("0.1".parse(), Ok(Sdk::Version("0.1".to_owned())));
        assert_eq!(Sdk::Version("0.1".to_owned()).dependency(), "version = \"0.1\"");
        assert_eq!(Sdk::Path("/a \"b\"".into()).dependency(), "path = '/a \"b\"'");
        for text in ["", "nowhere", "/nowhere", "1.0 beta"] {
            assert!(text.parse::<Sdk>().unwrap_err().contains("neither"), "{text}");
        }
    }
}
