//! The one key provider of a process, built from its key ring and its KMS.

use std::sync::Arc;

use holdfast_gateway_store::encryption::kms::{KmsAuth, KmsFiles, KmsKeys};
use holdfast_gateway_store::encryption::{KeyProvider, KeyRing};
use holdfast_gateway_store::outbound::proxy::ProxySettings;
use holdfast_replica::file;
use holdfast_wire::encryption::key_report::{KeyReport, KeySetup};
use holdfast_wire::seam::{Net, Seams};
use holdfast_wire::transport::encode;
use xxhash_rust::xxh3::xxh3_64;

use crate::config::Config;
use crate::config::key::ConfigKey;
use crate::text::{self, secret};
use crate::tls::{self, Sources, TlsError};

/// The reason why the certificate of the KMS cannot be verified.
#[derive(Debug, thiserror::Error)]
pub enum KmsTrustError {
    #[error("kms-ca: {0}")]
    Bundle(#[from] TlsError),
    #[error("kms-ca is required: this machine has no system CA bundle for verifying the KMS")]
    NoSystemBundle,
}

/// The master keys of a process. Cheap to clone.
#[derive(Clone)]
pub struct MasterKeys {
    ring: Option<Arc<KeyRing>>,
    kms: Option<Arc<KmsKeys>>,
}

impl MasterKeys {
    /// Does not contact the KMS, so a process starts while the KMS is down. `seams.net` must not use peer TLS.
    pub fn new(config: &Config, seams: &Seams, proxy: &ProxySettings, sources: Sources) -> Result<Self, KmsTrustError> {
        let ring = config.encryption_keys.clone();
        let Some(kms) = config.kms.clone() else { return Ok(Self { ring, kms: None }) };
        let net: Arc<dyn Net> = if kms.url.starts_with("https:") {
            let dialer = tls::Dialer::from_bundles_or_system(&sources, config.kms_ca.as_slice())?;
            let dialer = Arc::new(dialer.ok_or(KmsTrustError::NoSystemBundle)?);
            Arc::new(tls::TlsNet { inner: proxy.tunnel(seams.net.clone()), dialer })
        } else {
            seams.net.clone()
        };
        let names = match (&kms.auth, ConfigKey::of("kms-secret-id")) {
            (KmsAuth::AppRole { .. }, Some(key)) => key.names_in_file().to_vec(),
            _ => vec!["VAULT_TOKEN".to_owned()],
        };
        let files: KmsFiles = Arc::new(move |path| {
            let text = text::read(path, &|path| file::read(&*sources.files, path));
            text.map(|text| secret::meant(&text, &names).to_owned()).map_err(|error| error.to_string())
        });
        let kms = KmsKeys::new(kms, ring.clone(), net, seams.turns.clone(), files);
        Ok(Self { ring, kms: Some(Arc::new(kms)) })
    }

    /// The provider; `None` if the process has neither a key ring nor a KMS.
    pub fn provider(&self) -> Option<Arc<dyn KeyProvider>> {
        match &self.kms {
            Some(kms) => Some(kms.clone()),
            None => self.ring.clone().map(|ring| ring as _),
        }
    }

    pub fn kms(&self) -> Option<&Arc<KmsKeys>> {
        self.kms.as_ref()
    }

    /// What the gateway with this name and S3 listen address reports for the cluster status.
    pub fn report(&self, gateway: &str, listen: &str, serves_websites: bool) -> KeyReport {
        let kms = self.kms.as_ref().map(|kms| kms.config());
        let setup = KeySetup {
            newest_ring_key: self.ring.as_ref().map(|ring| ring.newest().to_owned()),
            has_kms: kms.is_some(),
            default_key: kms.and_then(|kms| kms.default_key.clone()),
            sse_s3_key: kms.and_then(|kms| kms.sse_s3_key.clone()),
        };
        let kms_error = self.kms.as_ref().and_then(|kms| kms.status().error);
        let (gateway, listen) = (gateway.to_owned(), listen.to_owned());
        let cache_ttl = Some(kms.map(|kms| kms.cache_ttl).unwrap_or_default());
        KeyReport { gateway, listen, setup, kms_error, serves_websites, cache_ttl, ..KeyReport::default() }
    }
}

/// Keeps a report from replacing that of a gateway with other settings. A gateway that is not a node needs this,
/// because several machines may have the same host name, or none, and the same listen address.
pub fn distinguished(report: KeyReport) -> KeyReport {
    let settings = xxh3_64(&encode(&(&report.setup, report.cache_ttl, &report.profile))) >> u32::BITS;
    KeyReport { listen: format!("{}, settings {settings:08x}", report.listen), ..report }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_wire::encryption::key_report::KeyReports;
    use tokio::time::Instant;

    use super::*;

    #[test]
    fn gateways_of_one_name_and_address_do_not_hide_each_others_settings() {
        let now = Instant::now();
        let mut reports = KeyReports::new(now);
        for seconds in [100, 2, 2] {
            let report = KeyReport { cache_ttl: Some(Duration::from_secs(seconds)), ..KeyReport::default() };
            reports.add(distinguished(report), now);
        }
        assert_eq!(reports.current(now).reports.len(), 2);
    }
}
