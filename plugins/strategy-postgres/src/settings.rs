//! Interprets the connection parameters: <https://www.postgresql.org/docs/18/libpq-connect.html#LIBPQ-PARAMKEYWORDS>.
//!
//! The strategy's options take precedence over `url`, and `url` over the environment.

use std::{env, fmt, net::IpAddr, path::PathBuf, time::Duration};

use cluster_sdk::{
    Result, Secret,
    anyhow::{Context as _, bail, ensure},
    config::nearest,
    serde_json,
    tls::TlsOptions,
};
use tokio_postgres::config::{ChannelBinding, Config};

use crate::{
    connection_string::{self, Parameters},
    options::{PostgresConfig, SslMode},
    password_file,
    platform::DEFAULT_SOCKET_DIRECTORY,
};

/// The TCP connect timeout for one of a host's addresses, so that the error can name that address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const DEFAULT_PORT: u16 = 5432;

/// Which of a parameter's values the strategy supports.
enum Values {
    Any,
    Only(&'static [&'static str]),
}

/// The parameters that affect or restrict a connection: keyword, environment variable and supported values.
static PARAMETERS: [(&str, &str, Values); 36] = [
    ("host", "PGHOST", Values::Any),
    ("hostaddr", "PGHOSTADDR", Values::Any),
    ("port", "PGPORT", Values::Any),
    ("dbname", "PGDATABASE", Values::Any),
    ("user", "PGUSER", Values::Any),
    ("password", "PGPASSWORD", Values::Any),
    ("passfile", "PGPASSFILE", Values::Any),
    ("options", "PGOPTIONS", Values::Any),
    ("application_name", "PGAPPNAME", Values::Any),
    ("fallback_application_name", "", Values::Any),
    ("channel_binding", "PGCHANNELBINDING", Values::Only(&["disable", "prefer", "require"])),
    ("target_session_attrs", "PGTARGETSESSIONATTRS", Values::Only(&["any", "read-write", "primary"])),
    // "no-verify" is what node-postgres calls "require".
    (
        "sslmode",
        "PGSSLMODE",
        Values::Only(&["disable", "allow", "prefer", "require", "no-verify", "verify-ca", "verify-full"]),
    ),
    ("ssl", "", Values::Only(&["true", "false"])),
    ("requiressl", "PGREQUIRESSL", Values::Only(&["0", "1"])),
    ("sslnegotiation", "PGSSLNEGOTIATION", Values::Only(&["postgres", "direct"])),
    ("sslrootcert", "PGSSLROOTCERT", Values::Any),
    ("sslcert", "PGSSLCERT", Values::Any),
    ("sslkey", "PGSSLKEY", Values::Any),
    ("sslsni", "PGSSLSNI", Values::Only(&["0", "1"])),
    ("sslcertmode", "PGSSLCERTMODE", Values::Only(&["allow"])),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", Values::Only(&["TLSv1", "TLSv1.1", "TLSv1.2"])),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", Values::Only(&["TLSv1.3"])),
    ("gssencmode", "PGGSSENCMODE", Values::Only(&["disable", "prefer"])),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS", Values::Only(&["disable", "random"])),
    ("replication", "", Values::Only(&["false", "off", "no", "0"])),
    ("sslcrl", "PGSSLCRL", Values::Only(&[])),
    ("sslcrldir", "PGSSLCRLDIR", Values::Only(&[])),
    ("sslpassword", "", Values::Only(&[])),
    ("requirepeer", "PGREQUIREPEER", Values::Only(&[])),
    ("require_auth", "PGREQUIREAUTH", Values::Only(&[])),
    ("service", "PGSERVICE", Values::Only(&[])),
    ("min_protocol_version", "PGMINPROTOCOLVERSION", Values::Only(&["3.0"])),
    ("max_protocol_version", "PGMAXPROTOCOLVERSION", Values::Only(&["3.0", "3.2", "latest"])),
    ("sslcompression", "", Values::Only(&["0", "1"])),
    // From Prisma. Here, the `table` option sets the schema.
    ("schema", "", Values::Only(&["public"])),
];

