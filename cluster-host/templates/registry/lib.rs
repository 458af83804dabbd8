//! Strategy `newcomer`: the nodes meet in Redis.

use std::{fmt::Write as _, time::Duration};

use cluster_sdk::anyhow::{Context as _, bail};
use cluster_sdk::tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use cluster_sdk::{Node, Registry, Result, serde_json, tokio::net::TcpStream};

#[cfg(test)]
mod tests;

/// Returns the values of all keys with a prefix as a JSON list.
const LIST: &str = "local nodes = {} \
    for _, key in ipairs(redis.call('KEYS', ARGV[1] .. '*')) do nodes[#nodes + 1] = redis.call('GET', key) end \
    return '[' .. table.concat(nodes, ',') .. ']'";

/// Nodes that meet in Redis. Each has a key that expires.
#[derive(serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
struct Config {
    /// Address of the server, as HOST:PORT
    server: String,
}

struct NewcomerStrategy {
    stream: BufReader<TcpStream>,
    prefix: String,
}

impl Registry for NewcomerStrategy {
    const NAME: &'static str = "newcomer";
    type Config = Config;

    async fn connect(config: &Config, cluster: &str) -> Result<Self> {
        let stream = TcpStream::connect(&config.server).await.map(BufReader::new);
        let stream = stream.with_context(|| format!("connecting to Redis at {}", config.server))?;
        let prefix = format!("nodes:{cluster}:");
        Ok(Self { stream, prefix })
    }

    async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        let key = format!("{}{}", self.prefix, node.name());
        let (entry, ttl) = (serde_json::to_string(node)?, ttl.as_millis().to_string());
        self.command(&["SET", &key, &entry, "PX", &ttl]).await?;
        Ok(())
    }

    async fn list(&mut self) -> Result<Vec<Node>> {
        let prefix = self.prefix.clone();
        let entries = self.command(&["EVAL", LIST, "0", &prefix]).await?;
        Ok(serde_json::from_str(&entries)?)
    }
}

impl NewcomerStrategy {
    /// Sends a command, and returns the reply: `+` and a status, or `$` and the length of the next line.
    async fn command(&mut self, words: &[&str]) -> Result<String> {
        let mut command = format!("*{}\r\n", words.len());
        for word in words {
            write!(command, "${}\r\n{word}\r\n", word.len())?;
        }
        self.stream.write_all(command.as_bytes()).await?;
        let mut reply = String::new();
        self.stream.read_line(&mut reply).await?;
        if reply.starts_with('$') {
            reply.clear();
            self.stream.read_line(&mut reply).await?;
        } else if !reply.starts_with('+') {
            bail!("Redis replied {:?}", reply.trim_end());
        }
        Ok(reply)
    }
}

cluster_sdk::export_plugin!(registries: [NewcomerStrategy]);
