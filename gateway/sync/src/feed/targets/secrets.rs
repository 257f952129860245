//! The secrets of a target, which are stored [encrypted](holdfast_wire::encryption::secrets) as JSON.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use holdfast_wire::feed::target::TargetKind;
use holdfast_wire::seam::Random;
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use super::error::TargetConfigError;
use super::nkey::NatsCredentials;

const SIGNING_PREFIX: &str = "whsec_";
/// The sizes in bytes that the Standard Webhooks specification allows.
const SIGNING_BYTES: RangeInclusive<usize> = 24..=64;

/// A target without any secret still stores this record, because an empty one means that the cluster was restored.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TargetSecrets {
    /// The path and query of a webhook, unless they are just `/`.
    pub path: Option<String>,
    pub user: Option<String>,
    pub password: Option<String>,
    pub token: Option<String>,
    pub signing: Vec<SigningSecret>,
    pub credentials: Option<NatsCredentials>,
}

impl TargetSecrets {
    /// Checks that the protocol can use exactly these secrets.
    pub fn check(&self, kind: TargetKind) -> Result<(), TargetConfigError> {
        for (what, text) in [("user", &self.user), ("password", &self.password), ("token", &self.token)] {
            if text.as_ref().is_some_and(|text| text.contains(char::is_control)) {
                return Err(TargetConfigError::Unprintable(what));
            }
        }
        let (user, password, token) = (self.user.is_some(), self.password.is_some(), self.token.is_some());
        if token && matches!(kind, TargetKind::Redis | TargetKind::Kafka) {
            return Err(TargetConfigError::NotApplicable { kind, setting: "a token" });
        }
        if !self.signing.is_empty() && kind != TargetKind::Webhook {
            return Err(TargetConfigError::NotApplicable { kind, setting: "a signing secret" });
        }
        if self.credentials.is_some() && kind != TargetKind::Nats {
            return Err(TargetConfigError::NotApplicable { kind, setting: "NATS credentials" });
        }
        if self.credentials.is_some() && (user || password || token) {
            return Err(TargetConfigError::CredentialsAndLogin);
        }
        if self.signing.len() > 2 {
            return Err(TargetConfigError::TooManySigningSecrets);
        }
        if token && (user || password) {
            return Err(TargetConfigError::TokenAndPassword);
        }
        let complete = match kind {
            // Basic authentication allows either to be empty.
            TargetKind::Webhook => true,
            // Redis has a default user.
            TargetKind::Redis => password || !user,
            TargetKind::Nats | TargetKind::Kafka => user == password,
        };
        complete.then_some(()).ok_or(TargetConfigError::IncompleteLogin)
    }
}

impl fmt::Debug for TargetSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TargetSecrets").finish_non_exhaustive()
    }
}

/// A key for signing webhook requests, written as `whsec_` and base64 (Standard Webhooks 1.0.0, "Signature scheme").
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningSecret(Vec<u8>);

impl SigningSecret {
    pub fn generate(random: &dyn Random) -> Self {
        let mut key = vec![0; 32];
        random.fill(&mut key);
        Self(key)
    }

    /// The text that the receiver needs for verifying signatures.
    pub fn expose(&self) -> String {
        format!("{SIGNING_PREFIX}{}", STANDARD.encode(&self.0))
    }

    /// One entry of the `webhook-signature` header. `timestamp` is in Unix seconds.
    pub(super) fn sign(&self, id: &str, timestamp: u64, body: &[u8]) -> String {
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("HMAC accepts keys of any length");
        mac.update(format!("{id}.{timestamp}.").as_bytes());
        mac.update(body);
        format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
    }
}

impl FromStr for SigningSecret {
    type Err = TargetConfigError;

    fn from_str(text: &str) -> Result<Self, TargetConfigError> {
        let encoded = text.strip_prefix(SIGNING_PREFIX).map(|encoded| encoded.trim_end_matches('='));
        let key = encoded.and_then(|encoded| STANDARD_NO_PAD.decode(encoded).ok());
        key.filter(|key| SIGNING_BYTES.contains(&key.len())).map(Self).ok_or(TargetConfigError::SigningSecret)
    }
}

impl fmt::Debug for SigningSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SigningSecret").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::seam::OsRandom;

    use super::*;

    /// The expected value was computed by the `standardwebhooks` package for Python.
    #[test]
    fn a_signature_equals_that_of_the_reference_library() {
        let secret: SigningSecret = "whsec_MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1u".parse().unwrap();
        assert_eq!(
            secret.sign("id-1", 1_700_000_000, br#"{"a":1}"#),
            "v1,evOqi8Ke4spGXkdXEr0uvTnM0r+iPKJqMEE4jvbNGDc="
        );
    }

    #[test]
    fn a_signing_secret_needs_its_prefix_and_enough_bytes() {
        let secret = SigningSecret::generate(&OsRandom);
        assert_eq!(secret.expose().parse(), Ok(secret.clone()));
        assert_ne!(secret, SigningSecret::generate(&OsRandom));
        let long = format!("whsec_{}", STANDARD.encode([0; 65]));
        for bad in ["", "whsec_", "whsec_c2hvcnQ=", "whsec_!", "MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1u", &long] {
            assert_eq!(bad.parse::<SigningSecret>(), Err(TargetConfigError::SigningSecret), "{bad}");
        }
    }
}
