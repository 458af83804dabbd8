//! Option `query` of the strategy `dns`: DNS names, each with an optional basename.

use std::{borrow::Cow, fmt};

use cluster_sdk::{
    schemars::{JsonSchema, Schema, SchemaGenerator, json_schema},
    serde::{Deserialize, Deserializer, de},
};

use crate::{basename::Basename, domain::Domain};

/// Maximum number of queries in one topology.
const QUERIES_MAX: usize = 64;

/// One query, or a list of them. Each is written as `NAME` or `BASENAME@NAME`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queries(Vec<Query>);

/// DNS name, and the basename of its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Query {
    /// `None` stands for the basename of the local node.
    pub(crate) basename: Option<Basename>,
    pub(crate) domain: Domain,
}

impl Queries {
    /// Returns the queries without duplicates. Queries without a basename receive `default`.
    pub(crate) fn with_basename(&self, default: Option<&Basename>) -> Vec<Query> {
        let mut queries = Vec::new();
        for Query { basename, domain } in &self.0 {
            let query = Query { basename: basename.as_ref().or(default).cloned(), domain: domain.clone() };
            if !queries.contains(&query) {
                queries.push(query);
            }
        }
        queries
    }

    /// Returns the error of an empty or too long list.
    pub(crate) fn count_error(&self) -> Option<String> {
        match self.0.len() {
            0 => Some("is empty; write a DNS name, for example \"app.example.com\"".to_owned()),
            count if count > QUERIES_MAX => {
                Some(format!("contains {count} names; write at most {QUERIES_MAX}"))
            }
            _ => None,
        }
    }
}

impl<'de> Deserialize<'de> for Queries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> de::Visitor<'de> for Visitor {
            type Value = Queries;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a DNS name or a list of them")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Queries, E> {
                Query::parse(text).map(|query| Queries(vec![query]))
            }
            fn visit_seq<A: de::SeqAccess<'de>>(self, sequence: A) -> Result<Queries, A::Error> {
                Vec::deserialize(de::value::SeqAccessDeserializer::new(sequence)).map(Queries)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for Queries {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "Queries".into()
    }
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let one = Domain::json_schema(generator);
        json_schema!({
            "description": "a DNS name or a list of them",
            "anyOf": [one.clone(), { "type": "array", "items": one }],
        })
    }
}

impl Query {
    fn parse<E: de::Error>(text: &str) -> Result<Self, E> {
        let (basename, domain) = match text.split_once('@') {
            Some((basename, domain)) => (Some(basename.parse().map_err(E::custom)?), domain),
            None => (None, text),
        };
        Ok(Self { basename, domain: domain.parse().map_err(E::custom)? })
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.basename {
            Some(basename) => write!(f, "{}@{}", basename.as_str(), self.domain),
            None => write!(f, "{}", self.domain),
        }
    }
}

impl<'de> Deserialize<'de> for Query {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?)
    }
}

#[cfg(test)]
mod tests {
    use cluster_sdk::serde_json::{from_value, json};

    use super::*;

    #[test]
    fn accepts_one_name_or_a_list() {
        let parse = |value| from_value::<Queries>(value).unwrap();
        assert_eq!(parse(json!("a.example")), parse(json!(["a.example"])));
        let queries = parse(json!(["a.", "b.", "A.", "app@a.", "job@a."]));
        let queries = queries.with_basename(Some(&"app".parse().unwrap()));
        assert_eq!(queries.iter().map(Query::to_string).collect::<Vec<_>>(), ["app@a.", "app@b.", "job@a."]);
        assert!(parse(json!([])).count_error().unwrap().contains("is empty"));
        assert!(parse(json!(vec!["a"; QUERIES_MAX + 1])).count_error().unwrap().contains("at most 64"));
        assert_eq!(parse(json!("a")).count_error(), None);
        from_value::<Queries>(json!(5)).unwrap_err();
    }
}
