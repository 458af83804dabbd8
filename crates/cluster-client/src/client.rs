//! The API client.

use cluster_core::{
    Cursor, Endpoints, Explanation, Forgotten, NodeName, NodeUpdate, SecretHolder, ServiceQuery, UpdatedNode,
};
use hyper::{Method, header::HeaderValue};

use crate::{
    address::{Address, Instance, find_socket},
    error::{Error, ErrorKind},
    events::Events,
    filter::MemberFilter,
    follower::Follower,
    http::{HttpClient, Response},
    json::{Daemon, Holds, Hooks, LastEvents, Members, Reload, Topologies},
    status::{Services, Status},
    update::Message,
    url::{encode, endpoints_path},
};

/// A client for one daemon. It is cheap to clone, and opens a new connection for each request.
///
/// # Examples
///
/// ```no_run
/// use cluster_client::Client;
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::new("https://app.example:4444".parse()?).with_token("0123456789abcdef\n")?;
/// for member in client.members().await?.members {
///     println!("{} is {}", member.name, member.state);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Client {
    http: HttpClient,
    /// The service that the requests about the local node mean.
    service: Option<Instance>,
}

impl Default for Client {
    /// Creates a client for the daemon on this machine. See [`Client::local`].
    fn default() -> Self {
        Self::local(None)
    }
}

impl Client {
    /// Creates a client for a local daemon: [this user's](crate::default_socket), or else the systemd service.
    ///
    /// The choice is made when you call this, so order your unit after that service.
    #[must_use]
    pub fn local(instance: Option<&Instance>) -> Self {
        let mut client = Self::new(Address::Unix(find_socket(instance)));
        client.http.is_default = true;
        client
    }

    /// Creates a client for the daemon at `address`, without connecting yet.
    #[must_use]
    pub fn new(address: Address) -> Self {
        Self { http: HttpClient::new(address), service: None }
    }

    /// Makes [`update_node`](Self::update_node), [`holds`](Self::holds) and [`ready`](Self::ready) concern one of the
    /// daemon's services, instead of its own node. They fail with status 404 if it has no such instance.
    #[must_use]
    pub fn with_instance(self, instance: Instance) -> Self {
        Self { service: Some(instance), ..self }
    }

    /// Adds the selected service to a path.
    fn about_node(&self, path: &str) -> String {
        self.service
            .as_ref()
            .map_or_else(|| path.to_owned(), |instance| format!("{path}?instance={instance}"))
    }

    /// Asks whether the local node is ready, and returns the daemon's one-line answer.
    ///
    /// # Errors
    /// Fails with status 503 if it isn't. For other errors, see [`ErrorKind`].
    pub async fn ready(&self) -> Result<String, Error> {
        let response = self.get(&self.about_node("/ready")).await?;
        Ok(String::from_utf8_lossy(response.bytes()).trim_end().to_owned())
    }

