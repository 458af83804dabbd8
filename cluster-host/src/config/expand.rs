//! Expands `${VAR}` and `${VAR:-default}` in a configuration's strings.

/// The variables that a hook's command may be given.
const COMMAND_VARIABLES: [&str; 12] = [
    "CLUSTER_EVENT",
    "CLUSTER_HOOK",
    "CLUSTER_HOST_API",
    "CLUSTER_ID",
    "CLUSTER_NAME",
    "CLUSTER_NODE",
    "CLUSTER_REASON",
    "CLUSTER_REASON_CODE",
    "CLUSTER_SELF",
    "CLUSTER_STATE",
    "CLUSTER_TIME",
    "CLUSTER_TOPOLOGY",
];
/// The maximum number of bytes that variables may add to a configuration.
const EXPANDED_BYTES_MAX: usize = 4 * 1024 * 1024;
const MALFORMED: &str = "invalid variable name in `${…}`; write `${NAME}` or `${NAME:-default}`";
const IN_SCRIPT: &str = "`${…}` in a shell's script would be replaced before the shell runs, where every user can see it; \
                         for one of the daemon's variables, write `$NAME` and add NAME to `pass_env`; for the shell's \
                         own, write `$${…}`";
const UNSET_IN_SECRET: &str =
    "a `${…}` in it names an environment variable that is not set; set it, or write `$$` for a plain `$`";

/// Where a string is, as far as that matters to its variables.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Place<'a> {
    pub(super) kind: OptionKind,
    /// In a hook, the names that its `env` sets for this option.
    pub(super) hook_env: Option<&'a [String]>,
}

/// The kind of option that a string is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum OptionKind {
    #[default]
    Plain,
    /// It may be a secret, so errors don't quote any of it.
    Secret,
    /// A shell's script. A value pasted into it would show in `ps`, and run as code. Leaving `${` to the shell isn't safe
    /// either: the shell doesn't get the daemon's variables, so they'd silently be empty.
    Script,
}

impl Place<'_> {
    /// Whether a variable is set for each run of a hook.
    fn is_set_later(self, name: &str) -> bool {
        self.hook_env.is_some_and(|own| COMMAND_VARIABLES.contains(&name) || own.iter().any(|it| it == name))
    }
}

/// Expands the variables in all of a configuration's strings.
pub(super) struct Expander<'a> {
    env: &'a dyn Fn(&str) -> Option<String>,
    bytes_left: usize,
}

impl<'a> Expander<'a> {
    pub(super) fn new(env: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self { env, bytes_left: EXPANDED_BYTES_MAX }
    }

    /// Expands the variables in `text`. Expansion isn't recursive: a variable's value is used as is.
    pub(super) fn expand(&mut self, text: &str, place: Place<'_>) -> Result<String, String> {
        let mut expanded = String::with_capacity(text.len());
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            expanded.push_str(before);
            let Some(inner) = after.strip_prefix('{') else {
                // Both `$$` and a lone `$` stand for one dollar sign.
                expanded.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
                continue;
            };

            if place.kind == OptionKind::Script {
                return Err(IN_SCRIPT.to_owned());
            }

            let (reference, after) =
                inner.split_once('}').ok_or("`${` without `}`; write `$$` for a plain `$`")?;
            // If the variable is the whole string, its name can't be part of a secret.
            let is_whole = text.len() == reference.len() + "${}".len();
            let kind = if is_whole { OptionKind::Plain } else { place.kind };
            let value = self.value(reference, Place { kind, ..place })?;
            self.bytes_left = self
                .bytes_left
                .checked_sub(value.len())
                .ok_or_else(|| format!("variables add more than {EXPANDED_BYTES_MAX} bytes"))?;
            expanded.push_str(&value);
            rest = after;
        }
        expanded.push_str(rest);
        Ok(expanded)
    }

    fn value(&self, reference: &str, place: Place<'_>) -> Result<String, String> {
        let (name, default) = match reference.split_once(":-") {
            Some((name, default)) => (name, Some(default)),
            None => (reference, None),
        };
        let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if !is_name || name.bytes().next().is_none_or(|byte| byte.is_ascii_digit()) {
            // The error doesn't quote the reference, because that may be part of a secret.
            return Err(MALFORMED.to_owned());
        }
        match ((self.env)(name), default) {
            // As in a shell, the default also applies if the variable is empty.
            (Some(value), None) => Ok(value),
            (Some(value), Some(_)) if !value.is_empty() => Ok(value),
            (None, _) if place.is_set_later(name) => Err(format!(
                "`${{{name}}}` is expanded when the file is read, but {name} is only set when the hook runs; write \
                 `${name}` inside [\"sh\", \"-c\", \"…\"]"
            )),
            (_, Some(default)) => Ok(default.to_owned()),
            (None, None) if place.kind == OptionKind::Secret => Err(UNSET_IN_SECRET.to_owned()),
            (None, None) => Err(format!(
                "environment variable {name} is not set; set it, or write `${{{name}:-default}}`"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_variables() {
        let env = |name: &str| match name {
            "IP" => Some("10.0.0.7".to_owned()),
            "EMPTY" => Some(String::new()),
            "TRICKY" => Some("${IP}$$".to_owned()),
            _ => None,
        };
        for (text, expected) in [
            ("", Ok("")),
            ("plain é", Ok("plain é")),
            ("a@${IP}", Ok("a@10.0.0.7")),
            ("${IP}${IP}", Ok("10.0.0.710.0.0.7")),
            ("${NO:-b}", Ok("b")),
            ("${NO:-}", Ok("")),
            ("${NO:-a:-b}", Ok("a:-b")),
            ("${IP:-b}", Ok("10.0.0.7")),
            ("${EMPTY}", Ok("")),
            ("${EMPTY:-b}", Ok("b")),
            ("$${IP}", Ok("${IP}")),
            ("$$$$", Ok("$$")),
            ("$", Ok("$")),
            ("a$b", Ok("a$b")),
            ("${TRICKY}", Ok("${IP}$$")),
            ("${NO}", Err("environment variable NO is not set; set it, or write `${NO:-default}`")),
            ("${IP", Err("`${` without `}`; write `$$` for a plain `$`")),
            ("${}", Err(MALFORMED)),
            ("${1A}", Err(MALFORMED)),
            ("${A-b}", Err(MALFORMED)),
        ] {
            let expanded = Expander::new(&env).expand(text, Place::default());
            assert_eq!(expanded.as_deref().map_err(String::as_str), expected, "{text}");
        }
    }

    #[test]
    fn limits_the_size_of_the_result() {
        let env = |_: &str| Some("x".repeat(1024 * 1024));
        let err = Expander::new(&env).expand(&"${X}".repeat(100_000), Place::default()).unwrap_err();
        assert_eq!(err, "variables add more than 4194304 bytes");
    }
}
