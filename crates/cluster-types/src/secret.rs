//! Secrets in configs: a string, a file or an environment variable.

use std::{
    env, fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

#[cfg(feature = "schemars")]
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value;

use super::text::decode_text;
use crate::{
    Reason,
    secret_error::{SECRET_BYTES_MAX, SecretError},
};

/// The maximum size of a secret's file, which has room for a CRLF at its end.
const FILE_BYTES_MAX: u64 = SECRET_BYTES_MAX + 2;

/// Secret in a config: `"inline"`, `{ file = "/run/secrets/key" }` or `{ env = "KEY" }`.
///
/// The value loses a byte order mark and surrounding white space, so it's the same however it was saved or passed.
/// `{ exact = … }` around any of the three forms turns that off: see [`Secret::exact`].
///
/// The value is never printed or serialized: the output is `***`. Two secrets are equal if their sources are.
/// To compare their values, use [`Secret::reveal`].
///
/// ```
/// use cluster_sdk::Secret;
/// let secret: Secret = serde_json::from_str(r#""hunter2""#)?;
/// assert_eq!(format!("{secret} {secret:?}"), "*** ***");
/// assert_eq!(secret.reveal()?, "hunter2");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    source: Source,
    reading: Reading,
}

#[derive(Clone, PartialEq, Eq)]
enum Source {
    Inline(String),
    File(PathBuf),
    Env(String),
}

/// How the bytes of a source become the value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    Trimmed,
    Exact,
}

impl Secret {
    /// Creates a secret from its value.
    #[must_use]
    pub fn inline(value: impl Into<String>) -> Self {
        Self::trimmed(Source::Inline(value.into()))
    }

    /// Creates a secret that is read from a file.
    #[must_use]
    pub fn file(path: impl Into<PathBuf>) -> Self {
        Self::trimmed(Source::File(path.into()))
    }

    /// Creates a secret that is read from an environment variable.
    #[must_use]
    pub fn env(name: impl Into<String>) -> Self {
        Self::trimmed(Source::Env(name.into()))
    }

    /// Keeps a byte order mark and white space, for a value that has to match another program's, as an Erlang cookie does.
    ///
    /// A file still loses its final line breaks, as it does when Erlang reads a cookie, or a shell runs `$(cat FILE)`.
    ///
    /// ```
    /// use cluster_sdk::Secret;
    /// assert_eq!(Secret::inline(" hunter2\n").reveal()?, "hunter2");
    /// assert_eq!(Secret::inline(" hunter2\n").exact().reveal()?, " hunter2\n");
    /// # Ok::<(), cluster_sdk::SecretError>(())
    /// ```
    #[must_use]
    pub fn exact(self) -> Self {
        Self { reading: Reading::Exact, ..self }
    }

    /// Reads the secret's value.
    ///
    /// Files are reread on every call, so you can rotate a secret without a restart. A file holds one secret, even if
    /// it has several lines.
    ///
    /// # Errors
    /// Returns a [`SecretError`] if the source is missing, empty, too large or not text, or if the value has
    /// the form `${NAME}`.
    pub fn reveal(&self) -> Result<String, SecretError> {
        let bytes = match &self.source {
            Source::Inline(value) if is_variable(value) => return Err(SecretError::Unexpanded),
            Source::Inline(value) => value.clone().into_bytes(),
            Source::File(path) => self.read_file(path)?,
            Source::Env(name) => {
                env::var_os(name).ok_or_else(|| SecretError::Unset(name.clone()))?.into_encoded_bytes()
            }
        };

        let value = self.value_of(&bytes).ok_or_else(|| SecretError::NotUtf8(self.source()))?;
        if value.is_empty() {
            return Err(SecretError::Empty(self.source()));
        }
        if is_variable(&value) {
            return Err(SecretError::UnexpandedIn(self.source()));
        }
        if value.len() as u64 > SECRET_BYTES_MAX {
            return Err(SecretError::TooLarge(self.source()));
        }
        Ok(value)
    }

