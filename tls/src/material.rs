//! Loads certificates and keys from files, and validates them before use.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_replica::file;
use holdfast_text::{TextFileError, pem};
use rustls::pki_types::pem::{Error as PemError, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};

use super::{CertKeyPair, Sources, der, provider};

/// A certificate or key cannot be used. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    File(TextFileError),
    #[error("{}: no certificate in PEM format (-----BEGIN CERTIFICATE-----)", .0.display())]
    NoCertificate(PathBuf),
    #[error("{}: no private key in PEM format (unencrypted PKCS #8, PKCS #1 or SEC 1)", .0.display())]
    NoKey(PathBuf),
    #[error("{}: this kind of private key is not supported (use ECDSA P-256 or P-384, Ed25519, or RSA)", .0.display())]
    BadKey(PathBuf),
    #[error("{}: the file contains a malformed certificate", .0.display())]
    BadCertificate(PathBuf),
    #[error("{} is not the key of the certificate in {}", pair.key.display(), pair.cert.display())]
    Mismatch { pair: CertKeyPair },
    #[error("{}: the certificate expired on {}; renew it", path.display(), der::date(*.on))]
    Expired {
        path: PathBuf,
        /// Unix time, in seconds.
        on: i64,
    },
    #[error("{}: the certificate is not valid until {}; check the system clock", path.display(), der::date(*.from))]
    NotYet {
        path: PathBuf,
        /// Unix time, in seconds.
        from: i64,
    },
    #[error("failed to derive a peer certificate from the cluster secret: {0}")]
    Issue(#[from] rcgen::Error),
    #[error("the peer certificate that was derived from the cluster secret is unusable: {0}")]
    Derived(#[from] rustls::Error),
}

/// A chain with its key.
#[derive(Clone, Debug)]
pub struct CertificateMaterial {
    pub key: Arc<CertifiedKey>,
    /// Last second of the chain's validity, Unix time.
    pub not_after: i64,
}

/// The certificates of a PEM file, at least one.
pub fn certificates(sources: &Sources, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let text = pem::certificates(path, &|path| file::read(&*sources.files, path)).map_err(TlsError::File)?;
    let certificates: Result<Vec<_>, PemError> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match certificates {
        Ok(certificates) if certificates.is_empty() => Err(TlsError::NoCertificate(path.to_owned())),
        Ok(certificates) => Ok(certificates),
        Err(_) => Err(TlsError::BadCertificate(path.to_owned())),
    }
}

/// The validity period of the first certificate in a file.
pub fn facts(sources: &Sources, path: &Path) -> Result<der::Validity, TlsError> {
    let first = certificates(sources, path)?.into_iter().next();
    first.and_then(|first| der::validity(&first)).ok_or_else(|| TlsError::BadCertificate(path.to_owned()))
}

/// Sorts a chain as clients expect it: the key's own certificate first, then each issuer in turn.
fn in_order(mut chain: Vec<CertificateDer<'static>>, key: &Arc<dyn SigningKey>) -> Vec<CertificateDer<'static>> {
    let is_own = |certificate: &CertificateDer<'static>| {
        CertifiedKey::new(vec![certificate.clone()], key.clone()).keys_match().is_ok()
    };
    let mut ordered: Vec<CertificateDer<'static>> = Vec::with_capacity(chain.len());
    let mut next = chain.iter().position(is_own);
    while let Some(at) = next {
        let certificate = chain.remove(at);
        let issuer = der::names(&certificate).map(|names| names.issuer);
        next =
            chain.iter().position(|other| issuer.is_some() && der::names(other).map(|names| names.subject) == issuer);
        ordered.push(certificate);
    }
    ordered.extend(chain);
    ordered
}

impl CertificateMaterial {
    /// Reads and validates a certificate chain and its key.
    pub fn load(sources: &Sources, pair: &CertKeyPair) -> Result<CertificateMaterial, TlsError> {
        let chain = certificates(sources, &pair.cert)?;
        let text = pem::read(&pair.key, &|path| file::read(&*sources.files, path)).map_err(TlsError::File)?;
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| TlsError::NoKey(pair.key.clone()))?;
        let key = provider().key_provider.load_private_key(key).map_err(|_| TlsError::BadKey(pair.key.clone()))?;
        let mut not_after = i64::MAX;
        let now = (sources.clock.unix_millis() / 1000) as i64;
        for certificate in &chain {
            let bad = || TlsError::BadCertificate(pair.cert.clone());
            let validity = der::validity(certificate).ok_or_else(bad)?;
            if now > validity.not_after {
                return Err(TlsError::Expired { path: pair.cert.clone(), on: validity.not_after });
            }
            if now < validity.not_before {
                return Err(TlsError::NotYet { path: pair.cert.clone(), from: validity.not_before });
            }
            not_after = not_after.min(validity.not_after);
        }
        let key = CertifiedKey::new(in_order(chain, &key), key);
        match key.keys_match() {
            Ok(()) => Ok(CertificateMaterial { key: Arc::new(key), not_after }),
            Err(rustls::Error::InconsistentKeys(_)) => Err(TlsError::Mismatch { pair: pair.clone() }),
            Err(_) => Err(TlsError::BadCertificate(pair.cert.clone())),
        }
    }
}
