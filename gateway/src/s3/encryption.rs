//! Server-side encryption: derives an object's keys from the request headers and the bucket's configuration.
//!
//! SSE-S3 wraps an object's data key with the cluster's key ring, and SSE-C with the key in the request. SSE-KMS is
//! rejected, because Holdfast has no client for a key management service.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::object::Object;
use holdfast_wire::sealed::{Encryption, Salt, SealedBy};
use http::{Extensions, StatusCode};
use s3s::dto::{ServerSideEncryption, ServerSideEncryptionConfiguration};
use s3s::{S3Error, S3Result, s3_error};

use super::S3Service;
use super::request::not_implemented;
use crate::call::Call;
use crate::error::custom;
use crate::seal::{CustomerKey, CustomerKeyError, DataKey, DecryptError, SegmentKey};

/// The name of the only algorithm.
const AES256: &str = "AES256";

/// The encryption headers of a request that creates an object.
pub struct EncryptionHeaders<'a> {
    pub method: Option<&'a str>,
    pub kms: bool,
    pub algorithm: Option<&'a str>,
    pub key: Option<&'a str>,
    pub md5: Option<&'a str>,
}

/// Takes [`EncryptionHeaders`] out of an input of PutObject, CopyObject or CreateMultipartUpload.
macro_rules! new_object {
    ($input:expr) => {
        $crate::s3::encryption::EncryptionHeaders {
            method: $input.server_side_encryption.as_ref().map(s3s::dto::ServerSideEncryption::as_str),
            kms: $input.ssekms_key_id.is_some() || $input.ssekms_encryption_context.is_some(),
            algorithm: $input.sse_customer_algorithm.as_deref(),
            key: $input.sse_customer_key.as_deref(),
            md5: $input.sse_customer_key_md5.as_deref(),
        }
    };
}

/// Extracts the SSE-C key from a request.
macro_rules! customer {
    ($s3:expr, $req:expr) => {
        $s3.customer(
            [
                $req.input.sse_customer_algorithm.as_deref(),
                $req.input.sse_customer_key.as_deref(),
                $req.input.sse_customer_key_md5.as_deref(),
            ],
            &$req.extensions,
        )
    };
}

/// Extracts the SSE-C key of the copy source from a request.
macro_rules! source_customer {
    ($s3:expr, $req:expr) => {
        $s3.customer(
            [
                $req.input.copy_source_sse_customer_algorithm.as_deref(),
                $req.input.copy_source_sse_customer_key.as_deref(),
                $req.input.copy_source_sse_customer_key_md5.as_deref(),
            ],
            &$req.extensions,
        )
    };
}

/// Sets the output fields that report how the object is encrypted.
macro_rules! encryption_headers {
    ($output:expr, $seal:expr, $customer:expr) => {
        match ($seal.map(|seal| &seal.by), $customer) {
            (Some(holdfast_wire::sealed::SealedBy::Ring(_)), _) => {
                $output.server_side_encryption = Some($crate::s3::encryption::aes256());
            }
            (Some(holdfast_wire::sealed::SealedBy::Customer), Some(customer)) => {
                let customer: &$crate::seal::CustomerKey = customer;
                $output.sse_customer_algorithm = Some($crate::s3::encryption::aes256().as_str().to_owned());
                $output.sse_customer_key_md5 = Some(customer.md5.clone());
            }
            (Some(holdfast_wire::sealed::SealedBy::Customer), None) | (None, _) => {}
        }
    };
}

pub(super) use {customer, encryption_headers, new_object, source_customer};

/// The encryption method that responses report.
pub fn aes256() -> ServerSideEncryption {
    ServerSideEncryption::from_static(AES256)
}

/// The encryption that a request specifies for a new object.
pub enum RequestedEncryption {
    /// Not specified: the bucket's default applies.
    AsBucketSays,
    /// SSE-S3, with the cluster's key ring.
    Cluster,
    /// SSE-C, with the key from the request.
    Customer(Box<CustomerKey>),
}

impl RequestedEncryption {
    pub fn customer(&self) -> Option<&CustomerKey> {
        match self {
            Self::Customer(key) => Some(key),
            Self::AsBucketSays | Self::Cluster => None,
        }
    }

    /// Whether the request specifies an encryption method.
    pub fn is_said(&self) -> bool {
        !matches!(self, Self::AsBucketSays)
    }
}

/// How a new object is to be encrypted.
pub enum Wrapping<'a> {
    Cluster,
    Customer(&'a CustomerKey),
}

impl Wrapping<'_> {
    /// Whether `by` is the same kind of encryption (SSE-S3 or SSE-C).
    pub fn is_like(&self, by: &SealedBy) -> bool {
        matches!((self, by), (Self::Cluster, SealedBy::Ring(_)) | (Self::Customer(_), SealedBy::Customer))
    }
}