    /// Reads a secret that has to be the same on every machine of a cluster.
    ///
    /// # Errors
    /// Fails as [`Secret::reveal`] does. Unless the secret is [exact](Secret::exact), it also fails for a carriage return
    /// inside, which an editor or Git may have added on just one machine.
    pub fn reveal_shared(&self) -> Result<String, SecretError> {
        let value = self.reveal()?;
        if self.reading == Reading::Trimmed && value.contains('\r') {
            return Err(SecretError::CarriageReturn(self.source()));
        }
        Ok(value)
    }

    /// Returns the path, if the secret comes from a file.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        if let Source::File(path) = &self.source { Some(path) } else { None }
    }

    /// Whether the value itself was given, rather than a file or a variable.
    #[must_use]
    pub fn is_inline(&self) -> bool {
        matches!(self.source, Source::Inline(_))
    }

    /// Describes what kind of source the secret has, for messages. It leaves out the file's path and the variable's name.
    #[must_use]
    pub fn source(&self) -> String {
        let kind = match &self.source {
            Source::Inline(_) => "the config",
            Source::File(_) => "the file",
            Source::Env(_) => "the environment variable",
        };
        kind.to_owned()
    }

    /// Returns the form that deserializes to this secret. Unlike `Serialize`, it contains an inline value, so don't log it.
    #[must_use]
    pub fn into_config(self) -> Value {
        let source = match self.source {
            Source::Inline(value) => Value::String(value),
            Source::File(path) => serde_json::json!({ "file": path.to_string_lossy() }),
            Source::Env(name) => serde_json::json!({ "env": name }),
        };
        match self.reading {
            Reading::Trimmed => source,
            Reading::Exact => serde_json::json!({ "exact": source }),
        }
    }

    fn trimmed(source: Source) -> Self {
        Self { source, reading: Reading::Trimmed }
    }

    fn read_file(&self, path: &PathBuf) -> Result<Vec<u8>, SecretError> {
        let failed = |source| SecretError::File { path: path.clone(), source };
        // Check before opening, because opening a pipe blocks until it has a writer. Follow symlinks, since that is how
        // secrets are mounted.
        if !std::fs::metadata(path).map_err(failed)?.is_file() {
            return Err(SecretError::NotAFile(path.clone()));
        }

        let mut bytes = Vec::new();
        let file = File::open(path).map_err(failed)?;
        file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed)?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(SecretError::TooLarge(self.source()));
        }
        Ok(bytes)
    }

    /// Returns the value in the source's bytes, or `None` if they aren't text.
    fn value_of(&self, bytes: &[u8]) -> Option<String> {
        let value = match (self.reading, &self.source) {
            (Reading::Trimmed, _) => decode_text(bytes).ok()?.trim().to_owned(),
            (Reading::Exact, Source::File(_)) => {
                str::from_utf8(bytes).ok()?.trim_end_matches(['\r', '\n']).to_owned()
            }
            (Reading::Exact, Source::Inline(_) | Source::Env(_)) => str::from_utf8(bytes).ok()?.to_owned(),
        };
        Some(value)
    }
}

impl fmt::Debug for SecretError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SecretError").field(&Reason::from_error(self)).finish()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str("***")
    }
}

impl<'de> Deserialize<'de> for Secret {
    /// Written by hand, because a derived implementation would print unexpected values.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Serde's own errors quote the value, and even a number may be a secret that someone forgot to quote.
        let (value, reading) = match Value::deserialize(deserializer)? {
            Value::Object(mut table) if table.keys().eq(["exact"]) => {
                (table.remove("exact").unwrap_or_default(), Reading::Exact)
            }
            value => (value, Reading::Trimmed),
        };
        let source = Source::parse(value).map_err(de::Error::custom)?;
        Ok(Self { source, reading })
    }
}