    /// Sends a token with each request. A byte order mark and white space around it are dropped, so you can pass a
    /// one-line file as it is.
    ///
    /// # Errors
    /// Fails if the token contains characters that aren't allowed in a header.
    pub fn with_token(mut self, token: &str) -> Result<Self, Error> {
        let token = token.trim_start_matches('\u{feff}').trim();
        let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_invalid| {
            Error::new(ErrorKind::PermissionDenied, "the API token contains invalid characters")
        })?;
        value.set_sensitive(true);
        self.http.authorization = Some(value);
        Ok(self)
    }

    /// Sets the TLS configuration for an `https://` address. By default, the system's certificates are trusted, and
    /// the cryptography comes from the [provider that you installed](rustls::crypto::CryptoProvider::install_default).
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn with_tls(mut self, config: std::sync::Arc<rustls::ClientConfig>) -> Self {
        self.http.connector.tls = Some(config);
        self
    }

    /// Returns the daemon's address.
    #[must_use]
    pub fn address(&self) -> &Address {
        &self.http.address
    }

    /// Returns the cluster's members.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn members(&self) -> Result<Members, Error> {
        self.get("/v1/members").await?.json()
    }

    /// Returns the members that match `filter`.
    ///
    /// # Errors
    /// Fails with status 400 if a topology is unknown. For other errors, see [`ErrorKind`].
    pub async fn members_matching(&self, filter: &MemberFilter) -> Result<Members, Error> {
        self.get(&format!("/v1/members?{}", filter.query())).await?.json()
    }

    /// Returns the services, with how many of their instances are up.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn services(&self) -> Result<Services, Error> {
        self.get("/v1/services").await?.json()
    }

    /// Returns the instances of a service that should receive requests.
    ///
    /// # Errors
    /// Fails with status 503 if the endpoints are unknown. For other errors, see [`ErrorKind`].
    pub async fn endpoints(&self, service: impl Into<ServiceQuery>) -> Result<Endpoints, Error> {
        self.get(&endpoints_path(&service.into(), false)).await?.json()
    }

    /// Returns a stream that yields a service's current endpoints, and a new list after each change.
    #[must_use]
    pub fn follow(&self, service: impl Into<ServiceQuery>) -> Follower {
        Follower::new(self.http.clone(), &service.into())
    }

    /// Drains the daemon's local node, or changes its attributes.
    ///
    /// # Errors
    /// Fails with status 400 if the attributes are invalid or too many, and with 409 if the daemon has no node. Either
    /// way, nothing changes. For other errors, see [`ErrorKind`].
    pub async fn update_node(&self, update: &NodeUpdate) -> Result<UpdatedNode, Error> {
        self.http
            .send(Method::PATCH, &self.about_node("/v1/node"), Some(&serde_json::json!(update)))
            .await?
            .json()
    }

    /// Returns the machine's hold, and the local node's hold and drain.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn holds(&self) -> Result<Holds, Error> {
        self.http.send(Method::GET, &self.about_node("/v1/holds"), None).await?.json()
    }

    /// Holds all services on the daemon's machine for a reason, or cancels that hold with `None`.
    ///
    /// # Errors
    /// Fails with status 400 if the reason is empty or too long, or if the daemon belongs to an application. For other
    /// errors, see [`ErrorKind`].
    pub async fn set_machine_hold(&self, reason: Option<&str>) -> Result<Holds, Error> {
        let body = reason.map(|reason| serde_json::json!({ "reason": reason }));
        let method = if body.is_some() { Method::PUT } else { Method::DELETE };
        self.http.send(method, "/v1/holds/machine", body.as_ref()).await?.json()
    }

    /// Streams the events after a cursor, resuming across daemon restarts.
    ///
    /// Without a cursor, the first update is the complete member list. To decide where to send requests, use
    /// [`Client::follow`] instead.
    #[must_use]
    pub fn events(&self, since: Option<Cursor>) -> Events {
        Events::new(self.http.clone(), since.map(|cursor| cursor.to_string()))
    }

    /// Returns the events recorded after a position, unparsed, without waiting for new ones.
    ///
    /// A position is a cursor or a revision. Without one, the first event is the complete member list.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn past_events(
        &self,
        since: Option<&str>,
        filter: &MemberFilter,
    ) -> Result<Vec<Message>, Error> {
        let mut stream = self.http.open_events(since, false, filter).await?;
        let mut messages = Vec::new();
        while let Some(message) = stream.next_message().await? {
            messages.push(message);
        }
        Ok(messages)
    }

    /// Explains why a node is or isn't a member. Fails with status 404 if the node is unknown.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn explain(&self, node: &NodeName) -> Result<Explanation, Error> {
        self.get(&format!("/v1/members/{}", encode(node.as_str()))).await?.json()
    }

    /// Returns the last events of a node, even one that has left. For an address, returns those of the nodes there.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn last_events(&self, node: &str) -> Result<LastEvents, Error> {
        self.get(&format!("/v1/members/{}/events", encode(node))).await?.json()
    }

    /// Removes a departed node from every daemon that the failure detector can reach.
    ///
    /// # Errors
    /// Fails with status 409 if strategies still report the node. For other errors, see [`ErrorKind`].
    pub async fn forget(&self, node: &NodeName) -> Result<Forgotten, Error> {
        self.post(&format!("/v1/members/{}/forget", encode(node.as_str()))).await?.json()
    }

    /// Returns the topologies with their health and counters.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn topologies(&self) -> Result<Topologies, Error> {
        self.get("/v1/topologies").await?.json()
    }

    /// Returns the hooks and their positions.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn hooks(&self) -> Result<Hooks, Error> {
        self.get("/v1/hooks").await?.json()
    }

    /// Returns the services, and what the daemon knows about its own health and the cluster's.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn status(&self) -> Result<Status, Error> {
        self.get("/v1/status").await?.json()
    }

    /// Returns the daemon's version and file paths.
    ///
    /// # Errors
    /// Fails if the daemon cannot be reached or refuses the request.
    pub async fn daemon(&self) -> Result<Daemon, Error> {
        self.get("/v1/daemon").await?.json()
    }

    /// Asks all members and watchers which secrets they hold. Without a failure detector, the list is empty.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn secrets(&self) -> Result<Vec<SecretHolder>, Error> {
        self.get("/v1/secrets").await?.json()
    }

    /// Reloads the daemon's configuration and plugins.
    ///
    /// # Errors
    /// Fails with status 422 if the configuration is invalid, in which case nothing changes. For other errors, see
    /// [`ErrorKind`].
    pub async fn reload(&self) -> Result<Reload, Error> {
        self.post("/v1/reload").await?.json()
    }

    /// Returns what [`Client::reload`] would change.
    ///
    /// # Errors
    /// Same as [`Client::reload`].
    pub async fn reload_dry_run(&self) -> Result<Reload, Error> {
        self.post("/v1/reload?dry_run=true").await?.json()
    }

    /// Sends a GET request to an API path.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn get(&self, path: &str) -> Result<Response, Error> {
        self.http.send(Method::GET, path, None).await
    }

    /// Sends a POST request to an API path.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn post(&self, path: &str) -> Result<Response, Error> {
        self.http.send(Method::POST, path, None).await
    }
}
