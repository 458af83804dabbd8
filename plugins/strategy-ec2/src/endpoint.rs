//! Finds a service's URL the way the AWS SDK's own clients do.

use aws_config::{
    SdkConfig, default_provider::ignore_configured_endpoint_urls::ignore_configured_endpoint_urls_provider,
    provider_config::ProviderConfig,
};
use aws_sdk_sts::config::endpoint::{DefaultResolver, Params, ResolveEndpoint as _};
use aws_types::service_config::ServiceConfigKey;
use cluster_sdk::{Result, anyhow::Context as _};

/// The [endpoint settings](https://docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html) in the
/// environment and the profile.
pub(crate) struct Endpoints {
    settings: SdkConfig,
    /// Whether `ignore_configured_endpoint_urls` is set, which `SdkConfig` doesn't tell.
    ignores_configured: bool,
}

impl Endpoints {
    pub(crate) async fn new(settings: SdkConfig) -> Self {
        let ignores_configured =
            ignore_configured_endpoint_urls_provider(&ProviderConfig::without_region()).await;
        Self { settings, ignores_configured: ignores_configured.unwrap_or(false) }
    }

    /// Returns a service's URL in a region. `option` is the strategy's `endpoint`, which overrides the settings.
    pub(crate) async fn url(&self, service: &str, region: &str, option: Option<&str>) -> Result<String> {
        match option.map(str::to_owned).or_else(|| self.configured_url(service)) {
            Some(url) => Ok(url.replace("{region}", region)),
            None => {
                self.public_url(service, region).await.context("AWS has no known URL here: set `endpoint`")
            }
        }
    }

    fn configured_url(&self, service: &str) -> Option<String> {
        if self.ignores_configured {
            return None;
        }
        let key =
            ServiceConfigKey::builder().service_id(service).env("AWS_ENDPOINT_URL").profile("endpoint_url");
        let url = self.settings.service_config()?.load_config(key.build().ok()?);
        // The SDK returns an empty variable as it is.
        url.filter(|url| !url.is_empty()).or_else(|| self.settings.endpoint_url().map(str::to_owned))
    }

    async fn public_url(&self, service: &str, region: &str) -> Option<String> {
        let is_dual_stack = self.settings.use_dual_stack().unwrap_or(false);
        // The SDK's table of partitions is private, but all services in a region share a domain, so STS's tells us.
        let parameters = Params::builder().region(region).use_dual_stack(is_dual_stack).build().ok()?;
        let sts = DefaultResolver::new().resolve_endpoint(&parameters).await.ok()?;
        let domain = sts.url().strip_prefix("https://sts.")?;

        // In GovCloud, EC2's ordinary endpoint is the FIPS endpoint.
        let is_always_fips = service == "ec2" && region.starts_with("us-gov-") && !is_dual_stack;
        let variant = if self.settings.use_fips() == Some(true) && !is_always_fips { "-fips" } else { "" };
        Some(format!("https://{service}{variant}.{domain}"))
    }
}

#[cfg(test)]
mod tests {
    use cluster_sdk::tokio;

    use super::*;

    /// The URLs are what botocore 1.44.8 resolves with each service's endpoint rules.
    #[tokio::test(crate = "cluster_sdk::tokio")]
    async fn the_public_url_follows_the_partition_and_the_fips_and_dual_stack_settings() {
        let cases = [
            ("ec2", "eu-west-1", "", "ec2.eu-west-1.amazonaws.com"),
            ("ecs", "us-east-1", "", "ecs.us-east-1.amazonaws.com"),
            ("ec2", "cn-north-1", "", "ec2.cn-north-1.amazonaws.com.cn"),
            ("ecs", "eusc-de-east-1", "", "ecs.eusc-de-east-1.amazonaws.eu"),
            ("ec2", "us-iso-east-1", "", "ec2.us-iso-east-1.c2s.ic.gov"),
            ("ec2", "us-east-1", "fips", "ec2-fips.us-east-1.amazonaws.com"),
            ("ec2", "us-gov-west-1", "fips", "ec2.us-gov-west-1.amazonaws.com"),
            ("ecs", "us-gov-west-1", "fips", "ecs-fips.us-gov-west-1.amazonaws.com"),
            ("ecs", "eu-west-1", "dual", "ecs.eu-west-1.api.aws"),
            ("ec2", "cn-north-1", "dual", "ec2.cn-north-1.api.amazonwebservices.com.cn"),
            ("ec2", "us-gov-west-1", "fips dual", "ec2-fips.us-gov-west-1.api.aws"),
        ];
        for (service, region, flags, host) in cases {
            let settings =
                SdkConfig::builder().use_fips(flags.contains("fips")).use_dual_stack(flags.contains("dual"));
            let endpoints = Endpoints { settings: settings.build(), ignores_configured: false };
            assert_eq!(endpoints.url(service, region, None).await.unwrap(), format!("https://{host}"));
        }
    }

    #[tokio::test(crate = "cluster_sdk::tokio")]
    async fn ignoring_configured_urls_leaves_the_strategys_option_in_effect() {
        #[derive(Debug)]
        struct Configured;

        impl aws_types::service_config::LoadServiceConfig for Configured {
            fn load_config(&self, _: ServiceConfigKey<'_>) -> Option<String> {
                Some("http://localhost:4566".to_owned())
            }
        }

        let settings = SdkConfig::builder().service_config(Configured).build();
        let endpoints = Endpoints { settings, ignores_configured: true };
        let public = endpoints.url("ec2", "eu-west-1", None).await.unwrap();
        assert_eq!(public, "https://ec2.eu-west-1.amazonaws.com");
        let own = endpoints.url("ec2", "eu-west-1", Some("https://{region}.example.com")).await.unwrap();
        assert_eq!(own, "https://eu-west-1.example.com");
    }
}