#[cfg(feature = "schemars")]
impl JsonSchema for Secret {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Secret".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let text = |description: &str| json_schema!({ "type": "string", "minLength": 1, "description": description });
        let table = |key: &str, value: Schema| {
            json_schema!({
                "type": "object",
                "properties": { key: value },
                "required": [key],
                "additionalProperties": false,
            })
        };
        let inline = json_schema!({ "type": "string", "minLength": 1 });
        let file = table("file", text("the file whose content is the secret"));
        let env = table("env", text("the environment variable whose value is the secret"));
        let exact = json_schema!({
            "description": "a secret that keeps its surrounding white space",
            "anyOf": [inline, file, env],
        });
        json_schema!({
            "description": "a secret: the text itself, { file = PATH } or { env = NAME }",
            "anyOf": [inline, table("exact", exact), file, env],
        })
    }
}

const EXPECTED: &str = "expected a secret: a string in quotes, { file = \"PATH\" } or { env = \"NAME\" }";
const UNEXPANDED: &str = "is an unexpanded variable; pass its value, or write { env = \"NAME\" }";

impl Source {
    fn parse(value: Value) -> Result<Self, &'static str> {
        let table = match value {
            Value::String(text) if text.is_empty() => return Err("the secret is empty"),
            Value::String(text) if is_variable(&text) => return Err(UNEXPANDED),
            Value::String(text) => return Ok(Self::Inline(text)),
            Value::Object(table) => table,
            _ => return Err(EXPECTED),
        };

        let entries: Vec<_> = table.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        match entries[..] {
            [("file", Some(""))] => Err("file is empty"),
            [("env", Some(""))] => Err("env is empty"),
            [("file", Some(path))] => Ok(Self::File(path.into())),
            [("env", Some(name))] => Ok(Self::Env(name.to_owned())),
            [("file" | "env", _), ("file" | "env", _)] => Err("a secret has either `file` or `env`"),
            _ => Err(EXPECTED),
        }
    }
}

