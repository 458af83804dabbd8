//! The JSON representation of cursors and reasons, as used by the HTTP API.

use cluster_types::{Reason, ReasonCode};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::log::cursor::{Cursor, Epoch};

/// Serde format of an optional [`Reason`]: the keys `reason`, `reason_code` and `help`. Fields use it with
/// `flatten`.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub(crate) struct ReasonFields {
    /// Reason, or null.
    reason: Option<String>,
    /// Stable code of the reason, for programs. Only reasons about members have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason_code: Option<ReasonCode>,
    /// Suggested fix, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    help: Option<String>,
}

impl ReasonFields {
    pub(crate) fn serialize<S: Serializer>(
        reason: &Option<Reason>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let reason = reason.as_ref();
        let fields = Self {
            reason: reason.map(Reason::to_string),
            reason_code: reason.and_then(Reason::code),
            help: reason.and_then(Reason::help).map(str::to_owned),
        };
        Serialize::serialize(&fields, serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Reason>, D::Error> {
        let Self { reason, reason_code, help } = <Self as Deserialize>::deserialize(deserializer)?;
        let Some(mut reason) = reason.map(Reason::from) else { return Ok(None) };
        if let Some(code) = reason_code {
            reason = reason.with_code(code);
        }
        if let Some(help) = help {
            reason = reason.with_help(help);
        }
        Ok(Some(reason))
    }
}

/// Whether a field has its default value, and so can be left out.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

cluster_types::json_string! {
    Epoch: "an epoch of 16 hexadecimal digits",
    Cursor: "a cursor of the form EPOCH:REVISION",
}

#[cfg(feature = "schemars")]
mod schema {
    use schemars::json_schema;

    use super::{Cursor, Epoch};

    cluster_types::inline_schema! {
        Epoch => |_| json_schema!({ "type": "string", "pattern": "^[0-9a-f]{16}$" }),
        Cursor => |_| json_schema!({ "type": "string", "pattern": "^[0-9a-f]{16}:[0-9]+$" }),
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::SystemTime};

    use crate::{
        ConnectionState, Event, EventKind, Member, MemberState, MemberTopology, Readiness, ReasonCode,
        SavedEvidence,
    };

    #[test]
    fn events_have_the_keys_of_the_http_api() {
        let topology = MemberTopology {
            name: "shop".parse().unwrap(),
            connection: ConnectionState::Down,
            since: SystemTime::UNIX_EPOCH,
            reason: Some(ReasonCode::ConnectFailed.because("connection refused").with_help("start \"a\"")),
            removed_at: None,
            readiness: Readiness::Ready,
            silent: false,
        };
        let member = Member {
            answers: None,
            name: "a@h".parse().unwrap(),
            is_self: false,
            state: MemberState::Down,
            incarnation: Some(u64::MAX),
            addresses: ["10.0.0.7:9000".to_owned()].into(),
            attributes: [("zone", "eu\n1")].into_iter().collect(),
            topologies: [topology].into(),
            since: SystemTime::UNIX_EPOCH,
            reason: None,
            evidence: SavedEvidence::default(),
        };
        let event = Event {
            changed: Vec::new(),
            revision: 7,
            kind: EventKind::NodeDown,
            node: Some(member.name.clone()),
            member: Some(Arc::new(member)),
            topology: None,
            status: None,
            reason: None,
            is_isolated: false,
            at: SystemTime::UNIX_EPOCH,
        };
        let text = serde_json::to_string(&event).unwrap();
        let expected = [
            r#"{"revision":7,"type":"node_down","node":"a@h","member":{"name":"a@h","self":false,"state":"down","#,
            r#""incarnation":18446744073709551615,"addresses":["10.0.0.7:9000"],"attributes":{"zone":"eu\n1"},"#,
            r#""topologies":[{"name":"shop","connection":"down","since":"TIME","reason":"connection refused","#,
            r#""reason_code":"connect_failed","#,
            r#""help":"start \"a\"","removed_at":null}],"since":"TIME","reason":null},"topology":null,"#,
            r#""reason":null,"at":"TIME"}"#,
        ];
        let expected = expected.concat().replace("TIME", "1970-01-01T00:00:00.000000Z");
        assert_eq!(text, expected);
        assert_eq!(serde_json::from_str::<Event>(&text).unwrap(), event);
    }
}
