//! Server-side encryption: parses the request headers, and sets those of the response.
//!
//! SSE-S3 wraps an object's data key with the cluster's key ring, and SSE-C with the key in the request. SSE-KMS is
//! rejected, because Holdfast has no client for a key management service.

use http::{Extensions, StatusCode};
use s3s::dto::ServerSideEncryption;
use s3s::{S3Error, S3Result, s3_error};

use super::S3Service;
use super::request::not_implemented;
use crate::call::Call;
use crate::error::custom;
use crate::seal::{CustomerKey, CustomerKeyError};
use crate::store::local::RequestedEncryption;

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
            (None, None) => Ok(RequestedEncryption::BucketDefault),
        }
    }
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
