//! Parses one item of a JSON list.

use std::{borrow::Cow, net::IpAddr};

use cluster_sdk::{
    Address, Host, HostError, NODE_ENTRIES_MAX, NameError, Node, NodeName, Reason, UnnamedError,
    serde_json::Value,
};

use super::{
    field::{Port, text, type_name},
    mapping::Mapping,
};

/// The keys that an item may have if no option maps its fields.
const KEYS: [&str; 5] = ["name", "address", "addresses", "attributes", "ready"];

/// Why an item isn't a valid node. The other items are still used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ItemError {
    /// The item is neither a string nor an object.
    #[error("expected a string or an object, found {0}")]
    Type(&'static str),
    /// The name is invalid.
    #[error("{0}")]
    Unnamed(#[from] UnnamedError),
    /// No node can have this name, or this part of one.
    #[error("{0:?} {1}")]
    Impossible(String, HostError),
    /// There is no name, and no template for it.
    #[error("the key \"name\" is missing")]
    NoName,
    /// A key is unknown, and possibly misspelled.
    #[error("unknown key {0:?}")]
    UnknownKey(String),
    /// A field has the wrong type.
    #[error("{0}: expected {2}, found {1}")]
    Field(String, &'static str, &'static str),
    /// A field that an option requires is missing.
    #[error("no value for `{field}`, which the option {option} requires")]
    Missing { field: String, option: &'static str },
    /// A field's value isn't a valid port.
    #[error("{0}: {1} is not a port from 1 to 65535")]
    Port(String, String),
}

impl ItemError {
    /// Whether the item has a name, but not one that a node could have.
    pub(super) fn is_invalid_name(&self) -> bool {
        matches!(self, Self::Impossible(..) | Self::Unnamed(UnnamedError::Name(_)))
    }

    /// Returns the error with a suggested fix.
    pub(super) fn reason(&self) -> Reason {
        let reason = Reason::from(self.to_string());
        match self {
            Self::NoName => reason.with_help("set name_template, for example \"app@{address}\""),
            Self::UnknownKey(_) => reason
                .with_help("move the key into \"attributes\", or set name_template, addresses or attributes"),
            Self::Missing { .. } | Self::Port(..) => {
                reason.with_help("correct the option, or the item at the source")
            }
            Self::Impossible(_, error) => reason.with_help(error.help()),
            Self::Unnamed(UnnamedError::Name(NameError::NotNameAtHost(name)))
                if Address::split(name).is_ok() =>
            {
                reason.with_help("for a list of hosts, set name_template, for example \"app@{value}\"")
            }
            Self::Unnamed(UnnamedError::Name(NameError::NodeNameUnprintable(_))) => {
                reason.with_help(HostError::Several.help())
            }
            _ => reason,
        }
    }
}

/// Converts an item to a node. The error includes the node's name, if the item has one.
pub(super) fn parse(item: &Value, mapping: &Mapping) -> Result<Node, (Option<NodeName>, ItemError)> {
    let (name, port) =
        name(item, mapping).and_then(|name| without_port(&name)).map_err(|error| (None, error))?;
    describe(&name, port, item, mapping).map_err(|error| (Some(name), error))
}

/// Returns a name with a plain host, and the port that followed it.
fn without_port(name: &NodeName) -> Result<(NodeName, Option<u16>), ItemError> {
    let invalid = |text: &str, error| ItemError::Impossible(text.to_owned(), error);
    let Address { host, port, .. } =
        Address::split(without_prefix_length(name.host())).map_err(|error| invalid(name.host(), error))?;

    let basename = name.as_str().strip_suffix(name.host()).unwrap_or_default();
    let name = NodeName::try_new(&format!("{basename}{}", host.as_str())).map_err(UnnamedError::from)?;
    Host::of(&name).map_err(|error| invalid(name.as_str(), error))?;
    Ok((name, port))
}

/// Drops the prefix length that Docker and NetBox append to an IP address, as in `10.0.1.2/24`.
fn without_prefix_length(text: &str) -> &str {
    let Some((address, length)) = text.split_once('/') else { return text };
    match (address.parse(), length.parse::<u8>()) {
        (Ok(IpAddr::V4(_)), Ok(..=32)) | (Ok(IpAddr::V6(_)), Ok(..=128)) => address,
        _ => text,
    }
}

/// Whether an item has failed only because it isn't ready, and still lacks a value for its name or its port.
pub(super) fn is_pending(item: &Value, error: &ItemError, mapping: &Mapping) -> bool {
    matches!(
        error,
        ItemError::Unnamed(UnnamedError::Missing { .. }) | ItemError::Missing { .. } | ItemError::Port(..)
    ) && matches!(is_ready(item, mapping), Ok(false))
}

fn name(item: &Value, mapping: &Mapping) -> Result<NodeName, ItemError> {
    let name = match (item, &mapping.name) {
        (Value::Object(_) | Value::String(_), Some(template)) => {
            return match template.missing_value(item) {
                Some(word) => Err(ItemError::Impossible(word.into_owned(), HostError::Missing)),
                None => Ok(template.name(item)?),
            };
        }
        (Value::String(name), None) => name,
        (Value::Object(_), None) => match item.get("name").and_then(Value::as_str) {
            Some(name) => name,
            None => return Err(check_keys(item, mapping).err().unwrap_or(ItemError::NoName)),
        },
        (other, _) => return Err(ItemError::Type(type_name(Some(other)))),
    };
    Ok(NodeName::try_new(name.trim()).map_err(UnnamedError::from)?)
}

/// Returns an item's node with its addresses, readiness and attributes.
fn describe(
    name: &NodeName,
    port_in_name: Option<u16>,
    item: &Value,
    mapping: &Mapping,
) -> Result<Node, ItemError> {
    check_keys(item, mapping)?;
    let mut addresses = addresses(item, mapping)?;
    let mut port = port(item, mapping)?;
    // Without an address, the port belongs to the host in the name.
    if addresses.is_empty() {
        port = port.or(port_in_name);
        if port.is_some() {
            addresses.push(name.host());
        }
    }

    // One address too many is enough for the daemon to say that the node has lost some.
    addresses.truncate(NODE_ENTRIES_MAX + 1);
    let addresses = Vec::from_iter(addresses.into_iter().map(|address| match port {
        Some(port) => Cow::Owned(with_port(address, port)),
        None => Cow::Borrowed(address),
    }));
    let mut node = Node::new(name.clone()).with_addresses(addresses.iter().map(AsRef::as_ref));
    if !is_ready(item, mapping)? {
        node = node.with_not_ready();
    }
    let attributes = attributes(item, mapping)?;
    let attributes = attributes.iter().map(|(key, value)| (*key, value.as_str()));
    Ok(node.with_attributes(attributes))
}

/// Rejects unknown keys, because a misspelled key would silently have no effect. This is skipped if an option maps the
/// fields, since the format is then defined by a third party.
fn check_keys(item: &Value, mapping: &Mapping) -> Result<(), ItemError> {
    let Mapping { select: _, name, addresses, port, attributes, ready, limit: _ } = mapping;
    let has_port_field = matches!(port, Some(Port::Field(_)));
    if name.is_some() || addresses.is_some() || has_port_field || attributes.is_some() || ready.is_some() {
        return Ok(());
    }
    let mut keys = item.as_object().into_iter().flat_map(|item| item.keys());
    match keys.find(|key| !KEYS.contains(&key.as_str())) {
        Some(key) => Err(ItemError::UnknownKey(key.clone())),
        None => Ok(()),
    }
}

fn addresses<'a>(item: &'a Value, mapping: &Mapping) -> Result<Vec<&'a str>, ItemError> {
    let sources: Vec<(&str, Vec<&Value>)> = match &mapping.addresses {
        Some(fields) => fields.iter().map(|field| (field.as_str(), field.values(item))).collect(),
        None => ["addresses", "address"].map(|key| (key, Vec::from_iter(item.get(key)))).into(),
    };
    let mut addresses = Vec::new();
    for (field, values) in sources {
        for value in values.into_iter().filter(|value| !value.is_null()) {
            let list = value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice);
            for address in list {
                match address.as_str().map(str::trim) {
                    Some("") => {}
                    Some(address) => addresses.push(without_prefix_length(address)),
                    None => return Err(wrong(field, address, "an address or a list of addresses")),
                }
            }
        }
    }
    Ok(addresses)
}

