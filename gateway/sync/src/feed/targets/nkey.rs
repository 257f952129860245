//! NATS credentials: a user's NKey seed, alone or with the JWT of a `.creds` file.
//!
//! ```text
//! seed        base32( two bytes that read "SU" | Ed25519 seed, 32 bytes | CRC-16/XMODEM, little-endian )
//! public key  base32( one byte that reads "U"  | Ed25519 key, 32 bytes  | CRC-16/XMODEM, little-endian )
//! ```

use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use crc_fast::{CrcAlgorithm, checksum};
use data_encoding::BASE32_NOPAD;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde::{Deserialize, Serialize};

use super::TargetConfigError;

const USER_SEED: [u8; 2] = [0x95, 0x00];
const USER_KEY: u8 = 0xA0;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NatsCredentials {
    jwt: Option<String>,
    seed: [u8; 32],
}

impl NatsCredentials {
    /// The fields of `CONNECT` that answer the server's `nonce`.
    pub fn answer(&self, nonce: &str) -> [(&'static str, String); 2] {
        let pair = Ed25519KeyPair::from_seed_unchecked(&self.seed).expect("any 32 bytes are a seed");
        let identity = match &self.jwt {
            Some(jwt) => ("jwt", jwt.clone()),
            None => ("nkey", encode([&[USER_KEY][..], pair.public_key().as_ref()].concat())),
        };
        [identity, ("sig", URL_SAFE_NO_PAD.encode(pair.sign(nonce.as_bytes())))]
    }
}

/// The lines around the JWT and the seed are only decoration.
impl FromStr for NatsCredentials {
    type Err = TargetConfigError;

    fn from_str(text: &str) -> Result<Self, TargetConfigError> {
        let seeds: Vec<_> = text.split_whitespace().filter_map(user_seed).collect();
        let is_jwt = |word: &&str| word.starts_with("eyJ") && word.matches('.').count() == 2;
        let jwt = text.split_whitespace().find(is_jwt).map(str::to_owned);
        match seeds[..] {
            [seed] if jwt.is_some() || !text.contains("USER JWT") => Ok(Self { jwt, seed }),
            _ => Err(TargetConfigError::NatsCredentials),
        }
    }
}

fn user_seed(word: &str) -> Option<[u8; 32]> {
    let bytes = BASE32_NOPAD.decode(word.as_bytes()).ok()?;
    let (content, crc) = bytes.split_last_chunk::<2>()?;
    content.strip_prefix(&USER_SEED[..]).filter(|_| crc16(content) == *crc)?.try_into().ok()
}

fn encode(mut content: Vec<u8>) -> String {
    content.extend(crc16(&content));
    BASE32_NOPAD.encode(&content)
}

fn crc16(bytes: &[u8]) -> [u8; 2] {
    (checksum(CrcAlgorithm::Crc16Xmodem, bytes) as u16).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pair that the NATS documentation shows for `nk -gen user -pubout`.
    const SEED: &str = "SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY";
    const PUBLIC: &str = "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4";

    #[test]
    fn a_seed_identifies_its_user_by_the_public_key_or_the_jwt() {
        let identity = |text: &str| text.parse::<NatsCredentials>().map(|it| it.answer("nonce")[0].clone());
        assert_eq!(identity(&format!("{SEED}\n{PUBLIC}\n")), Ok(("nkey", PUBLIC.to_owned())));
        let file =
            format!("-----BEGIN NATS USER JWT-----\r\neyJ0.eyJ1.c2ln\r\n------END NATS USER JWT------\r\n{SEED}\r\n");
        assert_eq!(identity(&file), Ok(("jwt", "eyJ0.eyJ1.c2ln".to_owned())));
        let (typo, two) = (SEED.replace("SSL3", "SSL4"), format!("{SEED} {SEED}"));
        for bad in ["", PUBLIC, "eyJ0.eyJ1.c2ln", &typo, &two, &file.replace(".c2ln", "")] {
            assert_eq!(identity(bad), Err(TargetConfigError::NatsCredentials), "{bad}");
        }
    }
}