/// Parameters that we ignore. They tune an application that shares the string, or give it other ways to log in.
const WITHOUT_EFFECT: [&str; 31] = [
    // libpq
    "connect_timeout",
    "client_encoding",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_count",
    "tcp_user_timeout",
    "krbsrvname",
    "gsslib",
    "gssdelegation",
    "oauth_issuer",
    "oauth_client_id",
    "oauth_client_secret",
    "oauth_scope",
    "scram_client_key",
    "scram_server_key",
    "sslkeylogfile",
    // Ecto
    "pool_size",
    "pool_count",
    "timeout",
    "idle_interval",
    "queue_target",
    "queue_interval",
    "prepare",
    // Prisma, node-postgres and Supabase
    "pgbouncer",
    "connection_limit",
    "pool_timeout",
    "socket_timeout",
    "statement_cache_size",
    "uselibpqcompat",
    "supa",
];

/// The settings for one connection. There is no `Debug`, because they contain a password.
pub(crate) struct Settings {
    pub(crate) servers: Vec<Server>,
    /// Whether to skip hosts that refuse writes.
    pub(crate) needs_primary: bool,
    pub(crate) mode: SslMode,
    pub(crate) tls: TlsOptions,
    /// Whether the TLS handshake includes the hostname (SNI).
    pub(crate) has_sni: bool,
    password_file: Option<PathBuf>,
}

/// One of the hosts in a connection string.
#[derive(Clone)]
pub(crate) struct Server {
    /// A hostname, an address, or the Unix socket's directory.
    pub(crate) name: String,
    pub(crate) is_socket: bool,
    pub(crate) config: Config,
    pub(crate) port: u16,
}

impl Settings {
    /// Combines the options, the connection string and the environment, without reading any file.
    pub(crate) fn new(options: &PostgresConfig, url: &str) -> Result<Self> {
        let in_url = connection_string::parse(url, is_known)?;
        let all = with_environment(&in_url)?;
        let root = options.ca_file.clone().or_else(|| file(&all, "sslrootcert", ".postgresql/root.crt"));
        let ca_file = root.clone().filter(|path| path.as_os_str() != "system");
        let mode = ssl_mode(options, &in_url, &all, root != ca_file)?;
        ensure!(
            mode != SslMode::VerifyCa || ca_file.is_some(),
            "sslmode verify-ca requires a CA of your own; set sslrootcert or ca_file, or use verify-full"
        );
        if let Some(list) = home_file(".postgresql/root.crl")
            && ca_file.is_some()
        {
            bail!("sslcrl is not supported, but {list:?} exists; use a user without that file");
        }
        let client_cert =
            options.client_cert.clone().or_else(|| file(&all, "sslcert", ".postgresql/postgresql.crt"));
        let client_key =
            options.client_key.clone().or_else(|| file(&all, "sslkey", ".postgresql/postgresql.key"));
        ensure!(client_cert.is_none() || client_key.is_some(), "sslcert requires sslkey");
        let servers = servers(&all)?;
        Ok(Self {
            needs_primary: servers.len() > 1
                || value(&all, "target_session_attrs").is_some_and(|it| it != "any"),
            servers,
            mode,
            tls: TlsOptions { ca_file, client_cert, client_key },
            has_sni: value(&all, "sslsni") != Some("0"),
            password_file: file(&all, "passfile", ".pgpass"),
        })
    }

    /// Builds the settings from the current contents of `url` and the passwords.
    pub(crate) fn read(options: &PostgresConfig) -> Result<Self> {
        let url = options.url.reveal().context("reading url")?;
        let mut settings = Self::new(options, &url).context("url")?;
        settings.read_passwords(options.password.as_ref())?;
        Ok(settings)
    }