/// A new object's key.
pub struct NewObjectKey {
    key: DataKey,
    pub seal: Encryption,
}

impl NewObjectKey {
    /// The key of a simple object's bytes.
    pub fn segment(&self) -> SegmentKey {
        self.key.segment(self.seal.salt)
    }

    pub fn etag(&self, md5: String) -> String {
        etag(&self.key, &self.seal.by, md5)
    }
}

/// The key of a part's bytes.
pub struct PartKey {
    key: DataKey,
    by: SealedBy,
    /// Generated randomly for each request.
    pub salt: Salt,
}

impl PartKey {
    /// The key of the part's bytes.
    pub fn segment(&self) -> SegmentKey {
        self.key.segment(self.salt)
    }

    pub fn etag(key: Option<&Self>, md5: String) -> String {
        match key {
            Some(Self { key, by, .. }) => etag(key, by, md5),
            None => md5,
        }
    }
}

/// Returns the ETag for data with this MD5. It is the MD5 itself, except with SSE-C, where the key masks it.
pub fn etag(key: &DataKey, by: &SealedBy, md5: String) -> String {
    match by {
        SealedBy::Ring(_) => md5,
        SealedBy::Customer => key.etag(&md5),
    }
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

/// The settings in a bucket's encryption configuration.
pub struct BucketEncryptionRules {
    pub by_default: bool,
    pub customer_keys_blocked: bool,
}

impl BucketEncryptionRules {
    pub fn of(bucket: &Bucket) -> S3Result<Self> {
        let none = Self { by_default: false, customer_keys_blocked: false };
        let Some(text) = bucket.document(Document::Encryption) else { return Ok(none) };
        let configuration: ServerSideEncryptionConfiguration = super::document::read(text)?;
        Ok(configuration.rules.iter().fold(none, |rules, rule| Self {
            by_default: rules.by_default || rule.apply_server_side_encryption_by_default.is_some(),
            customer_keys_blocked: rules.customer_keys_blocked
                || rule
                    .blocked_encryption_types
                    .as_ref()
                    .and_then(|blocked| blocked.encryption_type.as_ref())
                    .is_some_and(|types| types.iter().any(|kind| kind.as_str() == "SSE-C")),
        }))
    }
}

impl S3Service {
    /// Returns the request's SSE-C key, if any. Rejects a key sent over plain HTTP unless the configuration allows
    /// that.
    pub(super) fn customer(
        &self,
        [algorithm, key, md5]: [Option<&str>; 3],
        extensions: &Extensions,
    ) -> S3Result<Option<CustomerKey>> {
        let key = CustomerKey::of_headers(algorithm, key, md5)?;
        let secure = Call::of(extensions).is_some_and(|call| call.origin.secure) || self.config.customer_keys_over_http;
        if key.is_some() && !secure {
            return Err(s3_error!(
                InvalidRequest,
                "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure \
                 connection."
            ));
        }
        Ok(key)
    }

    /// Validates the encryption headers of a request that creates an object.
    pub(super) fn wanted(
        &self,
        headers: &EncryptionHeaders<'_>,
        extensions: &Extensions,
    ) -> S3Result<RequestedEncryption> {
        let customer = self.customer([headers.algorithm, headers.key, headers.md5], extensions)?;
        match (headers.method, customer) {
            (Some(_), Some(_)) => Err(s3_error!(
                InvalidArgument,
                "Server Side Encryption with Customer provided key is incompatible with the encryption method specified"
            )),
            (Some(AES256), None) | (None, Some(_)) if headers.kms => Err(s3_error!(
                InvalidArgument,
                "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : \
                 aws:kms"
            )),
            (Some(AES256), None) => Ok(RequestedEncryption::Cluster),
            (Some("aws:kms" | "aws:kms:dsse" | "aws:fsx"), None) => Err(not_implemented("Encryption with KMS keys")),
            (Some(_), None) => Err(s3_error!(InvalidArgument, "The encryption method specified is not supported")),
            (None, Some(key)) => Ok(RequestedEncryption::Customer(Box::new(key))),
            (None, None) if headers.kms => Err(s3_error!(
                InvalidArgument,
                "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : \
                 aws:kms"
            )),
            (None, None) => Ok(RequestedEncryption::AsBucketSays),
        }
    }

    /// Decides how a new object in this bucket is encrypted; `None` means unencrypted.
    pub(super) fn wrapping<'a>(
        &self,
        bucket: &Bucket,
        wanted: &'a RequestedEncryption,
    ) -> S3Result<Option<Wrapping<'a>>> {
        let rules = BucketEncryptionRules::of(bucket)?;
        match wanted {
            RequestedEncryption::Customer(_) if rules.customer_keys_blocked => {
                Err(s3_error!(AccessDenied, "The bucket blocks encryption with customer-provided keys (SSE-C)"))
            }
            RequestedEncryption::Customer(key) => Ok(Some(Wrapping::Customer(key))),
            RequestedEncryption::Cluster => Ok(Some(Wrapping::Cluster)),
            RequestedEncryption::AsBucketSays if rules.by_default => Ok(Some(Wrapping::Cluster)),
            RequestedEncryption::AsBucketSays => Ok(None),
        }
    }

    pub(super) fn wrap(&self, wrapping: &Wrapping<'_>, key: &DataKey, salt: Salt) -> S3Result<Encryption> {
        match wrapping {
            Wrapping::Customer(customer) => Ok(customer.seal(key, salt, self.random.as_ref())),
            Wrapping::Cluster => match &self.config.keys {
                Some(ring) => Ok(ring.seal(key, salt, self.random.as_ref())),
                None => Err(no_keys()),
            },
        }
    }

    /// Generates a data key for a new object, if it is to be encrypted.
    pub(super) fn new_key(&self, bucket: &Bucket, wanted: &RequestedEncryption) -> S3Result<Option<NewObjectKey>> {
        let Some(wrapping) = self.wrapping(bucket, wanted)? else { return Ok(None) };
        let key = DataKey::draw(self.random.as_ref());
        let seal = self.wrap(&wrapping, &key, self.draw_salt())?;
        Ok(Some(NewObjectKey { key, seal }))
    }

    /// Returns the key for a new part of an upload, if the upload is encrypted.
    pub(super) fn part_key(
        &self,
        seal: Option<&Encryption>,
        customer: Option<&CustomerKey>,
    ) -> S3Result<Option<PartKey>> {
        let key = self.key_behind(seal, customer)?;
        let key = key.zip(seal).map(|(key, seal)| PartKey { key, by: seal.by.clone(), salt: self.draw_salt() });
        Ok(key)
    }

    pub(super) fn draw_salt(&self) -> Salt {
        Salt(self.random.next_u128())
    }

    /// Unwraps a data key. Fails if the request's encryption parameters do not match.
    pub(super) fn unwrap(&self, seal: &Encryption, customer: Option<&CustomerKey>) -> S3Result<DataKey> {
        match (&seal.by, customer) {
            (SealedBy::Customer, Some(customer)) => customer.open(seal).map_err(|DecryptError| {
                s3_error!(InvalidRequest, "The provided encryption parameters did not match the ones used originally.")
            }),
            (SealedBy::Customer, None) => Err(s3_error!(
                InvalidRequest,
                "The object was stored using a form of Server Side Encryption. The correct parameters must be \
                 provided to retrieve the object."
            )),
            (SealedBy::Ring(_), Some(_)) => Err(not_applicable()),
            (SealedBy::Ring(name), None) => {
                let opened = self.config.keys.as_ref().and_then(|ring| ring.open(name, seal));
                match opened {
                    Some(Ok(key)) => Ok(key),
                    Some(Err(error)) => {
                        tracing::error!(key = name, %error, "cannot decrypt an object: failed to unwrap its data key");
                        Err(s3_error!(InternalError, "The data key of the object could not be decrypted"))
                    }
                    None => {
                        tracing::error!(key = name, "cannot decrypt an object: its key is not in the key ring");
                        Err(s3_error!(InternalError, "The object is encrypted with a key that is not in the key ring"))
                    }
                }
            }
        }
    }

    /// Returns the data key of an object; `None` if it is not encrypted.
    pub(super) fn key_of(&self, object: &Object, customer: Option<&CustomerKey>) -> S3Result<Option<DataKey>> {
        self.key_behind(object.detail.seal.as_ref(), customer)
    }

    /// Unwraps the data key, if there is one. An SSE-C key for an unencrypted object is an error, because the client
    /// expects a different object.
    pub(super) fn key_behind(
        &self,
        seal: Option<&Encryption>,
        customer: Option<&CustomerKey>,
    ) -> S3Result<Option<DataKey>> {
        match seal {
            Some(seal) => self.unwrap(seal, customer).map(Some),
            None if customer.is_some() => Err(not_applicable()),
            None => Ok(None),
        }
    }
}

fn not_applicable() -> S3Error {
    s3_error!(InvalidRequest, "The encryption parameters are not applicable to this object.")
}

/// The error for an SSE-S3 request to a cluster that has no encryption keys.
pub fn no_keys() -> S3Error {
    not_implemented("Server-side encryption on a cluster without the encryption-keys setting")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_those_of_s3() {
        assert_eq!(S3Error::from(CustomerKeyError::Md5).code().as_str(), "InvalidArgument");
        let algorithm = S3Error::from(CustomerKeyError::Algorithm);
        assert_eq!(algorithm.status_code(), Some(StatusCode::BAD_REQUEST));
        assert_eq!(algorithm.code().as_str(), "InvalidEncryptionAlgorithmError");
    }
}
