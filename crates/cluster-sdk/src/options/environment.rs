//! Environment variables for commands, and for plugins that run as another user. Only an allowlist of the daemon's
//! variables is passed on, since the others may hold secrets.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    ffi::{OsStr, OsString},
};

use super::config::{ConfigError, key_path};

/// Variables that are always passed on. A trailing `*` matches any suffix.
const PASSED_ON: [&str; 14] = [
    "PATH",
    "HOME",
    "LANG",
    "LC_*",
    "TZ",
    "TMPDIR",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "HTTP_PROXY",
    "http_proxy",
    "HTTPS_PROXY",
    "https_proxy",
    "NO_PROXY",
    "no_proxy",
];
/// The prefix of variables that can make the dynamic loader run other code. They are never passed on.
const NEVER: &str = "LD_";
/// The shortest value that gets redacted.
const HIDDEN_BYTES_MIN: usize = 4;

/// The environment for a command, built from the `env` and `pass_env` options.
///
/// # Examples
///
/// ```
/// use cluster_sdk::Environment;
///
/// let env =
///     [("TOKEN".to_owned(), "hunter2".to_owned()), ("LD_PRELOAD".to_owned(), "evil.so".to_owned())].into();
/// let environment = Environment { env: &env, pass_env: &["AWS_*".to_owned()] };
/// // Dynamic loader variables aren't allowed.
/// assert_eq!(environment.validate()[0].to_string(), "env.LD_PRELOAD: LD_* is never set");
/// let variables = environment.variables();
/// assert!(variables.contains_key("TOKEN".as_ref() as &std::ffi::OsStr));
/// assert!(!variables.contains_key("LD_PRELOAD".as_ref() as &std::ffi::OsStr));
/// assert_eq!(environment.hide("login: hunter2 is wrong"), "login: *** is wrong");
/// ```
#[derive(Clone, Copy)]
pub struct Environment<'a> {
    /// Variables to set.
    pub env: &'a BTreeMap<String, String>,
    /// The names of variables to pass on from the daemon. A trailing `*`, as in `AWS_*`, matches any suffix.
    pub pass_env: &'a [String],
}

impl Environment<'_> {
    /// Returns the variables for the new process.
    ///
    /// These are `env`, the variables named in `pass_env`, `PATH`, `HOME`, `LANG`, `LC_*`, `TZ`, `TMPDIR`, and the
    /// proxy and CA certificate variables. The daemon's `LD_*` variables are left out, because they can make the
    /// dynamic loader run other code.
    #[must_use]
    pub fn variables(&self) -> BTreeMap<OsString, OsString> {
        self.of(std::env::vars_os())
    }

    /// Checks the `env` and `pass_env` options for errors.
    #[must_use]
    pub fn validate(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        for (name, value) in self.env {
            if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
                errors.push(ConfigError::new(key_path("env", name), "is not a valid environment variable"));
            } else if name.starts_with(NEVER) {
                errors.push(ConfigError::new(key_path("env", name), "LD_* is never set"));
            }
        }
        for (index, name) in self.pass_env.iter().enumerate() {
            if name.starts_with(NEVER) {
                errors.push(ConfigError::new(format!("pass_env[{index}]"), "LD_* is never passed on"));
            }
        }
        errors
    }

    /// Replaces the values of `env` and `pass_env` in `text` with `***`, since a command may print them in its errors.
    ///
    /// Values shorter than 4 bytes are left alone, because they would match almost anywhere. So are the variables
    /// that every command gets, such as `PATH`.
    #[must_use]
    pub fn hide(&self, text: &str) -> String {
        self.hide_with(text, std::env::vars_os())
    }

    fn hide_with(&self, text: &str, host: impl Iterator<Item = (OsString, OsString)>) -> String {
        let mut values = Vec::from_iter(self.env.values().cloned());
        for (name, value) in host {
            let is_named = self.pass_env.iter().any(|pattern| is_like(&name, pattern));
            if is_named && !PASSED_ON.iter().any(|pattern| is_like(&name, pattern)) {
                values.push(value.to_string_lossy().into_owned());
            }
        }

        values.retain(|value| value.len() >= HIDDEN_BYTES_MIN);

        // An error that quotes a value with `{:?}` escapes its quotes and backslashes.
        let escape = |value: &String| value.replace('\\', r"\\").replace('"', r#"\""#);
        values.extend(Vec::from_iter(values.iter().map(escape)));

        // One value may be a part of another, which would then only be half hidden.
        values.sort_by_key(|value| Reverse(value.len()));
        values.iter().fold(text.to_owned(), |text, value| text.replace(value, "***"))
    }

    fn of(&self, host: impl Iterator<Item = (OsString, OsString)>) -> BTreeMap<OsString, OsString> {
        let passed = || PASSED_ON.into_iter().chain(self.pass_env.iter().map(String::as_str));
        let host =
            host.filter(|(name, _)| !is_like(name, "LD_*") && passed().any(|pattern| is_like(name, pattern)));
        let set = self.env.iter().filter(|(name, _)| !name.starts_with(NEVER));
        host.chain(set.map(|(name, value)| (name.into(), value.into()))).collect()
    }
}

