//! Strategy `etcd`: the nodes meet in etcd. Each has a key with a lease, and watches the keys of the others.
//!
//! It uses the JSON gateway, in which keys and values are Base64, and numbers are strings:
//! <https://etcd.io/docs/v3.4/dev-guide/api_grpc_gateway/>

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use cluster_sdk::{
    Node, Reason, Registry, Result,
    anyhow::{Context as _, ensure},
    http::{HttpClient, Lines, Url},
    serde_json::{self, Value, json},
};

/// Nodes that meet in etcd. Each has the key `/nodes/CLUSTER/NAME`, which expires.
#[derive(Debug, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// URL of etcd, such as `http://127.0.0.1:2379`
    url: Url,
    /// Options of the HTTP client, such as `ca_file`, `client_cert` and `client_key`
    #[serde(default)]
    http: HttpClient,
}

/// A connection to etcd.
#[derive(Debug)]
pub struct Etcd {
    http: HttpClient,
    url: Url,
    /// `/nodes/CLUSTER`.
    directory: String,
    watch: Lines,
}

impl Registry for Etcd {
    const NAME: &'static str = "etcd";
    type Config = Config;

    async fn connect(Config { url, http }: &Config, cluster: &str) -> Result<Self> {
        // Otherwise, the keys of the cluster `a/b` would be among those of the cluster `a`.
        let directory = format!("/nodes/{}", cluster.replace('%', "%25").replace('/', "%2F"));
        let request = json!({ "create_request": key_range(&directory) });
        let watch = http.post(url.join("/v3/watch")?).body_json(&request).lines().await?;
        let mut etcd = Self { http: http.clone(), url: url.clone(), directory, watch };
        // The first message confirms the watch. No change after the first list can then be missed.
        etcd.changed().await?;
        Ok(etcd)
    }

    async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        let key = BASE64.encode(format!("{}/{}", self.directory, node.name()));
        let found = self.call("kv/range", json!({ "key": key })).await?;
        let entry = found.pointer("/kvs/0").unwrap_or(&Value::Null);
        if let Ok(stored) = decode(entry) {
            let is_later = stored.incarnation() > node.incarnation() && !stored.has_left();
            // A renewal of the lease changes no key, so it does not wake the other nodes.
            if is_later || (stored == *node && self.renew(&entry["lease"]).await?) {
                return Ok(());
            }
        }
        let lease = self.call("lease/grant", json!({ "TTL": ttl.as_millis().div_ceil(1_000) })).await?;
        let value = BASE64.encode(serde_json::to_vec(node)?);
        let put = json!({ "request_put": { "key": key, "value": value, "lease": lease.get("ID") } });
        // If another process has written the key since the read, nothing is written until the next renewal.
        let revision = entry["mod_revision"].as_str().unwrap_or("0");
        let is_unchanged = json!({ "key": key, "target": "MOD", "mod_revision": revision });
        self.call("kv/txn", json!({ "compare": [is_unchanged], "success": [put] })).await?;
        Ok(())
    }

    async fn list(&mut self) -> Result<Vec<Result<Node>>> {
        let found = self.call("kv/range", key_range(&self.directory)).await?;
        let entries = found.get("kvs").and_then(Value::as_array).into_iter().flatten();
        let nodes: Vec<_> = entries.map(decode).collect();
        if nodes.iter().flatten().all(Node::has_left) {
            // Either no node runs, or no node can write. An alarm, such as NOSPACE, makes etcd read-only.
            let alarms = self.call("maintenance/alarm", json!({ "action": "GET" })).await?;
            if let Some(alarm) = alarms.pointer("/alarms/0/alarm") {
                let reason = Reason::new(format!("etcd refuses writes: it has the alarm {alarm}"));
                return Err(reason.with_help("remove the cause, and run `etcdctl alarm disarm`").into());
            }
        }
        Ok(nodes)
    }

    async fn changed(&mut self) -> Result<()> {
        let message: Value = self.watch.next().await?.context("etcd has ended the watch")?.json()?;
        let is_open = message.get("result").is_some_and(|result| result["canceled"] != true);
        ensure!(is_open, "etcd has ended the watch: {message}");
        Ok(())
    }
}

impl Etcd {
    async fn call(&self, method: &str, request: Value) -> Result<Value> {
        let url = self.url.join(&format!("/v3/{method}"))?;
        Ok(self.http.post(url).body_json(&request).repeatable().json().await?)
    }

    /// Renews a lease. Returns false if it has expired.
    async fn renew(&self, lease: &Value) -> Result<bool> {
        let renewed = self.call("lease/keepalive", json!({ "ID": lease })).await?;
        Ok(renewed.pointer("/result/TTL").is_some())
    }
}

/// Returns the range of all keys that begin with `DIRECTORY/`. In ASCII, `0` follows `/`.
fn key_range(directory: &str) -> Value {
    let [key, range_end] = ['/', '0'].map(|last| BASE64.encode(format!("{directory}{last}")));
    json!({ "key": key, "range_end": range_end })
}

fn decode(entry: &Value) -> Result<Node> {
    let bytes = |field: &str| BASE64.decode(entry[field].as_str().unwrap_or_default());
    let key = bytes("key")?;
    serde_json::from_slice(&bytes("value")?)
        .with_context(|| format!("key {:?}", String::from_utf8_lossy(&key)))
}

cluster_sdk::export_plugin!(registries: [Etcd]);
