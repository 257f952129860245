//! The data keys of objects. SSE-S3 wraps them with the cluster's key provider, and SSE-C with the key in the request.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::object::Object;
use holdfast_wire::sealed::{Encryption, Salt, SealedBy};
use s3s::dto::ServerSideEncryptionConfiguration;
use s3s::{S3Error, S3Result, s3_error};

use super::LocalStore;
use crate::seal::{CustomerKey, DataKey, DecryptError, KeyProviderError, SegmentKey};
use crate::xml::stored;

/// The encryption that is requested for a new object. `K` is an SSE-C key, or a reference to one.
#[derive(Clone, Copy)]
pub enum RequestedEncryption<K = Box<CustomerKey>> {
    BucketDefault,
    /// SSE-S3.
    Cluster,
    /// SSE-C.
    Customer(K),
}

impl RequestedEncryption {
    pub fn borrowed(&self) -> RequestedEncryption<&CustomerKey> {
        match self {
            Self::BucketDefault => RequestedEncryption::BucketDefault,
            Self::Cluster => RequestedEncryption::Cluster,
            Self::Customer(key) => RequestedEncryption::Customer(key),
        }
    }

    pub fn customer(&self) -> Option<&CustomerKey> {
        match self {
            Self::Customer(key) => Some(key),
            Self::BucketDefault | Self::Cluster => None,
        }
    }

    /// Whether the request specifies an encryption method.
    pub fn is_explicit(&self) -> bool {
        !matches!(self, Self::BucketDefault)
    }
}

/// The key that wraps a new object's data key.
pub enum Wrapping<'a> {
    Cluster,
    Customer(&'a CustomerKey),
}

impl<'a> Wrapping<'a> {
    /// Applies the bucket's encryption configuration to a request; `None` means unencrypted.
    pub fn of(bucket: &Bucket, requested: RequestedEncryption<&'a CustomerKey>) -> S3Result<Option<Self>> {
        let configuration =
            bucket.document(Document::Encryption).map(stored::read::<ServerSideEncryptionConfiguration>);
        let rules = configuration.transpose()?.map(|configuration| configuration.rules).unwrap_or_default();
        let mut blocked =
            rules.iter().filter_map(|rule| rule.blocked_encryption_types.as_ref()?.encryption_type.as_ref());
        match requested {
            RequestedEncryption::Customer(key) => {
                match blocked.any(|types| types.iter().any(|kind| kind.as_str() == "SSE-C")) {
                    true => {
                        Err(s3_error!(AccessDenied, "The bucket blocks encryption with customer-provided keys (SSE-C)"))
                    }
                    false => Ok(Some(Self::Customer(key))),
                }
            }
            RequestedEncryption::Cluster => Ok(Some(Self::Cluster)),
            RequestedEncryption::BucketDefault => Ok(rules
                .iter()
                .any(|rule| rule.apply_server_side_encryption_by_default.is_some())
                .then_some(Self::Cluster)),
        }
    }

    /// Whether `by` is the same kind of encryption (SSE-S3 or SSE-C).
    pub fn is_like(&self, by: &SealedBy) -> bool {
        matches!((self, by), (Self::Cluster, SealedBy::Ring(_)) | (Self::Customer(_), SealedBy::Customer))
    }
}

/// The key for the data of one write: a whole object or a part.
pub struct NewObjectKey {
    key: DataKey,
    /// The wrapped data key, and the salt of this write.
    pub seal: Encryption,
}

impl NewObjectKey {
    pub fn segment(&self) -> SegmentKey {
        self.key.segment(self.seal.salt)
    }

    /// Returns the ETag for data with this MD5. It is the MD5 itself, except with SSE-C, where the key masks it.
    pub fn etag(key: Option<&Self>, md5: String) -> String {
        match key {
            Some(Self { key, seal }) if seal.by == SealedBy::Customer => key.etag(&md5),
            Some(_) | None => md5,
        }
    }
}

