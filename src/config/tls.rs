//! Validates the combination of TLS settings. The files themselves are read at startup (`crate::tls`).

use std::path::PathBuf;

use holdfast_wire::handshake::ClusterSecret;

use super::key::CommandRole;
use super::{ConfigError, ConfigReader, Secret, required};
use crate::tls::{CertKeyPair, DerivedAuthorities, PeerCertificates, PeerFiles, PeerTls, Port, TlsConfig};

pub fn config(from: &ConfigReader<'_>, role: CommandRole) -> Result<TlsConfig, ConfigError> {
    let all = |keys: &[&'static str], why| -> Result<Option<Vec<PathBuf>>, ConfigError> {
        let found: Vec<_> = keys.iter().filter_map(|key| from.path(key)).collect();
        match keys.iter().find(|key| from.path(key).is_none()) {
            None => Ok(Some(found)),
            Some(_) if found.is_empty() => Ok(None),
            Some(missing) => Err(required(missing, why)),
        }
    };
    let server = all(&["tls-cert", "tls-key"], "tls-cert and tls-key must be set together")?;
    let files = match role {
        CommandRole::Dev | CommandRole::Client => None,
        _ => all(&["peer-cert", "peer-key", "peer-ca"], "peer-cert, peer-key and peer-ca must be set together")?,
    };
    let mut plain = Vec::new();
    for word in from.list("tls-plain") {
        let name = from.set("tls-plain").map_or(String::new(), |(name, _)| name);
        let port = Port::ALL.into_iter().find(|(known, _)| *known == word);
        let expected = "s3, admin, ops, console or website";
        let (_, port) = port.ok_or(ConfigError::Choice { name, expected, found: word })?;
        plain.push(port);
    }
    let pair = |cert: &PathBuf, key: &PathBuf| CertKeyPair { cert: cert.clone(), key: key.clone() };
    let files = files
        .and_then(|files| Some(PeerFiles { pair: pair(files.first()?, files.get(1)?), ca: files.get(2)?.clone() }));
    Ok(TlsConfig {
        server: server.and_then(|files| Some(pair(files.first()?, files.get(1)?))),
        plain,
        peers: peers(from, role, files)?,
    })
}

/// Mutual TLS between nodes; `None` if it is off.
fn peers(from: &ConfigReader<'_>, role: CommandRole, files: Option<PeerFiles>) -> Result<Option<PeerTls>, ConfigError> {
    if matches!(role, CommandRole::Dev | CommandRole::Client) {
        return Ok(None);
    }
    let allows_plaintext = match (from.set("peer-tls"), &files) {
        (None | Some((_, "off")), None) => return Ok(None),
        (None | Some((_, "require")), _) => false,
        (Some((_, "prefer")), _) => true,
        (Some((name, found)), _) => {
            // Neither ignoring the files nor ignoring `off` would be what the operator asked for.
            let expected =
                if files.is_some() { "prefer or require, because peer-cert is set" } else { "off, prefer or require" };
            return Err(ConfigError::Choice { name, expected, found: found.to_owned() });
        }
    };
    let certificates = match files {
        Some(files) => PeerCertificates::Files(files),
        None => {
            let missing = || required("cluster-secret", "peer-tls derives the certificates from it");
            let secret = from.shared_secret("cluster-secret", role)?.ok_or_else(missing)?;
            let other = from.shared_secret("other-cluster-secret", role)?;
            let secret = ClusterSecret::new(secret.reveal()).or(other.as_ref().map(Secret::reveal));
            PeerCertificates::Derived(DerivedAuthorities::new(&secret))
        }
    };
    Ok(Some(PeerTls { certificates, allows_plaintext }))
}
