//! Reads the local BEAM node's settings, once per session.

use std::time::Duration;

use tokio::try_join;

use crate::distribution::{
    rpc::{Rpc, RpcError},
    term::Term,
};

/// The settings that affect a BEAM node's connections. `None` means unknown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodeSettings {
    /// `net_ticktime`, if the node returns it.
    pub(super) net_ticktime: Option<Duration>,
    /// Whether the node uses long names.
    pub(super) long_names: Option<bool>,
    /// The kernel's `prevent_overlapping_partitions`, on by default since OTP 25.
    prevents_partitions: Option<bool>,
    /// The kernel's `connect_all`, on by default.
    connects_all: Option<bool>,
}

/// First OTP release in which `prevent_overlapping_partitions` is true by default.
const PREVENTS_SINCE: u32 = 25;

impl NodeSettings {
    /// Reads the settings. One that the node can't provide stays unknown, but no answer at all is an error.
    pub(super) async fn read(rpc: &Rpc, within: Duration) -> Result<Self, RpcError> {
        let ask = async |module: &str, function: &str, atoms: &[&str]| {
            let arguments = atoms.iter().copied().map(Term::atom).collect();
            match rpc.call(module, function, arguments, within).await {
                // The call has failed on the node, for example because the function is missing.
                Err(RpcError::Failed { .. }) => Ok(None),
                answer => answer.map(Some),
            }
        };
        let (ticktime, long_names, release, prevents, connects, argument) = try_join!(
            ask("net_kernel", "get_net_ticktime", &[]),
            ask("net_kernel", "longnames", &[]),
            ask("erlang", "system_info", &["otp_release"]),
            ask("application", "get_env", &["kernel", "prevent_overlapping_partitions"]),
            ask("application", "get_env", &["kernel", "connect_all"]),
            ask("init", "get_argument", &["connect_all"]),
        )?;

        let release = release.and_then(|release| match release {
            Term::Text(text) => String::from_utf8(text).ok()?.parse::<u32>().ok(),
            _ => None,
        });
        let default = release.map(|release| release >= PREVENTS_SINCE);

        // `connect_all` can be turned off on the command line as well as in the kernel's environment.
        let by_argument = argument.is_some_and(|value| is_false_argument(&value));
        let connects = if by_argument { Some(false) } else { setting(connects, Some(true)) };

        Ok(Self {
            net_ticktime: ticktime.and_then(|value| seconds(&value)),
            long_names: long_names.and_then(|value| truth(&value)),
            prevents_partitions: setting(prevents, default),
            connects_all: connects,
        })
    }

    /// Returns why closing one connection could close others too, or `None` if it's known to be safe.
    pub(super) fn disconnect_risk(&self) -> Option<&'static str> {
        match (self.prevents_partitions, self.connects_all) {
            (Some(false), _) | (_, Some(false)) => None,
            (Some(true), Some(true)) => Some(
                "prevent_overlapping_partitions is on, so closing this connection would close all others; to disconnect \
                 the node anyway, set disconnect_live = \"always\"",
            ),
            _ => Some(
                "prevent_overlapping_partitions is unknown, so closing this connection could close all others; to \
                 disconnect the node anyway, set disconnect_live = \"always\"",
            ),
        }
    }
}

/// Parses the value of `application:get_env/2`.
fn setting(value: Option<Term>, default: Option<bool>) -> Option<bool> {
    match value?.as_tuple() {
        Some([_ok, value]) => truth(value),
        _ => default,
    }
}

fn truth(value: &Term) -> Option<bool> {
    match value.as_atom()? {
        "true" => Some(true),
        "false" => Some(false),
        _ => None,
    }
}

/// Parses the value of `net_kernel:get_net_ticktime/0`: a number of seconds, or a tuple while it changes.
fn seconds(value: &Term) -> Option<Duration> {
    let seconds = match value.as_tuple() {
        Some([_ongoing, seconds]) => seconds.as_integer()?,
        _ => value.as_integer()?,
    };
    u64::try_from(seconds).ok().filter(|seconds| *seconds > 0).map(Duration::from_secs)
}

/// Whether the value of `init:get_argument(connect_all)` is `{ok, [["false"]]}`.
fn is_false_argument(value: &Term) -> bool {
    let values = value.as_tuple().and_then(|tuple| tuple.get(1)).and_then(Term::as_list);
    let last = values.and_then(<[Term]>::last).and_then(Term::as_list).and_then(<[Term]>::last);
    matches!(last, Some(Term::Text(text)) if text == b"false")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(prevents_partitions: Option<bool>, connects_all: Option<bool>) -> NodeSettings {
        NodeSettings { net_ticktime: None, long_names: None, prevents_partitions, connects_all }
    }

    /// The node may be disconnected only if one of the settings is certainly off.
    #[test]
    fn disconnecting_is_safe_only_if_a_setting_is_off() {
        for (prevents, connects, is_safe) in [
            (Some(true), Some(true), false),
            (None, Some(true), false),
            (Some(true), None, false),
            (None, None, false),
            (Some(false), Some(true), true),
            (Some(false), None, true),
            (None, Some(false), true),
            (Some(true), Some(false), true),
        ] {
            assert_eq!(
                settings(prevents, connects).disconnect_risk().is_none(),
                is_safe,
                "{prevents:?} {connects:?}"
            );
        }
    }

    #[test]
    fn parses_the_responses_of_nodes() {
        let ok = |value: &str| Term::Tuple(vec![Term::atom("ok"), Term::atom(value)]);
        assert_eq!(setting(Some(ok("false")), Some(true)), Some(false));
        assert_eq!(setting(Some(Term::atom("undefined")), Some(true)), Some(true));
        assert_eq!(setting(Some(ok("perhaps")), Some(true)), None);
        assert_eq!(setting(None, Some(true)), None);
        assert_eq!(seconds(&Term::Integer(8)), Some(Duration::from_secs(8)));
        let changing = Term::Tuple(vec![Term::atom("ongoing_change_to"), Term::Integer(60)]);
        assert_eq!(seconds(&changing), Some(Duration::from_secs(60)));
        assert_eq!(seconds(&Term::atom("ignored")), None);
        let argument = |text: &str| {
            Term::Tuple(vec![Term::atom("ok"), Term::List(vec![Term::List(vec![Term::text(text)])])])
        };
        assert!(is_false_argument(&argument("false")) && !is_false_argument(&argument("true")));
        assert!(!is_false_argument(&Term::atom("error")));
    }
}