impl LocalStore {
    pub async fn wrap(&self, wrapping: &Wrapping<'_>, key: &DataKey, salt: Salt) -> S3Result<Encryption> {
        match wrapping {
            Wrapping::Customer(customer) => Ok(customer.seal(key, salt, self.random.as_ref())),
            Wrapping::Cluster => {
                let wrapped = self.keys.as_ref().ok_or_else(no_keys)?.wrap(key, salt, self.random.as_ref()).await;
                wrapped.map_err(|error| {
                    tracing::error!(%error, "cannot encrypt an object: failed to wrap its data key");
                    s3_error!(InternalError, "The data key of the object could not be encrypted")
                })
            }
        }
    }

    /// Generates a data key for a new object, if it is to be encrypted.
    pub async fn new_key(
        &self,
        bucket: &Bucket,
        requested: RequestedEncryption<&CustomerKey>,
    ) -> S3Result<Option<NewObjectKey>> {
        let Some(wrapping) = Wrapping::of(bucket, requested)? else { return Ok(None) };
        let key = DataKey::draw(self.random.as_ref());
        let seal = self.wrap(&wrapping, &key, Salt(self.random.next_u128())).await?;
        Ok(Some(NewObjectKey { key, seal }))
    }

    /// Returns the key for a new part of an upload, if the upload is encrypted.
    pub(super) async fn part_key(
        &self,
        seal: Option<&Encryption>,
        customer: Option<&CustomerKey>,
    ) -> S3Result<Option<NewObjectKey>> {
        let salted = |seal: &Encryption| Encryption { salt: Salt(self.random.next_u128()), ..seal.clone() };
        Ok(self.unwrap(seal, customer).await?.zip(seal).map(|(key, seal)| NewObjectKey { key, seal: salted(seal) }))
    }

    /// Returns the data key of an object; `None` if it is not encrypted.
    pub async fn key_of(&self, object: &Object, customer: Option<&CustomerKey>) -> S3Result<Option<DataKey>> {
        self.unwrap(object.detail.seal.as_ref(), customer).await
    }

    /// Unwraps the data key, if there is one. An SSE-C key for any other object is an error, because the client expects
    /// a different object.
    async fn unwrap(&self, seal: Option<&Encryption>, customer: Option<&CustomerKey>) -> S3Result<Option<DataKey>> {
        let (seal, name) = match (seal.map(|seal| (seal, &seal.by)), customer) {
            (None, None) => return Ok(None),
            (Some((seal, SealedBy::Ring(name))), None) => (seal, name),
            (Some((seal, SealedBy::Customer)), Some(customer)) => {
                return customer.open(seal).map(Some).map_err(|DecryptError| {
                    s3_error!(
                        InvalidRequest,
                        "The provided encryption parameters did not match the ones used originally."
                    )
                });
            }
            (Some((_, SealedBy::Customer)), None) => {
                return Err(s3_error!(
                    InvalidRequest,
                    "The object was stored using a form of Server Side Encryption. The correct parameters must be \
                     provided to retrieve the object."
                ));
            }
            (None | Some((_, SealedBy::Ring(_))), Some(_)) => {
                return Err(s3_error!(InvalidRequest, "The encryption parameters are not applicable to this object."));
            }
        };
        let unwrapped = match &self.keys {
            Some(keys) => keys.unwrap(name, seal).await,
            None => Err(KeyProviderError::UnknownKey),
        };
        unwrapped.map(Some).map_err(|error| match error {
            KeyProviderError::Decrypt(error) => {
                tracing::error!(key = name, %error, "cannot decrypt an object: failed to unwrap its data key");
                s3_error!(InternalError, "The data key of the object could not be decrypted")
            }
            KeyProviderError::UnknownKey => {
                tracing::error!(key = name, "cannot decrypt an object: its key is not in the key ring");
                s3_error!(InternalError, "The object is encrypted with a key that is not in the key ring")
            }
        })
    }
}

/// The error for an SSE-S3 request to a cluster that has no encryption keys.
pub fn no_keys() -> S3Error {
    s3_error!(
        NotImplemented,
        "Server-side encryption on a cluster without the encryption-keys setting is not implemented"
    )
}
