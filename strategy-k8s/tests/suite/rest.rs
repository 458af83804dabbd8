//! Client of the Kubernetes API for one user.

use std::time::Duration;

use http::{Method, Request};
use kube::{Client, Config, Error, client::Body};
use serde_json::Value;
use test_apiserver::ServiceAccount;
use tokio::{
    runtime::{Builder, Runtime},
    time::{Instant, sleep},
};

/// Time limit for the start of a server. A real one creates its tables first.
const READY_WITHIN: Duration = Duration::from_secs(120);
/// Time limit until a change of permissions takes effect.
const STATUS_WITHIN: Duration = Duration::from_secs(30);
/// Time between two attempts.
const INTERVAL: Duration = Duration::from_millis(20);

/// Client with blocking calls.
pub(crate) struct Rest {
    runtime: Runtime,
    client: Client,
    // The client reads these files.
    _account: ServiceAccount,
}

impl Rest {
    pub(crate) fn new(url: &str, authority: &str, token: &str) -> Self {
        let account = ServiceAccount::with_ca(authority, "default", token);
        let mut config = Config::new(url.parse().unwrap());
        config.root_cert = Some(Vec::new());
        config.root_cert_file = Some(account.path().join("ca.crt"));
        config.auth_info.token_file = Some(account.path().join("token").to_str().unwrap().to_owned());
        config.read_timeout = Some(STATUS_WITHIN);
        config.default_retry = false;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let client = runtime.block_on(async { Client::try_from(config) }).unwrap();
        Self { runtime, client, _account: account }
    }

    /// Creates or replaces an object.
    pub(crate) fn apply(&self, object: &Value) {
        let collection = collection(object);
        match self.send(Method::POST, &collection, object) {
            Err(Error::Api(status)) if status.code == 409 => {
                let name = object["metadata"]["name"].as_str().unwrap();
                self.expect(&Method::PUT, &format!("{collection}/{name}"), object);
            }
            outcome => drop(outcome.unwrap_or_else(|err| panic!("cannot create {object}: {err}"))),
        }
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        self.send(Method::GET, path, &Value::Null).unwrap_or_else(|err| panic!("GET {path}: {err}"))
    }

    pub(crate) fn patch(&self, path: &str, patch: &Value) {
        self.expect(&Method::PATCH, path, patch);
    }

    pub(crate) fn delete(&self, path: &str) {
        self.expect(&Method::DELETE, path, &Value::Null);
    }

    /// Waits until the server is ready.
    pub(crate) fn wait_until_ready(&self) {
        self.wait(READY_WITHIN, "/readyz", 200);
    }

    /// Waits until a request returns this HTTP status.
    pub(crate) fn wait_for_status(&self, path: &str, status: u16) {
        self.wait(STATUS_WITHIN, path, status);
    }

    fn wait(&self, within: Duration, path: &str, wanted: u16) {
        self.runtime.block_on(async {
            let begin = Instant::now();
            loop {
                let outcome = self.client.send(request(Method::GET, path, Body::empty())).await;
                if outcome.as_ref().is_ok_and(|response| response.status() == wanted) {
                    return;
                }
                assert!(begin.elapsed() < within, "{path} is not answered with {wanted}: {outcome:?}");
                sleep(INTERVAL).await;
            }
        });
    }

    fn expect(&self, method: &Method, path: &str, body: &Value) {
        let outcome = self.send(method.clone(), path, body);
        outcome.unwrap_or_else(|err| panic!("{method} {path} {body}: {err}"));
    }

    fn send(&self, method: Method, path: &str, body: &Value) -> Result<Value, Error> {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        self.runtime.block_on(self.client.request(request(method, path, body)))
    }
}

fn request<B>(method: Method, path: &str, body: B) -> Request<B> {
    let kind = match method {
        Method::PATCH => "application/merge-patch+json",
        _ => "application/json",
    };
    Request::builder().method(method).uri(path).header("Content-Type", kind).body(body).unwrap()
}

/// Returns the API path where an object is created.
pub(crate) fn collection(object: &Value) -> String {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let version = text(&object["apiVersion"]).unwrap();
    let root = if version.contains('/') { "/apis" } else { "/api" };
    let kind = text(&object["kind"]).unwrap().to_lowercase();
    let plural = if kind.ends_with('s') { kind } else { format!("{kind}s") };
    match text(&object["metadata"]["namespace"]) {
        Some(namespace) => format!("{root}/{version}/namespaces/{namespace}/{plural}"),
        None => format!("{root}/{version}/{plural}"),
    }
}
