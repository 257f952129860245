//! Checks that the configured certificates and keys are readable, match, are valid now, and will be accepted.

use std::time::Duration;

use rustls::RootCertStore;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;

use super::{Check, CheckStatus, check};
use crate::config::Config;
use crate::tls::{self, CertKeyPair, CertificateMaterial, PeerFiles, Sources};

/// A certificate that expires within this many days should be renewed.
const DAYS_LEFT: i64 = 30;
const DAY: i64 = 86_400;
const WHAT: &str = "certs";

/// Checks the certificates for clients and for peers, and the CA that verifies peers.
pub fn examine(config: &Config, sources: &Sources) -> Vec<Check> {
    let mut found = Vec::new();
    if let Some(pair) = &config.tls.server {
        let (checked, material) = pair_check(pair, "clients", sources);
        found.push(checked);
        if let Some(material) = material {
            found.extend(domains(config, pair, &material));
        }
    }
    let Some(peers) = &config.tls.peers else { return found };
    if peers.allows_plaintext {
        let text = "peer-tls is prefer, which still allows plaintext: set it to require once no process has it off";
        found.push(check(WHAT, CheckStatus::Warn, text));
    }
    if let Some(PeerFiles { pair, ca }) = peers.files() {
        let (checked, material) = pair_check(pair, "peers", sources);
        found.push(checked);
        match (tls::authorities(sources, ca), material) {
            (Err(error), _) => found.push(check(WHAT, CheckStatus::Fail, error.to_string())),
            (Ok(_), None) => {}
            (Ok(roots), Some(material)) => found.push(trusted_by_peers(config, pair, &roots, &material, sources)),
        }
    } else {
        found.push(check(WHAT, CheckStatus::Ok, "for peers: derived from the cluster secret, and never expires"));
    }
    found
}

fn pair_check(pair: &CertKeyPair, whom: &str, sources: &Sources) -> (Check, Option<CertificateMaterial>) {
    match CertificateMaterial::load(sources, pair) {
        Err(error) => (check(WHAT, CheckStatus::Fail, error.to_string()), None),
        Ok(material) => {
            let days = (material.not_after - (sources.clock.unix_millis() / 1000) as i64) / DAY;
            let text = format!("{}: for {whom}, valid for {days} days", pair.cert.display());
            let checked = match days < DAYS_LEFT {
                true => check(WHAT, CheckStatus::Warn, format!("{text}: renew it; it is reloaded without a restart")),
                false => check(WHAT, CheckStatus::Ok, text),
            };
            (checked, Some(material))
        }
    }
}

/// Checks that the certificate is signed by the peer CA and covers the address that peers connect to.
fn trusted_by_peers(
    config: &Config,
    pair: &CertKeyPair,
    roots: &RootCertStore,
    material: &CertificateMaterial,
    sources: &Sources,
) -> Check {
    let shown = pair.cert.display();
    let address = if config.role.has_replica() { config.peer_address.as_str() } else { "" };
    // Peers never connect to a gateway, so only its chain is checked.
    let name = match address {
        "" => None,
        address => match tls::server_name(address) {
            Ok(name) => Some(name),
            Err(_) => return check(WHAT, CheckStatus::Fail, format!("{address} is not a valid TLS server name")),
        },
    };
    let now = UnixTime::since_unix_epoch(Duration::from_millis(sources.clock.unix_millis()));
    match verify(&material.key.cert, roots, name.as_ref(), now) {
        Ok(()) if name.is_none() => check(WHAT, CheckStatus::Ok, format!("{shown}: signed by the peer CA")),
        Ok(()) => check(WHAT, CheckStatus::Ok, format!("{shown}: signed by the peer CA, for {address}")),
        Err(why) => check(WHAT, CheckStatus::Fail, format!("{shown}: peers will reject it: {why}")),
    }
}

fn verify(
    chain: &[CertificateDer<'_>],
    roots: &RootCertStore,
    name: Option<&ServerName<'_>>,
    now: UnixTime,
) -> Result<(), String> {
    let (own, rest) = chain.split_first().ok_or("there is no certificate")?;
    let wrong = |error: rustls::Error| match &error {
        rustls::Error::InvalidCertificate(why) => tls::certificate(why),
        other => other.to_string(),
    };
    let parsed = ParsedCertificate::try_from(own).map_err(wrong)?;
    let algorithms = tls::provider().signature_verification_algorithms.all;
    rustls::client::verify_server_cert_signed_by_trust_anchor(&parsed, roots, rest, now, algorithms).map_err(wrong)?;
    name.map_or(Ok(()), |name| verify_server_name(&parsed, name).map_err(wrong))
}

/// Virtual-hosted-style requests need a wildcard certificate for each S3 domain.
fn domains(config: &Config, pair: &CertKeyPair, material: &CertificateMaterial) -> Vec<Check> {
    let Some(Ok(parsed)) = material.key.cert.first().map(ParsedCertificate::try_from) else { return Vec::new() };
    let missing = config.s3_domains.iter().filter(|domain| {
        let host = format!("a-bucket.{domain}");
        ServerName::try_from(host.as_str()).is_ok_and(|name| verify_server_name(&parsed, &name).is_err())
    });
    missing
        .map(|domain| {
            let text =
                format!("{}: does not cover *.{domain}, which virtual-hosted-style requests use", pair.cert.display());
            check(WHAT, CheckStatus::Warn, text)
        })
        .collect()
}