/// Whether `text` has the form `${…}`. As a key, it would be easy to guess, and all nodes would happily agree on it.
fn is_variable(text: &str) -> bool {
    let text = text.trim();
    text.starts_with("${") && text.ends_with('}')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> Result<Secret, String> {
        serde_json::from_str(json).map_err(|err| err.to_string())
    }

    #[test]
    fn file_is_read_each_time() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("key");
        let secret = parse(&serde_json::json!({ "file": path }).to_string()).unwrap();
        let largest = "x".repeat(64 * 1024);
        for (content, value) in [
            ("one", Ok("one")),
            ("two\n", Ok("two")),
            ("three\r\n", Ok("three")),
            ("# four\nlines\n", Ok("# four\nlines")),
            (" \n", Err("is empty")),
            ("${KEY}\n", Err("is an unexpanded variable such as ${NAME}; put the value itself there")),
            (&format!("{largest}\n"), Ok(largest.as_str())),
            (&format!("{largest}y"), Err("has more than 65536 bytes")),
            (&format!("{largest}\n\n\ny"), Err("has more than 65536 bytes")),
        ] {
            std::fs::write(&path, content).unwrap();
            match (secret.reveal(), value) {
                (Ok(revealed), Ok(value)) => assert_eq!(revealed, value),
                (Err(err), Err(reason)) => {
                    assert_eq!(err.to_string(), format!("the secret in the file {reason}"));
                }
                (revealed, value) => panic!("{revealed:?} instead of {value:?}"),
            }
        }
        std::fs::write(&path, [0xff]).unwrap();
        assert!(matches!(secret.reveal(), Err(SecretError::NotUtf8(_))));
        std::fs::remove_file(&path).unwrap();
        assert!(matches!(secret.reveal(), Err(SecretError::File { .. })));
        std::fs::create_dir(&path).unwrap();
        assert!(matches!(secret.reveal(), Err(SecretError::NotAFile(_))));
    }

    #[test]
    fn a_secret_is_the_same_however_it_was_saved() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for saved in ["a key\n", "a key\r", "\u{feff}a key\r\n", " a key \n", "a key\n\n", "\ta key\u{a0}"] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(Secret::file(file.path()).reveal().unwrap(), "a key", "{saved:?}");
            assert_eq!(Secret::inline(saved).reveal().unwrap(), "a key", "{saved:?}");
        }
        std::fs::write(&file, b"\xff\xfek\0e\0y\0\r\0\n\0").unwrap();
        assert_eq!(Secret::file(file.path()).reveal().unwrap(), "key");
    }

    #[test]
    fn an_exact_secret_only_loses_the_final_line_breaks_of_a_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff} key \r\n\n").unwrap();
        for (secret, value) in
            [(Secret::file(file.path()), "\u{feff} key "), (Secret::inline(" key\n"), " key\n")]
        {
            let passed_on = parse(&secret.exact().into_config().to_string()).unwrap();
            assert_eq!(passed_on.reveal().unwrap(), value);
        }
    }

    #[test]
    fn environment_variables_are_read() {
        let secret = parse(r#"{ "env": "CARGO_MANIFEST_DIR" }"#).unwrap();
        assert_eq!(secret.reveal().unwrap(), env::var("CARGO_MANIFEST_DIR").unwrap());
        let unset = parse(r#"{ "env": "NO_SUCH_VARIABLE" }"#).unwrap();
        assert!(matches!(unset.reveal(), Err(SecretError::Unset(_))));
    }

    /// Otherwise a new node would turn ready without its source, as in an outage.
    #[test]
    fn an_unreadable_secret_is_a_denial() {
        let error = Secret::env("NO_SUCH_VARIABLE").reveal().unwrap_err();
        assert!(Reason::from_error(&error).is_denied());
    }

    /// A `main` that returns the error prints it with `Debug`.
    #[test]
    fn an_error_names_neither_the_file_nor_the_variable() {
        let directory = tempfile::Builder::new().prefix("hunter2").tempdir().unwrap();
        let empty = tempfile::NamedTempFile::new_in(&directory).unwrap();
        let files = [Path::new("hunter2"), directory.path(), empty.path()].map(Secret::file);
        for secret in files.into_iter().chain([Secret::env("hunter2")]) {
            let error = secret.reveal().unwrap_err();
            let printed = format!("{error} {error:?}");
            assert!(!printed.contains("hunter2"), "{printed}");
        }
    }

    #[test]
    fn unexpanded_variables_are_refused() {
        for text in ["${KEY}", "${KEY:-hunter2}", "${A}${B}", " ${KEY} "] {
            assert!(matches!(Secret::inline(text).reveal(), Err(SecretError::Unexpanded)), "{text}");
            let error = parse(&format!("{text:?}")).unwrap_err();
            assert!(error.contains("unexpanded variable") && !error.contains("hunter2"), "{error}");
        }
        for password in ["x${a}y", "${abc", "{abc}"] {
            assert_eq!(parse(&format!("{password:?}")).unwrap().reveal().unwrap(), password);
        }
    }

    #[test]
    fn value_is_never_printed() {
        let secret = parse(r#""hunter2""#).unwrap();
        assert_eq!(format!("{secret}{secret:?}"), "******");
        assert_eq!(serde_json::to_string(&secret).unwrap(), r#""***""#);
        for wrong in [
            "4711",
            "-4711",
            "47.11",
            "true",
            "null",
            r#"["4711"]"#,
            r#"{ "file": 4711 }"#,
            r#"{ "value": "4711" }"#,
            r#"{ "file": "a", "env": "4711" }"#,
            r#"{ "exact": 4711 }"#,
            r#"{ "exact": "4711", "env": "4711" }"#,
            "{}",
            r#""""#,
            r#"{ "env": "" }"#,
        ] {
            let err = parse(wrong).unwrap_err();
            assert!(!err.contains("4711") && !err.contains("47.11") && !err.contains("true"), "{err}");
            assert!(err.contains("secret") || err.contains("env is empty"), "{err}");
        }
    }
}
