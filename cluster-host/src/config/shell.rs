//! Finds the script in a command that runs a shell, such as `["timeout", "5", "/bin/bash", "-eo", "pipefail", "-c", "…"]`.
//!
//! [POSIX](https://pubs.opengroup.org/onlinepubs/9799919799/utilities/sh.html) makes `-c` a flag like any other, and the
//! script the first argument that isn't an option.

/// The programs that take a script with `-c`.
const SHELLS: [&str; 13] =
    ["sh", "ash", "bash", "csh", "dash", "fish", "ksh", "ksh93", "mksh", "rbash", "tcsh", "yash", "zsh"];
/// The programs that hand the word after `-c` to a shell, and that may have operands before it.
const WRAPPERS: [&str; 4] = ["flock", "runuser", "sg", "su"];
/// Bash's long options that take a value.
const OPTIONS_WITH_VALUE: [&str; 2] = ["--rcfile", "--init-file"];

/// What the next word of a command is, given those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum ShellScan {
    /// It isn't a shell's argument. It may be a shell, since programs such as `env` and `docker exec` run one.
    #[default]
    Outside,
    /// A shell's option, or else its first operand.
    Options { takes_script: bool },
    /// The value of a shell's option, as in `-o pipefail`.
    Value { takes_script: bool },
    /// An argument of one of the [`WRAPPERS`], as in `su postgres -c`.
    Wrapped,
}

impl ShellScan {
    /// Whether the next word is the script, if it's this one.
    pub(super) fn is_script(self, word: &str) -> bool {
        let is_operand = self == Self::Options { takes_script: true } && !is_option(word);
        is_operand || (self != Self::Outside && word.starts_with("--command="))
    }

    /// Moves past a word.
    #[must_use]
    pub(super) fn after(self, word: &str) -> Self {
        match self {
            Self::Value { takes_script } => Self::Options { takes_script },
            Self::Options { takes_script } if is_option(word) => {
                let letters = if word.starts_with("--") { "" } else { word };
                let takes_script = takes_script || letters.contains('c') || word == "--command";
                if letters.contains(['o', 'O']) || OPTIONS_WITH_VALUE.contains(&word) {
                    Self::Value { takes_script }
                } else {
                    Self::Options { takes_script }
                }
            }
            Self::Wrapped if matches!(word, "-c" | "-lc" | "--command") => {
                Self::Options { takes_script: true }
            }
            // What follows is a program of its own, whose `-c` may mean anything.
            Self::Wrapped if word == "--" => Self::Outside,
            Self::Outside | Self::Options { .. } | Self::Wrapped => {
                match word.rsplit('/').next().unwrap_or(word) {
                    program if SHELLS.contains(&program) => Self::Options { takes_script: false },
                    program if WRAPPERS.contains(&program) || self == Self::Wrapped => Self::Wrapped,
                    _ => Self::Outside,
                }
            }
        }
    }
}

fn is_option(word: &str) -> bool {
    word.starts_with(['-', '+'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_script_is_a_shells_first_operand_after_c() {
        for command in [
            "sh -c SCRIPT name argument",
            "/usr/local/bin/bash -ec SCRIPT",
            "bash -c -e SCRIPT",
            "bash -euo pipefail -c SCRIPT",
            "bash -co pipefail SCRIPT",
            "bash --norc --rcfile file +O extglob -l -c -- SCRIPT",
            "env A=1 timeout 5 busybox sh -c SCRIPT",
            "docker exec db sh -c SCRIPT sh argument",
            "fish --command SCRIPT",
            "su - postgres -s /bin/sh -c SCRIPT",
            "su - postgres --command=SCRIPT",
            "psql --command=query",
            "flock -n /run/check.lock -c SCRIPT",
            "flock /run/check.lock sh -ec SCRIPT",
            "runuser -u postgres -- psql -c query",
            "runuser -u postgres -- sh -ec SCRIPT",
            "sh file -c argument",
            "bash --norc file argument",
            "psql -c query",
            "ssh -c cipher host",
        ] {
            let mut scan = ShellScan::default();
            for word in command.split(' ') {
                assert_eq!(scan.is_script(word), word.ends_with("SCRIPT"), "{word} in {command}");
                scan = scan.after(word);
            }
        }
    }
}