    /// Reads the `password` option. If there is no other password, falls back to the password file.
    fn read_passwords(&mut self, option: Option<&Secret>) -> Result<()> {
        let option = option.map(Secret::reveal).transpose().context("reading password")?;
        for Server { name, config, port, .. } in &mut self.servers {
            let mut password = option.clone();
            if let (None, None, Some(file)) = (&password, config.get_password(), &self.password_file) {
                let host = if name == DEFAULT_SOCKET_DIRECTORY { "localhost" } else { name };
                let user = config.get_user().unwrap_or_default();
                let wanted = [host, &port.to_string(), config.get_dbname().unwrap_or(user), user];
                password = password_file::find(file, wanted)?;
            }
            if let Some(password) = password {
                config.password(password);
            }
        }
        Ok(())
    }
}

impl Server {
    /// Whether the host is a name, and `hostaddr` is not set.
    pub(crate) fn needs_lookup(&self) -> bool {
        !self.is_socket && self.config.get_hostaddrs().is_empty() && self.name.parse::<IpAddr>().is_err()
    }

    /// Returns this host at one of the addresses it resolved to. TLS still uses the name.
    pub(crate) fn at(&self, address: IpAddr) -> Self {
        let mut server = self.clone();
        server.config.hostaddr(address);
        server
    }
}

/// Writes `HOST:PORT`, or `NAME[ADDRESS]:PORT`.
impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, port, .. } = self;
        match self.config.get_hostaddrs().first().filter(|address| name.parse() != Ok(**address)) {
            Some(address) => write!(f, "{name}[{address}]:{port}"),
            None if name.contains(':') => write!(f, "[{name}]:{port}"),
            None => write!(f, "{name}:{port}"),
        }
    }
}

/// Fills in the parameters from environment variables, and rejects unsupported ones.
fn with_environment(in_url: &Parameters) -> Result<Parameters> {
    if let Some(unknown) = in_url.keys().find(|keyword| !is_known(keyword)) {
        // It isn't quoted, because it may be the end of a password that wasn't escaped.
        match nearest(unknown, keywords()) {
            Some(known) => bail!("a parameter is not known; did you mean `{known}`?"),
            None => bail!(
                "a parameter is not known; see docs/strategies/postgres.md for the parameters, and for how to escape a password"
            ),
        }
    }
    let mut all = in_url.clone();
    for &(keyword, variable, ref values) in &PARAMETERS {
        let (value, source) = match (in_url.get(keyword), env::var_os(variable)) {
            (Some(value), _) => (value.clone(), format!("parameter {keyword}")),
            (None, Some(value)) => {
                let value = value.into_string().ok().with_context(|| format!("{variable} is not UTF-8"))?;
                (value, format!("environment variable {variable}"))
            }
            (None, None) => continue,
        };
        match values {
            Values::Only([]) => ensure!(value.is_empty(), "{source} is not supported; remove it"),
            Values::Only(values) => {
                ensure!(
                    values.contains(&&*value),
                    "{source} has an unsupported value; use {}",
                    values.join(", ")
                );
            }
            Values::Any => {}
        }
        all.insert(keyword.to_owned(), value);
    }
    Ok(all)
}

fn is_known(keyword: &str) -> bool {
    keywords().any(|known| known == keyword)
}

fn keywords() -> impl Iterator<Item = &'static str> {
    PARAMETERS.iter().map(|(keyword, ..)| *keyword).chain(WITHOUT_EFFECT)
}

/// Returns the TLS mode. No parameter can weaken another: only `url` and the option override the environment.
fn ssl_mode(
    options: &PostgresConfig,
    in_url: &Parameters,
    all: &Parameters,
    has_system_ca: bool,
) -> Result<SslMode> {
    let option = options.sslmode;
    let requested = |parameters: &Parameters| {
        let named = value(parameters, "sslmode").map(|name| name.replace("no-verify", "require"));
        let named = named.and_then(|name| serde_json::from_value(name.into()).ok());
        let is_required = [("ssl", "true"), ("requiressl", "1"), ("sslnegotiation", "direct")]
            .iter()
            .any(|(keyword, requiring)| value(parameters, keyword) == Some(requiring));
        named.max(is_required.then_some(SslMode::Require))
    };
    ensure!(
        option.is_none() || option >= requested(in_url),
        "the option sslmode is weaker than the mode in url; remove one of them"
    );
    let default = if has_system_ca {
        SslMode::VerifyFull
    } else if value(all, "ssl") == Some("false") {
        SslMode::Disable
    } else if options.ca_file.is_some() {
        // "prefer" would answer a wrong certificate by logging in without TLS. That stays so for `sslrootcert`, as in libpq.
        SslMode::VerifyCa
    } else {
        SslMode::Prefer
    };
    let mode = option.or_else(|| requested(all)).unwrap_or(default);
    ensure!(!has_system_ca || mode == SslMode::VerifyFull, "sslrootcert=system requires sslmode verify-full");
    Ok(mode)
}

