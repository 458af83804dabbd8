//! Strategy `redis`: the nodes meet in Redis.

use std::{fmt::Write as _, time::Duration};

use cluster_sdk::anyhow::Context as _;
use cluster_sdk::tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use cluster_sdk::{Node, Reason, Registry, Result, serde_json, tokio::net::TcpStream};

#[cfg(test)]
mod tests;

/// Writes an entry, unless a later incarnation of the node has one. Arguments: key, entry, milliseconds.
const ANNOUNCE: &str = "local is_valid, is_later = pcall(function() \
        local old = cjson.decode(redis.call('GET', ARGV[1])) \
        return not old.left and old.incarnation > cjson.decode(ARGV[2]).incarnation end) \
    if not (is_valid and is_later) then redis.call('SET', ARGV[1], ARGV[2], 'PX', ARGV[3]) end \
    return {}";
/// Returns each key with a prefix, followed by at most 64 KiB of its value. Argument: prefix.
const LIST: &str = "local reply = {} \
    for _, key in ipairs(redis.call('KEYS', ARGV[1] .. '*')) do \
        local value = redis.pcall('GETRANGE', key, 0, 65535) \
        table.insert(reply, key) table.insert(reply, type(value) == 'string' and value or '') end \
    return reply";
/// Changes nothing, but fails if the server refuses writes. Argument: a key that does not exist.
const PROBE: &str = "redis.call('SET', ARGV[1], '', 'XX') return {}";

/// Nodes that meet in Redis. Each has a key that expires.
#[derive(Debug, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Address of the server, as HOST:PORT
    server: String,
}

/// A connection to Redis.
#[derive(Debug)]
pub struct Redis {
    stream: BufReader<TcpStream>,
    prefix: String,
}

impl Registry for Redis {
    const NAME: &'static str = "redis";
    type Config = Config;

    async fn connect(config: &Config, cluster: &str) -> Result<Self> {
        let stream = TcpStream::connect(&config.server).await.map(BufReader::new);
        let stream = stream.with_context(|| format!("connecting to Redis at {}", config.server))?;
        // `:` ends the name of the cluster, and other characters have a meaning in patterns.
        let escape = |character: char| match character {
            ':' | '*' | '?' | '[' | '\\' | '%' => format!("%{:X}", u32::from(character)),
            _ => character.to_string(),
        };
        let cluster: String = cluster.chars().map(escape).collect();
        let prefix = format!("nodes:{cluster}:");
        Ok(Self { stream, prefix })
    }

    async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        let key = format!("{}{}", self.prefix, node.name());
        let (entry, ttl) = (serde_json::to_string(node)?, ttl.as_millis().to_string());
        self.eval(ANNOUNCE, &[&key, &entry, &ttl]).await?;
        Ok(())
    }

    async fn list(&mut self) -> Result<Vec<Result<Node>>> {
        let prefix = self.prefix.clone();
        let mut nodes: Vec<Result<Node>> = Vec::new();
        for [key, value] in self.eval(LIST, &[&prefix]).await?.as_chunks().0 {
            let key = String::from_utf8_lossy(key);
            nodes.push(serde_json::from_slice(value).with_context(|| format!("key {key:?}")));
        }
        if nodes.iter().flatten().all(Node::has_left) {
            // Either no node runs, or no node can write.
            self.eval(PROBE, &[&prefix]).await?;
        }
        Ok(nodes)
    }
}

impl Redis {
    /// Runs a script that returns a list of strings.
    async fn eval(&mut self, script: &str, arguments: &[&str]) -> Result<Vec<Vec<u8>>> {
        let mut command = format!("*{}\r\n", arguments.len() + 3);
        for word in ["EVAL", script, "0"].iter().chain(arguments) {
            write!(command, "${}\r\n{word}\r\n", word.len())?;
        }
        self.stream.write_all(command.as_bytes()).await?;
        let mut strings = Vec::new();
        for _ in 0..self.read_length('*').await? {
            let length = self.read_length('$').await?;
            let mut string = vec![0; length + "\r\n".len()];
            self.stream.read_exact(&mut string).await?;
            string.truncate(length);
            strings.push(string);
        }
        Ok(strings)
    }

    /// Reads the length of a list (`*`) or of a string (`$`). Any other line is an error of Redis.
    async fn read_length(&mut self, kind: char) -> Result<usize> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await?;
        let line = line.trim_end();
        let length = line.strip_prefix(kind).and_then(|text| text.parse().ok());
        // A denial keeps a new node unready, which stops its rollout.
        let is_denied = ["-NOAUTH", "-NOPERM", "-DENIED"].iter().any(|code| line.starts_with(code));
        length.ok_or_else(|| Reason::new(format!("Redis replied {line:?}")).with_denied(is_denied).into())
    }
}

cluster_sdk::export_plugin!(registries: [Redis]);
