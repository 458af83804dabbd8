//! Recognizes remote shells and maintenance scripts, which register with epmd while an operator uses them.
//!
//! | name | program |
//! |---|---|
//! | `rem-1a2b-app`, `rpc-1a2b-app` | `bin/app remote` and `bin/app rpc` in releases of `mix release` |
//! | `remsh1a2b3c4d-app`, `maint1a2b3c4d-app` | `bin/app remote_console` and similar, in releases of relx, rebar3 or Distillery |
//! | `app_maint_1234` | `nodetool` in older releases of relx |
//!
//! Nearly all of them are hidden nodes, but we can't detect that when they use TLS. The patterns are
//! deliberately narrow, because a real node that matched would never be found.

/// Number of digits of a hexadecimal number in such a name.
const HEX_DIGITS: std::ops::RangeInclusive<usize> = 4..=8;

/// Whether the part of a name before the `@` belongs to a shell.
pub(super) fn is_shell(alive: &str) -> bool {
    is_prefixed(alive) || is_of_nodetool(alive)
}

fn is_prefixed(alive: &str) -> bool {
    let rest = ["rem-", "rpc-", "remsh", "maint"].iter().find_map(|prefix| alive.strip_prefix(prefix));
    let Some((number, name)) = rest.and_then(|rest| rest.split_once('-')) else { return false };
    let is_number = HEX_DIGITS.contains(&number.len()) && number.bytes().all(|b| b.is_ascii_hexdigit());
    is_number && !name.is_empty()
}

fn is_of_nodetool(alive: &str) -> bool {
    alive.rsplit_once("_maint_").is_some_and(|(name, process)| {
        !name.is_empty() && !process.is_empty() && process.bytes().all(|b| b.is_ascii_digit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_shells_from_similar_names() {
        for shell in
            ["rem-1a2b-app", "rpc-00ff-my-app", "remsh1A2B3C4D-app", "maintdeadbeef-app", "app_maint_123"]
        {
            assert!(is_shell(shell), "{shell}");
        }
        for node in [
            "app",
            "rem",
            "rem-",
            "rem-1a2b",
            "rem-1a2b-",
            "rem-app-1",
            "rem-zzzz-app",
            "rpc-0-app",
            "rpc-123456789-app",
            "remsh",
            "remote-1a2b-app",
            "maintenance-app",
            "maint",
            "app_maint_",
            "_maint_1",
            "app_maint_x1",
            "app-rem-1a2b-app",
        ] {
            assert!(!is_shell(node), "{node}");
        }
    }
}
