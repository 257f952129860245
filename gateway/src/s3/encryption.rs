//! Server-side encryption: parses the request headers, and sets those of the response.
//!
//! SSE-S3 wraps an object's data key with the cluster's master key, SSE-KMS with a master key that the request or the
//! bucket names, and SSE-C with the key in the request.

use holdfast_gateway_protocol::error::not_implemented;
use holdfast_gateway_store::encryption::CustomerKey;
use holdfast_gateway_store::local::{KeyUser, RequestedEncryption, chosen_key, open_with_customer_key};
use holdfast_wire::encryption::{KmsChoice, SealedBy};
use holdfast_wire::object::Object;
use http::Extensions;
use s3s::dto::ServerSideEncryption;
use s3s::{S3Result, s3_error};

use super::{S3Service, encryption_context};
use crate::call::Call;

/// The name of the only algorithm.
pub const AES256: &str = "AES256";

/// The encryption headers of a request that creates an object.
pub struct EncryptionHeaders<'a> {
    pub bucket: &'a str,
    /// The object's key.
    pub object: &'a str,
    pub method: Option<&'a str>,
    pub key_id: Option<&'a str>,
    pub context: Option<&'a str>,
    pub algorithm: Option<&'a str>,
    pub key: Option<&'a str>,
    pub md5: Option<&'a str>,
}

/// Takes [`EncryptionHeaders`] out of an input of PutObject, CopyObject or CreateMultipartUpload.
macro_rules! new_object {
    ($input:expr, $key:expr) => {
        $crate::s3::encryption::EncryptionHeaders {
            bucket: &$input.bucket,
            object: $key.as_str(),
            method: $input.server_side_encryption.as_ref().map(s3s::dto::ServerSideEncryption::as_str),
            key_id: $input.ssekms_key_id.as_deref(),
            context: $input.ssekms_encryption_context.as_deref(),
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

/// Sets the output fields that report how the object is encrypted. Those of SSE-C need the request's key.
macro_rules! encryption_headers {
    ($output:expr, $seal:expr) => {
        if let Some(seal) = $seal {
            $output.server_side_encryption = $crate::s3::encryption::method(&seal.by);
            if let Some(choice) = seal.by.kms() {
                $output.ssekms_key_id = choice.key_id.clone().or_else(|| seal.by.master().map(|master| master.name));
                $output.bucket_key_enabled = choice.bucket_key.then_some(true);
            }
        }
    };
    ($output:expr, $seal:expr, $customer:expr) => {{
        let seal: Option<&holdfast_wire::encryption::Encryption> = $seal;
        let customer: Option<&holdfast_gateway_store::encryption::CustomerKey> = $customer;
        $crate::s3::encryption::encryption_headers!($output, seal);
        if let (Some(holdfast_wire::encryption::SealedBy::Customer), Some(customer)) =
            (seal.map(|seal| &seal.by), customer)
        {
            $output.sse_customer_algorithm = Some($crate::s3::encryption::AES256.to_owned());
            $output.sse_customer_key_md5 = Some(customer.md5.clone());
        }
    }};
}

pub(super) use customer;
pub(super) use encryption_headers;
pub(super) use new_object;
pub(super) use source_customer;

/// The value of `x-amz-server-side-encryption` in responses. SSE-C has none.
pub fn method(by: &SealedBy) -> Option<ServerSideEncryption> {
    match by {
        SealedBy::Ring(_) | SealedBy::Transit(_) => Some(ServerSideEncryption::from_static(AES256)),
        SealedBy::Kms(_) => Some(ServerSideEncryption::from_static(ServerSideEncryption::AWS_KMS)),
        SealedBy::Customer => None,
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
        let secure = || Call::of(extensions).is_some_and(|call| call.origin.secure);
        if key.is_some() && !self.config.customer_keys_over_http && !secure() {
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
            (Some(AES256) | None, _) if headers.key_id.is_some() || headers.context.is_some() => Err(s3_error!(
                InvalidArgument,
                "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : \
                 aws:kms"
            )),
            (Some(AES256), None) => Ok(RequestedEncryption::Cluster),
            (Some(ServerSideEncryption::AWS_KMS), None) => {
                let context =
                    headers.context.map(|text| encryption_context::parse(text, headers.bucket, headers.object));
                let (key_id, context) = (headers.key_id.and_then(chosen_key), context.transpose()?.unwrap_or_default());
                Ok(RequestedEncryption::Kms(KmsChoice { key_id, context, bucket_key: false }))
            }
            (Some("aws:kms:dsse" | "aws:fsx"), None) => Err(not_implemented("Encryption with aws:kms:dsse or aws:fsx")),
            (Some(_), None) => Err(s3_error!(InvalidArgument, "The encryption method specified is not supported")),
            (None, Some(key)) => Ok(RequestedEncryption::Customer(Box::new(key))),
            (None, None) => Ok(RequestedEncryption::BucketDefault),
        }
    }

    /// Checks that a request may read the checksums of an object. SSE-KMS protects them like the data, as in S3.
    pub(super) async fn check_checksum_access(
        &self,
        object: &Object,
        customer: Option<&CustomerKey>,
        user: KeyUser<'_>,
    ) -> S3Result<()> {
        match object.detail.seal.as_ref() {
            Some(seal) if seal.by.kms().is_some() => self.stores.local.key_of(object, customer, user).await.map(drop),
            seal => open_with_customer_key(seal, customer).map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_store::encryption::CustomerKeyError;
    use http::StatusCode;
    use s3s::S3Error;

    #[test]
    fn errors_are_those_of_s3() {
        assert_eq!(S3Error::from(CustomerKeyError::Md5).code().as_str(), "InvalidArgument");
        let algorithm = S3Error::from(CustomerKeyError::Algorithm);
        assert_eq!(algorithm.status_code(), Some(StatusCode::BAD_REQUEST));
        assert_eq!(algorithm.code().as_str(), "InvalidEncryptionAlgorithmError");
    }
}