fn servers(all: &Parameters) -> Result<Vec<Server>> {
    let list =
        |keyword| value(all, keyword).map(|list| list.split(',').collect::<Vec<_>>()).unwrap_or_default();
    let (hosts, addresses, ports) = (list("host"), list("hostaddr"), list("port"));
    let count = hosts.len().max(addresses.len()).max(1);
    ensure!(
        [0, count].contains(&hosts.len()) && [0, count].contains(&addresses.len()),
        "hostaddr needs one value for each host"
    );
    ensure!([0, 1, count].contains(&ports.len()), "port needs one value, or one for each host");
    let common = common_config(all)?;
    let server = |index: usize| {
        let [host, address] =
            [&hosts, &addresses].map(|list| list.get(index).copied().filter(|text| !text.is_empty()));
        let name = host.or(address).unwrap_or(DEFAULT_SOCKET_DIRECTORY);
        ensure!(
            !name.starts_with('@'),
            "host is an abstract Unix socket, which is not supported; use a directory"
        );
        let port = match ports.get(index).or_else(|| ports.first()).map(|port| port.trim()) {
            None | Some("") => DEFAULT_PORT,
            Some(port) => {
                port.parse().ok().filter(|port| *port > 0).context("port must be between 1 and 65535")?
            }
        };
        let mut config = common.clone();
        config.host(name).port(port);
        if let Some(address) = address {
            config.hostaddr(address.parse::<IpAddr>().ok().context("hostaddr must be an IP address")?);
        }
        Ok(Server {
            name: name.to_owned(),
            is_socket: address.is_none() && name.starts_with('/'),
            config,
            port,
        })
    };
    (0..count).map(server).collect()
}

/// Returns the settings that all hosts share.
fn common_config(all: &Parameters) -> Result<Config> {
    let mut config = Config::new();
    let user = value(all, "user").map(str::to_owned).or_else(|| whoami::username().ok());
    config.user(user.context("user is not set, and the user of the process has no name")?);
    config.connect_timeout(CONNECT_TIMEOUT);
    if let Some(name) = value(all, "application_name").or_else(|| value(all, "fallback_application_name")) {
        config.application_name(name);
    }
    if let Some(dbname) = value(all, "dbname") {
        config.dbname(dbname);
    }
    if let Some(password) = value(all, "password") {
        config.password(password);
    }
    if let Some(options) = value(all, "options") {
        config.options(options);
    }
    config.channel_binding(match value(all, "channel_binding") {
        Some("disable") => ChannelBinding::Disable,
        Some("require") => ChannelBinding::Require,
        _ => ChannelBinding::Prefer,
    });
    Ok(config)
}

/// Returns a parameter's value. An empty value selects the default.
fn value<'a>(parameters: &'a Parameters, keyword: &str) -> Option<&'a str> {
    parameters.get(keyword).map(String::as_str).filter(|value| !value.is_empty())
}

/// Returns the path in a parameter, falling back to a file in the home directory if that exists.
fn file(parameters: &Parameters, keyword: &str, default: &str) -> Option<PathBuf> {
    value(parameters, keyword).map(PathBuf::from).or_else(|| home_file(default))
}

fn home_file(name: &str) -> Option<PathBuf> {
    env::home_dir().map(|home| home.join(name)).filter(|path| path.exists())
}
