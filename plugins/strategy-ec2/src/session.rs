//! The AWS settings and credentials, which are kept between lookups.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, SystemTime},
};

use aws_config::Region;
use aws_credential_types::{Credentials, provider::ProvideCredentials as _};
use cluster_sdk::{
    Result,
    anyhow::Context as _,
    tokio::time::timeout,
    tracing::{debug, instrument::WithSubscriber as _, subscriber::NoSubscriber},
};

use crate::{credentials_client, endpoint::Endpoints, profile_files};

const NO_REGION: &str = "no region: set `regions`, or AWS_REGION, or `region` in the profile";
const NO_CREDENTIALS: &str = "no AWS credentials: tried AWS_ACCESS_KEY_ID, the profile in ~/.aws, \
     AWS_WEB_IDENTITY_TOKEN_FILE, AWS_CONTAINER_CREDENTIALS_RELATIVE_URI and _FULL_URI, the instance's metadata";

/// How long before their expiry we renew credentials. An instance's role offers new ones at least this early.
const RENEWAL_MARGIN: Duration = Duration::from_secs(5 * 60);
/// How long we keep credentials that have no expiry, as the AWS SDK does. This picks up rotated keys.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// The time limit for loading a session, so that a silent source of credentials can't use up a lookup's.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// Keeps a strategy's session until it needs renewal.
#[derive(Default)]
pub(crate) struct SessionCache(Option<Session>);

/// The settings and credentials that all regions of a lookup share.
pub(crate) struct Session {
    /// The configured regions, or else the one in the AWS settings.
    pub(crate) regions: Vec<String>,
    pub(crate) endpoints: Endpoints,
    pub(crate) credentials: Credentials,
    loaded_at: SystemTime,
    is_refused: AtomicBool,
}

impl SessionCache {
    /// Returns the session for a lookup, after renewing it if that is due.
    pub(crate) async fn current(&mut self, regions: &[String]) -> Result<&Session> {
        let session = match self.0.take() {
            None => Session::load(regions).await?,
            Some(old) if old.needs_renewal(SystemTime::now()) => old.renew(regions).await?,
            Some(old) => old,
        };
        Ok(self.0.insert(session))
    }
}

impl Session {
    /// Records that AWS refused a request, so that the next lookup fetches new credentials.
    pub(crate) fn mark_refused(&self) {
        self.is_refused.store(true, Ordering::Relaxed);
    }

    fn needs_renewal(&self, now: SystemTime) -> bool {
        let is_old = match self.credentials.expiry() {
            Some(expiry) => now + RENEWAL_MARGIN >= expiry,
            None => now >= self.loaded_at + DEFAULT_LIFETIME,
        };
        is_old || self.is_refused.load(Ordering::Relaxed)
    }

    async fn renew(self, regions: &[String]) -> Result<Self> {
        match Self::load(regions).await {
            // This includes refused credentials, since other regions may still accept them.
            Err(err) if self.credentials.expiry().is_some_and(|expiry| SystemTime::now() < expiry) => {
                debug!(error = format!("{err:#}"), "cannot renew the AWS credentials, keeping the old ones");
                Ok(self)
            }
            result => result,
        }
    }

    async fn load(regions: &[String]) -> Result<Self> {
        // The SDK's log lines can quote the credentials file.
        let unlogged = Self::load_from_sdk(regions).with_subscriber(NoSubscriber::new());
        let loaded = timeout(LOAD_TIMEOUT, unlogged).await;
        loaded.with_context(|| {
            format!("no AWS credentials: their source didn't answer within {LOAD_TIMEOUT:?}")
        })?
    }

    /// Starts with a new loader each time, because a loader reads the files in `~/.aws` only once.
    async fn load_from_sdk(regions: &[String]) -> Result<Self> {
        let mut loader = aws_config::from_env()
            .http_client(credentials_client::new())
            .profile_files(profile_files::read()?);
        if let Some(region) = regions.first() {
            // Without a region, the loader waits for the metadata service, which exists only on EC2.
            loader = loader.region(Region::new(region.clone()));
        }
        let settings = loader.load().await;
        let provider = settings.credentials_provider().context(NO_CREDENTIALS)?;
        let credentials = provider.provide_credentials().await.context(NO_CREDENTIALS)?;

        let mut regions = regions.to_vec();
        if regions.is_empty() {
            regions.push(settings.region().context(NO_REGION)?.to_string());
        }
        Ok(Self {
            regions,
            endpoints: Endpoints::new(settings).await,
            credentials,
            loaded_at: SystemTime::now(),
            is_refused: AtomicBool::new(false),
        })
    }
}

#[cfg(test)]
mod tests {
    use aws_config::SdkConfig;
    use cluster_sdk::tokio;

    use super::*;

    #[tokio::test(crate = "cluster_sdk::tokio")]
    async fn credentials_are_due_five_minutes_before_they_expire_or_else_after_fifteen_minutes() {
        let minute = |count: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(60 * count);
        for (expiry, due) in [(Some(minute(360)), 355), (None, 15)] {
            let session = Session {
                regions: Vec::new(),
                endpoints: Endpoints::new(SdkConfig::builder().build()).await,
                credentials: Credentials::new("key", "secret", None, expiry, "test"),
                loaded_at: minute(0),
                is_refused: AtomicBool::new(false),
            };
            assert!(!session.needs_renewal(minute(due - 1)), "{expiry:?}");
            assert!(session.needs_renewal(minute(due)), "{expiry:?}");
        }
    }
}
