//! The address, credentials and client configuration of an S3 store.

use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::config::retry::RetryConfig;
use aws_sdk_s3::config::timeout::TimeoutConfig;
use aws_sdk_s3::config::{
    BehaviorVersion, Credentials, Region, RequestChecksumCalculation, ResponseChecksumValidation,
};
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use aws_smithy_http_client::{Builder, Connector, ConnectorBuilder};
use holdfast_gateway_store::outbound::proxy::ProxySettings;
use holdfast_gateway_store::remote::endpoint::regional_host;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of one attempt at a request without a body, until the head of its response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// The slowest upload that does not time out, in bytes per second.
const SLOWEST_UPLOAD: u64 = 64 << 10;

const ATTEMPTS: u32 = 8;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("S3 needs {0} in the environment")]
pub struct MissingCredentials(&'static str);

/// The timeouts of a request whose body has this many bytes.
pub(super) fn timeouts(bytes: u64) -> TimeoutConfig {
    let limit = RESPONSE_TIMEOUT + Duration::from_secs(bytes / SLOWEST_UPLOAD);
    TimeoutConfig::builder().connect_timeout(CONNECT_TIMEOUT).operation_attempt_timeout(limit).build()
}

#[derive(Clone)]
pub struct S3Endpoint {
    /// The URL; `None` means AWS.
    pub endpoint: Option<String>,
    /// `None` means `us-east-1`.
    pub region: Option<String>,
    pub keys: Credentials,
    /// A CA bundle (PEM) that is trusted in addition to the system's.
    pub ca: Option<Vec<u8>>,
    pub proxy: ProxySettings,
    /// Whether uploads carry `x-amz-checksum-*`, which Google Cloud Storage and others reject.
    pub sends_checksums: bool,
    /// Whether reads request the stored checksum and verify it.
    pub reads_checksums: bool,
}

impl S3Endpoint {
    /// Reads the standard variables of AWS tools: credentials, region, checksum settings and proxy. `endpoint` takes
    /// precedence over `AWS_ENDPOINT_URL`.
    pub fn of(endpoint: Option<String>, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, MissingCredentials> {
        let needed = |name: &'static str| variable(name).ok_or(MissingCredentials(name));
        let keys = Credentials::new(
            needed("AWS_ACCESS_KEY_ID")?,
            needed("AWS_SECRET_ACCESS_KEY")?,
            variable("AWS_SESSION_TOKEN"),
            None,
            "environment",
        );
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let endpoint = endpoint.or_else(|| variable("AWS_ENDPOINT_URL_S3")).or_else(|| variable("AWS_ENDPOINT_URL"));
        let enabled = |name| !variable(name).is_some_and(|value| value.eq_ignore_ascii_case("when_required"));
        Ok(Self {
            endpoint,
            region,
            keys,
            ca: None,
            proxy: ProxySettings::of(variable),
            sends_checksums: enabled("AWS_REQUEST_CHECKSUM_CALCULATION"),
            reads_checksums: enabled("AWS_RESPONSE_CHECKSUM_VALIDATION"),
        })
    }

    /// The same store in another region.
    pub(super) fn in_region(&self, region: &str) -> Self {
        let regional = |url: &String| {
            let (scheme, host) = url.trim_end_matches('/').split_once("://")?;
            Some(format!("{scheme}://{}", regional_host(host, region)?))
        };
        let endpoint = self.endpoint.as_ref().and_then(regional).or_else(|| self.endpoint.clone());
        Self { endpoint, region: Some(region.to_owned()), ..self.clone() }
    }

    fn connector(&self, builder: ConnectorBuilder) -> Connector {
        if self.endpoint.as_deref().is_some_and(|endpoint| endpoint.starts_with("http://")) {
            return builder.build_http();
        }
        let proxy = self.proxy.url.as_deref().and_then(|url| ProxyConfig::https(url).ok());
        let proxy = proxy.map_or_else(ProxyConfig::disabled, |proxy| proxy.no_proxy(&self.proxy.bypass));
        let trusted = self.ca.clone().into_iter().fold(TrustStore::default(), TrustStore::with_pem_certificate);
        let tls = TlsContext::builder().with_trust_store(trusted).build().expect("it is validated on first use");
        builder.proxy_config(proxy).tls_provider(Provider::Rustls(CryptoMode::Ring)).tls_context(tls).build()
    }

    /// Builds a client, which connects on first use.
    pub(super) fn client(&self) -> Client {
        let endpoint = self.clone();
        let mut config = aws_sdk_s3::Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::new(self.region.clone().unwrap_or_else(|| "us-east-1".to_owned())))
            .credentials_provider(self.keys.clone())
            .http_client(Builder::new().build_with_connector_fn(move |settings, components| {
                let mut builder = Connector::builder();
                builder.set_connector_settings(settings.cloned());
                builder.set_sleep_impl(components.and_then(|components| components.sleep_impl()));
                endpoint.connector(builder)
            }))
            .retry_config(RetryConfig::standard().with_max_attempts(ATTEMPTS))
            .timeout_config(timeouts(0));
        if !self.sends_checksums {
            config = config.request_checksum_calculation(RequestChecksumCalculation::WhenRequired);
        }
        if !self.reads_checksums {
            config = config.response_checksum_validation(ResponseChecksumValidation::WhenRequired);
        }
        if let Some(endpoint) = &self.endpoint {
            config = config.endpoint_url(endpoint).force_path_style(true);
        }
        Client::from_conf(config.build())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_needed_and_an_endpoint_may_be_given_in_two_ways() {
        let variables = |all: &'static [(&'static str, &'static str)]| {
            move |name: &str| all.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        let none = S3Endpoint::of(None, &variables(&[("AWS_ACCESS_KEY_ID", "a")])).err();
        assert_eq!(none, Some(MissingCredentials("AWS_SECRET_ACCESS_KEY")));
        let all = variables(&[
            ("AWS_ACCESS_KEY_ID", "a"),
            ("AWS_SECRET_ACCESS_KEY", "s"),
            ("AWS_DEFAULT_REGION", "eu-1"),
            ("AWS_ENDPOINT_URL", "http://there"),
        ]);
        let place = S3Endpoint::of(None, &all).unwrap();
        assert_eq!((place.endpoint.as_deref(), place.region.as_deref()), (Some("http://there"), Some("eu-1")));
        assert_eq!(
            S3Endpoint::of(Some("http://here".to_owned()), &all).unwrap().endpoint.as_deref(),
            Some("http://here")
        );
    }
}
