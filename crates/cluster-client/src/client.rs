//! Client of the API.

use cluster_core::{Cursor, Explanation, NodeName};
use reqwest::{Method, header::HeaderValue};

use crate::{
    address::{Address, Instance, find_socket},
    endpoints::{Endpoints, ServiceQuery},
    error::{Error, ErrorKind},
    events::Events,
    filter::MemberFilter,
    follower::Follower,
    http::{HttpClient, Response},
    json::{Daemon, Forgotten, Hooks, Members, NodeUpdate, Reload, SecretHolder, Topologies, UpdatedNode},
    status::Status,
    update::Message,
    url::encode,
};

/// Client of one daemon. Cloning is cheap, and each request uses a new connection.
///
/// # Examples
///
/// ```no_run
/// use cluster_client::Client;
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::new("https://app.example:4444".parse()?).with_token("0123456789abcdef")?;
/// for member in client.members().await?.members {
///     println!("{} is {}", member.name, member.state);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Client {
    http: HttpClient,
}

impl Default for Client {
    /// Creates a client of the daemon on this machine: see [`Client::local`].
    fn default() -> Self {
        Self::local(None)
    }
}

impl Client {
    /// Creates a client of a daemon on this machine: that of [this user](crate::default_socket), or else the systemd
    /// service. The choice is made now, so start your unit after that service.
    #[must_use]
    pub fn local(instance: Option<&Instance>) -> Self {
        let mut client = Self::new(Address::Unix(find_socket(instance)));
        client.http.is_default = true;
        client
    }

    /// Creates a client of the daemon at an address. No request is sent yet.
    #[must_use]
    pub fn new(address: Address) -> Self {
        Self { http: HttpClient::new(address) }
    }

    /// Sends a token with each request.
    ///
    /// # Errors
    /// The token has characters that a header cannot contain.
    pub fn with_token(mut self, token: &str) -> Result<Self, Error> {
        let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_invalid| {
            Error::new(ErrorKind::PermissionDenied, "the API token contains invalid characters")
        })?;
        value.set_sensitive(true);
        self.http.authorization = Some(value);
        Ok(self)
    }

    /// Uses these certificates for an `https://` address.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn with_tls(mut self, config: std::sync::Arc<rustls::ClientConfig>) -> Self {
        self.http.tls = Some(config);
        self
    }

    /// Returns the address of the daemon.
    #[must_use]
    pub fn address(&self) -> &Address {
        &self.http.address
    }

    /// Returns the members of the cluster.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn members(&self) -> Result<Members, Error> {
        self.get("/v1/members").await?.json()
    }

    /// Returns the members that a filter selects.
    ///
    /// # Errors
    /// An unknown topology is an error with the status 400. For other errors, see [`ErrorKind`].
    pub async fn members_matching(&self, filter: &MemberFilter) -> Result<Members, Error> {
        self.get(&format!("/v1/members?{}", filter.query())).await?.json()
    }

    /// Returns the instances of a service that should receive requests.
    ///
    /// # Errors
    /// Unknown endpoints are an error with the status 503. For other errors, see [`ErrorKind`].
    pub async fn endpoints(&self, service: impl Into<ServiceQuery>) -> Result<Endpoints, Error> {
        self.get(&service.into().path(false)).await?.json()
    }

    /// Returns the endpoints of a service now, and after each change.
    #[must_use]
    pub fn follow(&self, service: impl Into<ServiceQuery>) -> Follower {
        Follower::new(self.http.clone(), &service.into())
    }

    /// Drains the local node of the daemon, or changes its attributes.
    ///
    /// # Errors
    /// Too many or invalid attributes are an error with the status 400, and a daemon without a node one with 409.
    /// Nothing changes then. For other errors, see [`ErrorKind`].
    pub async fn update_node(&self, update: &NodeUpdate) -> Result<UpdatedNode, Error> {
        self.http.send(Method::PATCH, "/v1/node", Some(&serde_json::json!(update))).await?.json()
    }

    /// Returns the events after a cursor, and continues across restarts of the daemon. Without a cursor, the
    /// first update is the complete member list. To choose the targets of requests, use [`Client::follow`].
    #[must_use]
    pub fn events(&self, since: Option<Cursor>) -> Events {
        Events::new(self.http.clone(), since.map(|cursor| cursor.to_string()))
    }

    /// Returns the existing events after a position, as the daemon sends them, and does not wait for more. A
    /// position is a cursor or a revision. Without one, the first event is the complete member list.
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

    /// Returns why a node is, or is not, a member. An unknown node is an error with the status 404.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn explain(&self, node: &NodeName) -> Result<Explanation, Error> {
        self.get(&format!("/v1/members/{}", encode(node.as_str()))).await?.json()
    }

    /// Removes a node that is gone, from all daemons that the failure detector reaches.
    ///
    /// # Errors
    /// A node that strategies still report is an error with the status 409. For other errors, see
    /// [`ErrorKind`].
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

    /// Returns the version and the files of the daemon.
    ///
    /// # Errors
    /// The daemon cannot be reached, or refuses the request.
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

    /// Reloads the configuration and the plugins of the daemon.
    ///
    /// # Errors
    /// An invalid configuration is an error with the status 422, and nothing changes. For other errors, see
    /// [`ErrorKind`].
    pub async fn reload(&self) -> Result<Reload, Error> {
        self.post("/v1/reload").await?.json()
    }

    /// Returns what [`Client::reload`] would change.
    ///
    /// # Errors
    /// As for [`Client::reload`].
    pub async fn reload_dry_run(&self) -> Result<Reload, Error> {
        self.post("/v1/reload?dry_run=true").await?.json()
    }

    /// Sends a GET request for a path of the API.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn get(&self, path: &str) -> Result<Response, Error> {
        self.http.send(Method::GET, path, None).await
    }

    /// Sends a POST request for a path of the API.
    ///
    /// # Errors
    /// See [`ErrorKind`].
    pub async fn post(&self, path: &str) -> Result<Response, Error> {
        self.http.send(Method::POST, path, None).await
    }
}
