//! Customer-provided keys (SSE-C), which are used for one request and never stored.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_gateway_protocol::error::custom;
use holdfast_wire::encryption::{Encryption, Salt, SealedBy};
use holdfast_wire::object::ChecksumAlgorithm;
use holdfast_wire::seam::Random;
use http::StatusCode;
use s3s::{S3Error, s3_error};
use zeroize::Zeroizing;

use super::key::{DataKey, DecryptError, KEY_LEN, WrappingKey};

/// The reason why a customer-provided key is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CustomerKeyError {
    /// The algorithm is not AES256.
    #[error("The encryption request you specified is not valid. Supported value: AES256.")]
    Algorithm,
    /// A key without an algorithm, or the other way round.
    #[error(
        "Requests specifying Server Side Encryption with Customer provided keys must provide an \
         appropriate secret key and a valid encryption algorithm."
    )]
    Incomplete,
    /// Not 32 bytes in base64.
    #[error("The secret key was invalid for the specified algorithm.")]
    Key,
    /// The key's MD5 is missing.
    #[error(
        "Requests specifying Server Side Encryption with Customer provided keys must provide the \
         client calculated MD5 of the secret key."
    )]
    NoMd5,
    /// The MD5 does not match the key.
    #[error("The calculated MD5 hash of the key did not match the hash that was provided.")]
    Md5,
}

impl From<CustomerKeyError> for S3Error {
    fn from(error: CustomerKeyError) -> Self {
        let message = error.to_string();
        match error {
            CustomerKeyError::Algorithm => custom("InvalidEncryptionAlgorithmError", StatusCode::BAD_REQUEST, message),
            CustomerKeyError::Incomplete | CustomerKeyError::Key | CustomerKeyError::NoMd5 | CustomerKeyError::Md5 => {
                s3_error!(InvalidArgument, "{message}")
            }
        }
    }
}

/// A customer-provided key.
pub struct CustomerKey {
    key: WrappingKey,
    /// The key's MD5 in base64, which the client sent and the response repeats.
    pub md5: String,
}

impl CustomerKey {
    /// Parses the three SSE-C headers; `None` if none is present.
    pub fn of_headers(
        algorithm: Option<&str>,
        key: Option<&str>,
        md5: Option<&str>,
    ) -> Result<Option<Self>, CustomerKeyError> {
        let (algorithm, key) = match (algorithm, key) {
            (None, None) if md5.is_none() => return Ok(None),
            (Some(algorithm), _) if algorithm != "AES256" => return Err(CustomerKeyError::Algorithm),
            (Some(algorithm), Some(key)) => (algorithm, key),
            _ => return Err(CustomerKeyError::Incomplete),
        };
        debug_assert_eq!(algorithm, "AES256");
        let bytes = Zeroizing::new(STANDARD.decode(key).map_err(|_| CustomerKeyError::Key)?);
        let bytes = Zeroizing::new(<[u8; KEY_LEN]>::try_from(&bytes[..]).map_err(|_| CustomerKeyError::Key)?);
        let md5 = md5.ok_or(CustomerKeyError::NoMd5)?;
        let computed = STANDARD.encode(holdfast_gateway_protocol::checksum::of(ChecksumAlgorithm::Md5, &bytes[..]));
        if computed != md5 {
            return Err(CustomerKeyError::Md5);
        }
        Ok(Some(Self { key: WrappingKey::new(&bytes), md5: computed }))
    }

    /// Wraps an object's data key with this key.
    pub fn seal(&self, key: &DataKey, salt: Salt, random: &dyn Random) -> Encryption {
        Encryption { by: SealedBy::Customer, wrapped: key.wrap(&self.key, random), salt }
    }

    /// Unwraps an object's data key. Fails if it was wrapped with a different key.
    pub fn open(&self, seal: &Encryption) -> Result<DataKey, DecryptError> {
        DataKey::unwrap(&seal.wrapped, &self.key)
    }
}
