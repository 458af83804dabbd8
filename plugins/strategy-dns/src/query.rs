//! The `dns` strategy's `query` option: DNS names, each with an optional basename.

use std::{fmt, str::FromStr};

use cluster_sdk::Reason;

use crate::{basename::Basename, domain::Domain};

/// The maximum number of queries per topology.
const QUERIES_MAX: usize = 64;

/// A DNS name and the basename of its nodes, written as `NAME` or `BASENAME@NAME`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// `None` stands for the basename of the local node.
    pub(crate) basename: Option<Basename>,
    pub(crate) domain: Domain,
}

/// Deduplicates the queries, giving `default` to those that have no basename.
pub(crate) fn with_basename(queries: &[Query], default: Option<&Basename>) -> Vec<Query> {
    let mut unique = Vec::new();
    for Query { basename, domain } in queries {
        let query = Query { basename: basename.as_ref().or(default).cloned(), domain: domain.clone() };
        if !unique.contains(&query) {
            unique.push(query);
        }
    }
    unique
}

/// Returns an error if the list is empty or too long.
pub(crate) fn count_error(queries: &[Query]) -> Option<String> {
    match queries.len() {
        0 => Some("is empty; write a DNS name, for example \"app.example.com\"".to_owned()),
        count if count > QUERIES_MAX => Some(format!("contains {count} names; write at most {QUERIES_MAX}")),
        _ => None,
    }
}

impl FromStr for Query {
    type Err = Reason;

    fn from_str(text: &str) -> Result<Self, Reason> {
        let names: Vec<_> = text.split(is_separator).filter(|name| !name.is_empty()).collect();
        if names.len() > 1 {
            return Err(Reason::new(format!("{text:?} has several names; write a list: {names:?}")));
        }
        Ok(match text.split_once('@') {
            Some((basename, domain)) => Self { basename: Some(basename.parse()?), domain: domain.parse()? },
            None => Self { basename: None, domain: text.parse()? },
        })
    }
}

fn is_separator(character: char) -> bool {
    character == ',' || character.is_whitespace()
}

cluster_sdk::string_option!(Query);

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.basename {
            Some(basename) => write!(f, "{}@{}", basename.as_str(), self.domain),
            None => write!(f, "{}", self.domain),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(texts: &[&str]) -> Vec<Query> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn removes_duplicates_and_limits_the_count() {
        let queries = parse(&["a.", "b.", "A.", "app@a.", "job@a."]);
        let queries = with_basename(&queries, Some(&"app".parse().unwrap()));
        assert_eq!(queries.iter().map(Query::to_string).collect::<Vec<_>>(), ["app@a.", "app@b.", "job@a."]);

        assert!(count_error(&[]).unwrap().contains("is empty"));
        assert!(count_error(&parse(&["a"; QUERIES_MAX + 1])).unwrap().contains("at most 64"));
        assert_eq!(count_error(&parse(&["a"])), None);
    }
}
