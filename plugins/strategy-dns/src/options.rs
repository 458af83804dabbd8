//! Options shared by all strategies in this crate.

use std::{num::NonZeroU32, path::PathBuf, time::Duration};

use cluster_sdk::{ConfigDuration, ConfigError};

use crate::nameserver::Nameserver;

/// The shortest allowed interval.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The maximum number of name servers.
const SERVERS_MAX: usize = 8;
/// The limits for `attempts` and `timeout`.
const ATTEMPTS_MAX: u32 = 10;
const TIMEOUT_MIN: Duration = Duration::from_millis(10);
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Defines a strategy's config: its own options, followed by the common ones.
macro_rules! dns_options {
    (
        $(#[$meta:meta])*
        pub struct $config:ident {
            $($(#[$field_meta:meta])* pub $field:ident: $type:ty,)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        pub struct $config {
            $($(#[$field_meta])* pub $field: $type,)*
            /// Delay between lookups, ±10 %, at least "100ms", or a longer TTL. Retries back off from 500 ms to this.
            #[serde(default = "crate::options::default_polling_interval")]
            pub polling_interval: cluster_sdk::ConfigDuration,
            /// Longest that a TTL may delay a lookup, unless `polling_interval` is longer. 0 ignores TTLs, as
            /// libcluster does.
            #[serde(default = "crate::options::default_max_ttl")]
            pub max_ttl: cluster_sdk::ConfigDuration,
            /// Servers to try in turn, such as `10.0.0.10` or `[fd00::10]:53`. Names are then absolute, and
            /// `resolv_conf` isn't read.
            pub nameservers: Option<Vec<crate::nameserver::Nameserver>>,
            /// File with the resolver's settings, reread before each lookup. Default: "/etc/resolv.conf", or on
            /// Windows, the adapters' settings.
            #[schemars(extend("format" = "path"))]
            pub resolv_conf: Option<std::path::PathBuf>,
            /// Time limit per query and server. Default: from `resolv_conf`, or "2s".
            pub timeout: Option<cluster_sdk::ConfigDuration>,
            /// Tries per silent server, 1 to 10. Default: from `resolv_conf`, or 3.
            pub attempts: Option<std::num::NonZeroU32>,
            /// libcluster's function isn't supported. Use `nameservers` or `resolv_conf`.
            pub resolver: Option<cluster_sdk::serde_json::Value>,
        }

        impl $config {
            fn common(&self) -> crate::options::CommonOptions<'_> {
                crate::options::CommonOptions {
                    polling_interval: self.polling_interval,
                    max_ttl: self.max_ttl,
                    nameservers: self.nameservers.as_deref(),
                    resolv_conf: self.resolv_conf.as_ref(),
                    timeout: self.timeout,
                    attempts: self.attempts,
                    has_resolver: self.resolver.is_some(),
                }
            }
        }
    };
}
pub(crate) use dns_options;

/// The options that all three strategies share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommonOptions<'a> {
    pub(crate) polling_interval: ConfigDuration,
    pub(crate) max_ttl: ConfigDuration,
    pub(crate) nameservers: Option<&'a [Nameserver]>,
    pub(crate) resolv_conf: Option<&'a PathBuf>,
    pub(crate) timeout: Option<ConfigDuration>,
    pub(crate) attempts: Option<NonZeroU32>,
    pub(crate) has_resolver: bool,
}

pub(crate) fn default_polling_interval() -> ConfigDuration {
    ConfigDuration::from_secs(5)
}

pub(crate) fn default_max_ttl() -> ConfigDuration {
    ConfigDuration::from_secs(30)
}

impl CommonOptions<'_> {
    /// Returns the errors that the types don't rule out.
    pub(crate) fn errors(self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let mut error = |path: &str, message: &str| errors.push(ConfigError::new(path, message));
        if self.polling_interval.get() < INTERVAL_MIN {
            let interval = self.polling_interval;
            error("polling_interval", &format!("{interval} is too short; write at least {INTERVAL_MIN:?}"));
        }
        match self.nameservers {
            Some([]) => error(
                "nameservers",
                "is empty; write a server, for example [\"10.0.0.10\"], or remove the option",
            ),
            Some(servers) if servers.len() > SERVERS_MAX => {
                error(
                    "nameservers",
                    &format!("contains {} servers; write at most {SERVERS_MAX}", servers.len()),
                );
            }
            Some(_) if self.resolv_conf.is_some() => {
                error("resolv_conf", "has no effect together with nameservers; remove one of them");
            }
            Some(_) | None => {}
        }
        if let Some(timeout) = self.timeout
            && !(TIMEOUT_MIN..=TIMEOUT_MAX).contains(&timeout.get())
        {
            error("timeout", &format!("{timeout} is not between {TIMEOUT_MIN:?} and {TIMEOUT_MAX:?}"));
        }
        if let Some(attempts) = self.attempts.filter(|attempts| attempts.get() > ATTEMPTS_MAX) {
            error("attempts", &format!("{attempts} is too large; write at most {ATTEMPTS_MAX}"));
        }
        if self.has_resolver {
            let message = "is not supported, because it is a function in libcluster; set nameservers or resolv_conf instead";
            error("resolver", message);
        }
        errors
    }
}