fn port(item: &Value, mapping: &Mapping) -> Result<Option<u16>, ItemError> {
    let field = match &mapping.port {
        None => return Ok(None),
        Some(Port::Number(port)) => return Ok(Some(*port)),
        Some(Port::Field(field)) => field,
    };
    let missing = || ItemError::Missing { field: field.as_str().to_owned(), option: "port" };
    let value = field.first(item).ok_or_else(missing)?;
    let text = text(value).ok_or_else(|| wrong(field.as_str(), value, "a port"))?;
    let port = text.parse().ok().filter(|port| *port > 0);
    port.map(Some)
        .ok_or_else(|| ItemError::Port(field.as_str().to_owned(), format!("{:.20}", value.to_string())))
}

/// Sets the port of `host`, `host:port`, `ipv6`, `[ipv6]` or `[ipv6]:port`.
fn with_port(address: &str, port: u16) -> String {
    match address.rsplit_once(':') {
        Some((host, _)) if host.ends_with(']') || !host.contains(':') => format!("{host}:{port}"),
        Some(_) if !address.starts_with('[') => format!("[{address}]:{port}"),
        _ => format!("{address}:{port}"),
    }
}

fn is_ready(item: &Value, mapping: &Mapping) -> Result<bool, ItemError> {
    let Some(conditions) = &mapping.ready else {
        let Some(value) = item.get("ready").filter(|value| !value.is_null()) else { return Ok(true) };
        return value.as_bool().ok_or_else(|| wrong("ready", value, "a boolean"));
    };
    let mut is_ready = true;
    for (field, ready) in conditions {
        let missing = || ItemError::Missing { field: field.as_str().to_owned(), option: "ready" };
        for value in field.required_values(item).ok_or_else(missing)? {
            is_ready &= match text(value) {
                Some(text) => ready.contains(&text),
                None if value.is_null() => false,
                None => return Err(wrong(field.as_str(), value, "a string, a number or a boolean")),
            };
        }
    }
    Ok(is_ready)
}

