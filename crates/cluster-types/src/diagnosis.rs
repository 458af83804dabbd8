//! What `cluster-host doctor` asks a strategy or a connector to examine.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Node, NodeError};

/// What to diagnose: one node, or the requirements common to all nodes.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{DiagnosisContext, Node};
///
/// let node = Node::try_new("a@10.0.0.7")?.address("10.0.0.7:9000");
/// let context = DiagnosisContext::about(Some(&node));
/// // The plugin receives it as JSON.
/// let received: DiagnosisContext = serde_json::from_str(&serde_json::to_string(&context)?)?;
/// assert_eq!(received, context);
/// assert_ne!(DiagnosisContext::about(None), context);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiagnosisContext {
    /// The node that can't be connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    node: Option<NodeFields>,
}

/// The JSON form of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct NodeFields {
    name: String,
    #[serde(default)]
    addresses: Vec<String>,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
}

impl DiagnosisContext {
    /// Creates the context for diagnosing `node`, or with `None`, the requirements common to all nodes.
    #[must_use]
    pub fn about(node: Option<&Node>) -> Self {
        let node = node.map(|node| NodeFields {
            name: node.name().to_string(),
            addresses: node.addresses().map(str::to_owned).collect(),
            attributes: node.attribute_map(),
        });
        Self { node }
    }

    /// Returns the node that cannot be connected.
    #[doc(hidden)]
    pub fn node(&self) -> Result<Option<Node>, NodeError> {
        let Some(fields) = &self.node else { return Ok(None) };
        let mut node = Node::try_new(&fields.name)?;
        for address in &fields.addresses {
            node = node.address(address);
        }
        for (key, value) in &fields.attributes {
            node = node.attribute(key, value);
        }
        Ok(Some(node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scripts and plugins in other languages read this JSON.
    #[test]
    fn context_keeps_the_node() {
        let node = Node::try_new("a@h").unwrap().address("10.0.0.1:9").attribute("zone", "eu");
        let context = DiagnosisContext::about(Some(&node));
        let json = serde_json::to_string(&context).unwrap();
        assert_eq!(json, r#"{"node":{"name":"a@h","addresses":["10.0.0.1:9"],"attributes":{"zone":"eu"}}}"#);
        assert_eq!(serde_json::from_str::<DiagnosisContext>(&json).unwrap().node(), Ok(Some(node)));
        let least: DiagnosisContext = serde_json::from_str(r#"{"node":{"name":"a@h"}}"#).unwrap();
        assert_eq!(least.node(), Ok(Some(Node::try_new("a@h").unwrap())));
        assert_eq!(serde_json::to_string(&DiagnosisContext::about(None)).unwrap(), "{}");
        let invalid: DiagnosisContext = serde_json::from_str(r#"{"node":{"name":"a"}}"#).unwrap();
        assert!(invalid.node().is_err());
    }
}
