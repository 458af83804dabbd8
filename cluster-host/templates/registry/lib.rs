//! Strategy `newcomer`: the nodes meet in a store.
//!
//! To work without a server, this code uses a directory as its store. Replace the file operations
//! with requests to your store.

use std::{fs, io::ErrorKind, path::Path, path::PathBuf, time::Duration};

use cluster_sdk::{Node, Reason, Registry, Result, anyhow::Context as _, serde_json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[cfg(test)]
mod tests;

/// Nodes that meet in a directory. Each has a file that expires.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Config {
    /// Directory that all nodes can write to
    directory: PathBuf,
}

/// Content of a file. It expires `ttl` after the last write.
#[derive(Serialize, Deserialize)]
struct Entry {
    node: Node,
    ttl: Duration,
}

/// Connection to the store. After an error, the SDK drops it and connects again.
struct NewcomerStrategy {
    /// Directory of this cluster.
    directory: PathBuf,
}

impl Registry for NewcomerStrategy {
    const NAME: &'static str = "newcomer";
    type Config = Config;

    /// Connects to the store, and writes nothing. Each cluster must have its own entries.
    async fn connect(config: &Config, cluster: &str) -> Result<Self> {
        let store = &config.directory;
        if let Err(error) = fs::read_dir(store) {
            // Mark a wrong password the same way. Unlike an outage, it keeps a new node unready.
            let is_denied = error.kind() == ErrorKind::PermissionDenied;
            let reason = Reason::new(format!("opening {}: {error}", store.display()));
            return Err(reason.with_denied(is_denied).into());
        }
        let directory = store.join(format!("cluster-{}", escape(cluster)));
        Ok(Self { directory })
    }

    /// Writes or renews the entry of a node, unless a later incarnation of the node has one.
    async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        let name = escape(node.name().as_str());
        let path = self.directory.join(format!("{name}.json"));
        if let Ok(Some(other)) = read(&path)
            && other.incarnation() > node.incarnation()
            && !other.has_left()
        {
            return Ok(());
        }
        let node = node.clone();
        let entry = serde_json::to_vec(&Entry { node, ttl })?;
        // A file is renamed in one step, so no other node reads a part of it.
        let new = path.with_extension(format!("{}.new", std::process::id()));
        fs::create_dir_all(&self.directory)
            .and_then(|()| fs::write(&new, entry))
            .and_then(|()| fs::rename(&new, &path))
            .with_context(|| format!("writing {}", path.display()))
    }

    /// Returns the entries that have not expired. Return an error if this fails, never an empty list.
    async fn list(&mut self) -> Result<Vec<Result<Node>>> {
        let files = match fs::read_dir(&self.directory) {
            // `list` runs before `announce`, so this is what the first node finds.
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            files => files.with_context(|| format!("reading {}", self.directory.display()))?,
        };
        let mut nodes = Vec::new();
        for file in files {
            let path = file?.path();
            if path.extension() == Some("json".as_ref()) {
                let node = read(&path).with_context(|| path.display().to_string());
                nodes.extend(node.transpose());
            }
        }
        Ok(nodes)
    }

    // If your store can notify about changes, also implement `changed`. Ignore renewals there.
}

/// Returns the node in a file, unless its entry has expired.
fn read(path: &Path) -> Result<Option<Node>> {
    let entry: Entry = serde_json::from_slice(&fs::read(path)?)?;
    let age = path.metadata()?.modified()?.elapsed().unwrap_or_default();
    Ok((age < entry.ttl).then_some(entry.node))
}

/// Returns a name without `/`, which would lead to another directory.
fn escape(name: &str) -> String {
    name.replace('%', "%25").replace('/', "%2F")
}

cluster_sdk::export_plugin!(registries: [NewcomerStrategy]);
