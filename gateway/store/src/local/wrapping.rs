//! Selects the encryption of a new object from the request and the bucket's configuration.

use holdfast_gateway_protocol::xml::stored;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::encryption::{KmsChoice, SealedBy};
use s3s::dto::{ServerSideEncryption, ServerSideEncryptionConfiguration, ServerSideEncryptionRule};
use s3s::{S3Result, s3_error};

use crate::encryption::CustomerKey;

/// The encryption that is requested for a new object. `K` is an SSE-C key, or a reference to one.
#[derive(Clone)]
pub enum RequestedEncryption<K = Box<CustomerKey>> {
    BucketDefault,
    /// SSE-S3.
    Cluster,
    /// SSE-C.
    Customer(K),
    /// SSE-KMS. Without a key ID it selects the cluster's default key, whatever the bucket's default is, as S3 selects
    /// `aws/s3`.
    Kms(KmsChoice),
}

impl RequestedEncryption {
    pub fn borrowed(&self) -> RequestedEncryption<&CustomerKey> {
        match self {
            Self::BucketDefault => RequestedEncryption::BucketDefault,
            Self::Cluster => RequestedEncryption::Cluster,
            Self::Customer(key) => RequestedEncryption::Customer(key),
            Self::Kms(choice) => RequestedEncryption::Kms(choice.clone()),
        }
    }

    pub fn customer(&self) -> Option<&CustomerKey> {
        match self {
            Self::Customer(key) => Some(key),
            Self::BucketDefault | Self::Cluster | Self::Kms(_) => None,
        }
    }

    /// Whether the request specifies an encryption method.
    pub fn is_explicit(&self) -> bool {
        !matches!(self, Self::BucketDefault)
    }

    /// Applies `x-amz-server-side-encryption-bucket-key-enabled`. Without that header, the bucket's setting applies.
    pub fn with_bucket_key(self, bucket: &Bucket, header: Option<bool>) -> S3Result<Self> {
        Ok(match (self, header) {
            (Self::Kms(choice), Some(bucket_key)) => Self::Kms(KmsChoice { bucket_key, ..choice }),
            (Self::Kms(choice), None) => {
                let bucket_key = rules(bucket)?.iter().any(|rule| rule.bucket_key_enabled == Some(true));
                Self::Kms(KmsChoice { bucket_key, ..choice })
            }
            (Self::BucketDefault, Some(bucket_key)) => match Wrapping::by_default(&rules(bucket)?) {
                Some(Wrapping::Kms(choice)) => Self::Kms(KmsChoice { bucket_key, ..choice }),
                Some(Wrapping::Cluster | Wrapping::Customer(_)) | None => Self::BucketDefault,
            },
            (other, _) => other,
        })
    }
}

/// The key that wraps a new object's data key.
pub enum Wrapping<'a> {
    Cluster,
    Customer(&'a CustomerKey),
    Kms(KmsChoice),
}

impl<'a> Wrapping<'a> {
    /// Applies the bucket's encryption configuration to a request; `None` means unencrypted.
    pub fn of(bucket: &Bucket, requested: RequestedEncryption<&'a CustomerKey>) -> S3Result<Option<Self>> {
        match requested {
            RequestedEncryption::Customer(_) if blocks_customer_keys(&rules(bucket)?) => {
                Err(s3_error!(AccessDenied, "The bucket blocks encryption with customer-provided keys (SSE-C)"))
            }
            RequestedEncryption::Customer(key) => Ok(Some(Self::Customer(key))),
            RequestedEncryption::Cluster => Ok(Some(Self::Cluster)),
            RequestedEncryption::Kms(choice) => Ok(Some(Self::Kms(choice))),
            RequestedEncryption::BucketDefault => Ok(Self::by_default(&rules(bucket)?)),
        }
    }

    /// The default encryption that a bucket's rules configure.
    pub fn by_default(rules: &[ServerSideEncryptionRule]) -> Option<Self> {
        rules.iter().find_map(|rule| {
            let default = rule.apply_server_side_encryption_by_default.as_ref()?;
            Some(match default.sse_algorithm.as_str() {
                ServerSideEncryption::AWS_KMS => Self::Kms(KmsChoice {
                    // Some clients send an empty element for the default key.
                    key_id: default.kms_master_key_id.as_deref().filter(|id| !id.is_empty()).and_then(chosen_key),
                    bucket_key: rule.bucket_key_enabled == Some(true),
                    ..KmsChoice::default()
                }),
                _ => Self::Cluster,
            })
        })
    }

    /// The parameters of SSE-KMS, if that is the method.
    pub fn kms(&self) -> Option<&KmsChoice> {
        match self {
            Self::Kms(choice) => Some(choice),
            Self::Cluster | Self::Customer(_) => None,
        }
    }

    /// Whether data that is encrypted as `by` says can be kept by wrapping its data key again. SSE-C does not mix with
    /// the other methods, because its ETags differ.
    pub fn is_like(&self, by: &SealedBy) -> bool {
        matches!(self, Self::Customer(_)) == (*by == SealedBy::Customer)
    }
}

/// Converts a client's key ID for a [`KmsChoice`]. The alias of the key that AWS manages selects the default key.
pub fn chosen_key(id: &str) -> Option<String> {
    let is_default = id == "alias/aws/s3" || id.starts_with("arn:aws:kms:") && id.ends_with(":alias/aws/s3");
    (!is_default).then(|| id.to_owned())
}

fn rules(bucket: &Bucket) -> S3Result<Vec<ServerSideEncryptionRule>> {
    let configuration = bucket.document(Document::Encryption).map(stored::read::<ServerSideEncryptionConfiguration>);
    Ok(configuration.transpose()?.map(|configuration| configuration.rules).unwrap_or_default())
}

fn blocks_customer_keys(rules: &[ServerSideEncryptionRule]) -> bool {
    let blocked = rules.iter().filter_map(|rule| rule.blocked_encryption_types.as_ref()?.encryption_type.as_ref());
    blocked.flatten().any(|kind| kind.as_str() == "SSE-C")
}