/// Describes a value that would make the item ready, but for its case or its spaces.
pub(super) fn almost_ready(item: &Value, mapping: &Mapping) -> Option<Reason> {
    mapping.ready.iter().flatten().find_map(|(field, ready)| {
        let mut values = field.values(item).into_iter().filter_map(text);
        let (value, similar) = values.find_map(|value| Some((value.clone(), ready.similar(&value)?)))?;
        let message = format!("`{}` is {value:?}, but a node is only ready with {similar:?}", field.as_str());
        Some(Reason::new(message).with_help("write the value in `ready` exactly as the source does"))
    })
}

fn attributes<'a>(item: &'a Value, mapping: &'a Mapping) -> Result<Vec<(&'a str, String)>, ItemError> {
    const FORM: &str = "a string, a number, a boolean or a list of strings";
    let sources: Vec<(&str, &str, Vec<&Value>)> = match &mapping.attributes {
        Some(fields) => {
            fields.iter().map(|(name, field)| (name.as_str(), field.as_str(), field.values(item))).collect()
        }
        None => match item.get("attributes") {
            None | Some(Value::Null) => Vec::new(),
            Some(Value::Object(own)) => {
                own.iter().map(|(name, value)| (name.as_str(), name.as_str(), vec![value])).collect()
            }
            Some(other) => return Err(wrong("attributes", other, "an object")),
        },
    };
    let mut attributes = Vec::new();
    for (name, field, values) in sources {
        let present = values.into_iter().filter(|value| !value.is_null());
        let read = |value| joined(value).ok_or_else(|| wrong(field, value, FORM));
        let texts: Vec<_> = present.map(read).collect::<Result<_, _>>()?;
        if !texts.is_empty() {
            attributes.push((name, texts.join(",")));
        }
    }
    Ok(attributes)
}

/// Returns a string, or a list of strings joined with commas.
fn joined(value: &Value) -> Option<Cow<'_, str>> {
    let Value::Array(list) = value else { return text(value) };
    let strings: Option<Vec<_>> = list.iter().map(text).collect();
    Some(strings?.join(",").into())
}

fn wrong(name: &str, value: &Value, form: &'static str) -> ItemError {
    ItemError::Field(name.to_owned(), type_name(Some(value)), form)
}
