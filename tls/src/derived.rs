//! Peer certificates that nobody has to issue or renew. Every process derives the same CA from the cluster secret and
//! signs a certificate for a random key of its own, in memory.
//!
//! A certificate proves only that its holder knows the secret. All have the same name and never expire; the handshake
//! inside TLS checks the identity of the cluster and node.
//!
//! Anyone who connects sees a certificate, and can test guesses of the secret against its signature. The plaintext
//! handshake allows the same at a lower cost. The CA's public key is never sent, so guesses cannot be computed in
//! advance.

use std::fmt;
use std::sync::Arc;

use holdfast_wire::handshake::ClusterSecret;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PKCS_ED25519, date_time_ymd};
use rustls::RootCertStore;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;

use super::{CertificateMaterial, TlsError, provider};

/// The name in every derived certificate, which no real host can have (RFC 6761).
pub const PEER_NAME: &str = "peer.holdfast.invalid";

// All releases must agree on these two, or a rolling upgrade would partition the cluster.
const KEY_PURPOSE: &str = "peer certificate authority";
const CA_NAME: &str = "Holdfast cluster CA";

/// The PKCS #8 encoding of an Ed25519 private key, up to its 32 bytes (RFC 8410, section 7).
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// The CA of the cluster secret and, during a rotation, that of the other secret.
#[derive(Clone, PartialEq, Eq)]
pub struct DerivedAuthorities {
    /// Private keys; the first one signs.
    seeds: Vec<[u8; 32]>,
}

impl DerivedAuthorities {
    pub fn new(secret: &ClusterSecret) -> Self {
        Self { seeds: secret.derive(KEY_PURPOSE).collect() }
    }

    /// Issues a certificate for this process, and returns it with the CAs that verify its peers.
    pub(super) fn issue(&self) -> Result<(CertificateMaterial, Arc<RootCertStore>), TlsError> {
        let mut authority = forever(CA_NAME);
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let (mut roots, mut keys) = (RootCertStore::empty(), Vec::new());
        for seed in &self.seeds {
            let encoded = PrivatePkcs8KeyDer::from([&PKCS8_PREFIX[..], seed].concat());
            let key = KeyPair::from_pkcs8_der_and_sign_algo(&encoded, &PKCS_ED25519)?;
            roots.add(authority.self_signed(&key)?.der().clone())?;
            keys.push(key);
        }
        let mut own = forever(PEER_NAME);
        own.subject_alt_names = vec![rcgen::SanType::DnsName(PEER_NAME.try_into()?)];
        let key = KeyPair::generate_for(&PKCS_ED25519)?;
        let certificate = own.signed_by(&key, &Issuer::new(authority, &keys[0]))?;
        let key = CertifiedKey::from_der(vec![certificate.der().clone()], key.into(), &provider())?;
        Ok((CertificateMaterial { key: Arc::new(key), not_after: own.not_after.unix_timestamp() }, Arc::new(roots)))
    }
}

impl fmt::Debug for DerivedAuthorities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// A certificate that is valid whatever a clock says.
fn forever(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (date_time_ymd(1970, 1, 1), date_time_ymd(9999, 12, 31));
    params
}
