//! Authenticates a connection with PLAIN (RFC 4616) or SCRAM (RFC 5802 and 7677).

use std::num::NonZeroU32;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};

use super::codec::{Reader, put_bytes, put_string};
use super::connection::BrokerConnection;
use super::error_code::ErrorCode;
use super::messages::{Api, Versions};
use crate::feed::targets::TargetError;

/// What Kafka allows. Fewer would weaken the proof, and more would block a thread.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4096..=16384;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SaslMechanism {
    #[default]
    Plain,
    ScramSha256,
    ScramSha512,
}

impl SaslMechanism {
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Plain, Self::ScramSha256, Self::ScramSha512].into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

pub struct Login {
    pub mechanism: SaslMechanism,
    pub user: String,
    pub password: String,
}

impl Login {
    /// Returns how long the session lasts, if the broker limits that. `nonce` must be random.
    pub async fn authenticate(
        &self,
        connection: &mut BrokerConnection,
        versions: &Versions,
        nonce: u128,
    ) -> Result<Option<Duration>, TargetError> {
        let version = versions.choose(Api::SaslAuthenticate, (0, 1));
        let version = version.ok_or_else(|| failed("the broker does not have the SASL requests of Kafka 1.0"))?;
        let mut request = Vec::new();
        put_string(&mut request, self.mechanism.name());
        let response = connection.call(Api::SaslHandshake, 1, &request).await?;
        check(&mut Reader(&response))?;
        let scram = match self.mechanism {
            SaslMechanism::Plain => {
                return Ok(step(connection, version, &format!("\0{}\0{}", self.user, self.password)).await?.1);
            }
            SaslMechanism::ScramSha256 => Scram::new(false, &self.user, format!("{nonce:032x}")),
            SaslMechanism::ScramSha512 => Scram::new(true, &self.user, format!("{nonce:032x}")),
        };
        let (challenge, _) = step(connection, version, &format!("n,,{}", scram.first)).await?;
        let answered = scram.answer(&self.password, &challenge);
        let (answer, expected) = answered.ok_or_else(|| failed("the broker's SCRAM challenge is not valid"))?;
        let (verdict, lifetime) = step(connection, version, &answer).await?;
        match verdict.split(',').next() == Some(expected.as_str()) {
            true => Ok(lifetime),
            false => Err(failed("the broker did not prove that it knows the password")),
        }
    }
}

/// Sends one message of the exchange. Returns the broker's, and the lifetime of the session.
async fn step(
    connection: &mut BrokerConnection,
    version: i16,
    message: &str,
) -> Result<(String, Option<Duration>), TargetError> {
    let mut request = Vec::new();
    put_bytes(&mut request, message.as_bytes());
    let response = connection.call(Api::SaslAuthenticate, version, &request).await?;
    let mut reader = Reader(&response);
    // The broker's explanation is left out, because it may quote the message.
    check(&mut reader)?;
    let (_explanation, message) = (reader.string()?, String::from_utf8_lossy(reader.bytes()?).into_owned());
    let lifetime_ms = if version >= 1 { reader.int64()? } else { 0 };
    Ok((message, (lifetime_ms > 0).then(|| Duration::from_millis(lifetime_ms as u64))))
}

fn check(response: &mut Reader<'_>) -> Result<(), TargetError> {
    match ErrorCode(response.int16()?) {
        ErrorCode::NONE => Ok(()),
        error => Err(failed(error)),
    }
}

fn failed(reason: impl std::fmt::Display) -> TargetError {
    TargetError::Unreachable(format!("Kafka authentication failed ({reason})"))
}

/// The client's side of SCRAM. Like Kafka, it does not normalize names and passwords.
struct Scram {
    sha512: bool,
    nonce: String,
    /// `client-first-message-bare`.
    first: String,
}

impl Scram {
    fn new(sha512: bool, user: &str, nonce: String) -> Self {
        Self { sha512, first: format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C")), nonce }
    }

    /// Returns the final message, and the verdict that only a broker which knows the password can send.
    fn answer(&self, password: &str, challenge: &str) -> Option<(String, String)> {
        let (derivation, mac) = match self.sha512 {
            false => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
            true => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
        };
        let mut attributes = challenge.split(',');
        let nonce = attributes.next()?.strip_prefix("r=").filter(|nonce| nonce.starts_with(&self.nonce))?;
        let salt = STANDARD.decode(attributes.next()?.strip_prefix("s=")?).ok()?;
        let iterations: u32 = attributes.next()?.strip_prefix("i=")?.parse().ok()?;
        let iterations = NonZeroU32::new(iterations).filter(|_| ITERATIONS.contains(&iterations))?;
        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        pbkdf2::derive(derivation, iterations, &salt, password.as_bytes(), &mut salted);

        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes()).as_ref().to_vec();
        let unproven = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{unproven}", self.first);
        let client_key = sign(&salted, "Client Key");
        let signature = sign(digest::digest(mac.digest_algorithm(), &client_key).as_ref(), &transcript);
        let proof: Vec<u8> = client_key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
        let verdict = sign(&sign(&salted, "Server Key"), &transcript);
        Some((format!("{unproven},p={}", STANDARD.encode(proof)), format!("v={}", STANDARD.encode(verdict))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677, section 3.
    #[test]
    fn scram_answers_as_the_rfc_does_and_only_to_its_own_nonce() {
        let scram = Scram::new(false, "user", "rOprNGfwEbeRWgbNEkqO".to_owned());
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let challenge = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let (answer, verdict) = scram.answer("pencil", &challenge).unwrap();
        assert_eq!(answer, format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(verdict, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        for (from, to) in [("rOpr", "other"), ("i=4096", "i=1"), ("i=4096", "i=999999999"), ("s=", "x=")] {
            assert_eq!(scram.answer("pencil", &challenge.replace(from, to)), None, "{to}");
        }
        assert_eq!(Scram::new(true, "a=b,c", "1".to_owned()).first, "n=a=3Db=2Cc,r=1");
    }
}
