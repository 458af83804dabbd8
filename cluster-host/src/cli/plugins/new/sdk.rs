//! Chooses which `cluster-sdk` a new plugin depends on: a source directory or a git repository.
//!
//! A version isn't a choice, because the crate is not published yet, and anyone could register its name.

use std::{
    fs,
    path::{self, Path, PathBuf},
    str::FromStr,
};

use url::Url;

const CRATE: &str = "cluster-sdk";
/// The URL schemes with which Cargo reaches a git repository.
const GIT_SCHEMES: [&str; 5] = ["https", "http", "ssh", "git", "file"];

/// Where the `cluster-sdk` dependency comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Sdk {
    /// The crate's directory.
    Path(PathBuf),
    /// A repository that contains the crate.
    Git(Url),
}

impl Sdk {
    /// Returns the SDK from the checkout that contains `directory`, or will once it's created.
    pub(super) fn of_checkout_around(directory: &Path) -> Option<Self> {
        let directory = path::absolute(directory).ok()?;
        let existing = directory.ancestors().find_map(|ancestor| ancestor.canonicalize().ok())?;
        existing.ancestors().find_map(Self::at)
    }

    /// Returns the value of `cluster-sdk =` in `Cargo.toml`, without the braces.
    pub(super) fn dependency(&self) -> String {
        match self {
            Self::Path(path) => format!("path = {}", toml::Value::from(path.display().to_string())),
            Self::Git(url) => format!("git = {}", toml::Value::from(url.as_str())),
        }
    }

    /// Returns the checkout's `Cargo.lock`.
    pub(super) fn lock(&self) -> Option<Vec<u8>> {
        match self {
            Self::Path(path) => fs::read(path.join("../../Cargo.lock")).ok(),
            Self::Git(_) => None,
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
        if semver::VersionReq::parse(text).is_ok() {
            return Err(format!(
                "{CRATE} isn't on crates.io yet; use the git URL of libcluster-rs, or a checkout"
            ));
        }

        // Git's short form, `git@host:path`, ends up here too. Cargo doesn't accept it.
        let is_git = |url: &Url| GIT_SCHEMES.contains(&url.scheme());
        let Some(url) = Url::parse(text).ok().filter(is_git) else {
            return Err("the value is neither a directory nor a git URL such as https://HOST/PATH or \
                        ssh://git@HOST/PATH"
                .to_owned());
        };
        if url.query().is_some() || url.fragment().is_some() {
            return Err(
                "a git URL can't select a revision; remove the part from `?` or `#` on, and add `branch`, \
                        `tag` or `rev` to the new Cargo.toml"
                    .to_owned(),
            );
        }
        Ok(Self::Git(url))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_a_checkout_or_its_sdk_directory() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        let sdk = Sdk::Path(root.join("crates").join(CRATE).canonicalize().unwrap());
        assert_eq!(root.to_str().unwrap().parse(), Ok(sdk.clone()));
        assert_eq!(root.join("crates").join(CRATE).to_str().unwrap().parse(), Ok(sdk.clone()));
        assert_eq!(Sdk::of_checkout_around(&root.join("docs/not/created")), Some(sdk.clone()));
        assert!(sdk.lock().is_some());
        assert!(root.join("docs").to_str().unwrap().parse::<Sdk>().unwrap_err().contains("does not contain"));
        assert_eq!(Sdk::Path("/a \"b\"".into()).dependency(), "path = '/a \"b\"'");
    }

    #[test]
    fn a_git_url_becomes_a_git_dependency() {
        for (text, written) in [
            ("https://example.org/team/sdk.git", "https://example.org/team/sdk.git"),
            ("ssh://git@example.org:2222/sdk", "ssh://git@example.org:2222/sdk"),
            ("file:///a \"b\"/it's", "file:///a%20%22b%22/it's"),
        ] {
            let dependency: toml::Table = text.parse::<Sdk>().unwrap().dependency().parse().unwrap();
            assert_eq!(dependency, toml::toml! { git = written });
        }
    }

    #[test]
    fn other_values_are_refused_with_the_fix() {
        for (text, part) in [
            ("0.1", "isn't on crates.io yet; use the git URL"),
            ("=0.1.0", "isn't on crates.io yet; use the git URL"),
            ("", "neither a directory nor a git URL"),
            ("/nowhere", "neither a directory nor a git URL"),
            ("ftp://example.org/sdk", "neither a directory nor a git URL"),
            ("example.org:team/sdk", "ssh://git@HOST/PATH"),
            ("git@example.org:team/sdk.git", "ssh://git@HOST/PATH"),
            ("https://example.org/sdk#main", "add `branch`, `tag` or `rev`"),
            ("https://example.org/sdk?tag=v1", "add `branch`, `tag` or `rev`"),
        ] {
            let error = text.parse::<Sdk>().unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