impl std::fmt::Debug for Environment<'_> {
    /// Omits the values, which may be secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Environment")
            .field("env", &self.env.keys())
            .field("pass_env", &self.pass_env)
            .finish()
    }
}

fn is_like(name: &OsStr, pattern: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => name.as_encoded_bytes().starts_with(start.as_bytes()),
        None => name == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `env` overrides the variables of the daemon.
    #[test]
    fn only_allowed_variables_are_passed_on() {
        let host = ["PATH", "LC_ALL", "SECRET", "AWS_KEY", "AWS", "LD_PRELOAD", "HOME"];
        let host = host.map(|name| (name.into(), "host".into()));
        let env = [("HOME", "set"), ("X", "set"), ("LD_PRELOAD", "set")];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let pass_env = ["AWS_*", "LD_*", "*"].map(str::to_owned);
        let shown = |pass_env: &[String]| {
            let variables = Environment { env: &env, pass_env }.of(host.clone().into_iter());
            let shown =
                variables.into_iter().map(|(name, value)| format!("{}={}", name.display(), value.display()));
            shown.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(shown(&[]), "HOME=set LC_ALL=host PATH=host X=set");
        assert_eq!(shown(&pass_env[..2]), "AWS_KEY=host HOME=set LC_ALL=host PATH=host X=set");
        assert_eq!(
            shown(&pass_env),
            "AWS=host AWS_KEY=host HOME=set LC_ALL=host PATH=host SECRET=host X=set"
        );
    }

    #[test]
    fn values_of_env_are_hidden_in_texts() {
        let env = [("TOKEN", "hunter2"), ("SHORT", "a")];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let hidden = Environment { env: &env, pass_env: &[] }.hide("a bad token: hunter2");
        assert_eq!(hidden, "a bad token: ***");
    }

    #[test]
    fn a_value_is_hidden_although_quoting_has_escaped_it() {
        let token = r#"hun"ter\2"#;
        let env = [("TOKEN".to_owned(), token.to_owned())].into();
        let hidden = Environment { env: &env, pass_env: &[] }.hide(&format!("{token} or {token:?}"));
        assert_eq!(hidden, r#"*** or "***""#);
    }

    #[test]
    fn values_of_pass_env_are_hidden_too() {
        let host = [("DB_USER", "alice"), ("DB_PASSWORD", "alice-1234"), ("HOME", "/home/db")];
        let host = host.map(|(name, value)| (name.into(), value.into()));
        let environment = Environment { env: &BTreeMap::new(), pass_env: &["*".to_owned()] };

        let hidden = environment.hide_with("/home/db: alice-1234 is wrong", host.into_iter());
        assert_eq!(hidden, "/home/db: *** is wrong");
    }

    #[test]
    fn invalid_variables_are_errors() {
        let env = [("A=B", ""), ("LD_LIBRARY_PATH", "/"), ("good", "value"), ("null", "\0")];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let pass_env = ["LD_*", "GOOD"].map(str::to_owned);
        let paths = Environment { env: &env, pass_env: &pass_env }.validate();
        let paths: Vec<_> = paths.into_iter().map(|error| error.path).collect();
        assert_eq!(paths, [r#"env."A=B""#, "env.LD_LIBRARY_PATH", "env.null", "pass_env[0]"]);
    }
}
