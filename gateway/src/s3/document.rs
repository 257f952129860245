//! Bucket configurations that only gateways interpret, stored with the bucket as XML: default encryption and CORS.

use holdfast_gateway_protocol::document::cors::check_cors;
use holdfast_gateway_protocol::document_limits::{BLOCKED_ENCRYPTION_TYPES, KMS_KEY_ID_BYTES};
use holdfast_gateway_protocol::error::{not_implemented, of_route};
use holdfast_gateway_protocol::xml::stored::{read, write};
use holdfast_gateway_protocol::xml::too_many;
use holdfast_gateway_store::local::Wrapping;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::format::STATED_DEFAULTS_FORMAT;
use s3s::dto::{
    CORSConfiguration, DeleteBucketCorsInput, DeleteBucketCorsOutput, DeleteBucketEncryptionInput,
    DeleteBucketEncryptionOutput, GetBucketCorsInput, GetBucketCorsOutput, GetBucketEncryptionInput,
    GetBucketEncryptionOutput, PutBucketCorsInput, PutBucketCorsOutput, PutBucketEncryptionInput,
    PutBucketEncryptionOutput, ServerSideEncryptionConfiguration,
};
use s3s::xml::Deserialize;
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::S3Service;
use super::unconfigured::MissingConfiguration;

impl S3Service {
    pub(super) async fn set_document(
        &self,
        (name, expected_owner): (&str, Option<&str>),
        kind: Document,
        text: Option<String>,
    ) -> S3Result<()> {
        let bucket = self.bucket_now(name, expected_owner).await?;
        self.store_document(&bucket, kind, text).await
    }

    /// Like [`Self::set_document`], for a bucket that was just read from the root group.
    pub(super) async fn store_document(&self, bucket: &Bucket, kind: Document, text: Option<String>) -> S3Result<()> {
        let change = (bucket.document(kind) != text.as_deref()).then_some(BucketChange::Document(kind, text));
        self.router.ensure_bucket(&bucket.name, change).await.map_err(of_route)
    }

    /// Stores a default that a request has spelled out, because tools compare what they read with what they wrote. It has
    /// no effect, so the request succeeds without it until the cluster is finalized.
    pub(super) async fn store_stated_default(
        &self,
        bucket: &Bucket,
        kind: Document,
        text: Option<String>,
    ) -> S3Result<()> {
        if bucket.document(kind) == text.as_deref() {
            return Ok(());
        }

        holdfast_wire::needed_for_protocol!(5);
        let is_finalized = self.router.membership().view().has_format(STATED_DEFAULTS_FORMAT);
        if is_finalized { self.store_document(bucket, kind, text).await } else { Ok(()) }
    }

    pub(super) async fn document<T: for<'xml> Deserialize<'xml>>(
        &self,
        (name, expected_owner): (&str, Option<&str>),
        kind: Document,
        absent: MissingConfiguration,
    ) -> S3Result<T> {
        let bucket = self.bucket_now(name, expected_owner).await?;
        bucket.document(kind).map(read).transpose()?.ok_or_else(|| absent.error())
    }
}

/// Extracts the bucket name and the expected owner from a request.
macro_rules! of {
    ($req:ident) => {
        ($req.input.bucket.as_str(), $req.input.expected_bucket_owner.as_deref())
    };
}

pub async fn put_cors(s3: &S3Service, req: S3Request<PutBucketCorsInput>) -> S3Result<S3Response<PutBucketCorsOutput>> {
    let configuration = &req.input.cors_configuration;
    check_cors(configuration)?;
    s3.set_document(of!(req), Document::Cors, Some(write(configuration)?)).await?;
    Ok(S3Response::new(PutBucketCorsOutput {}))
}

pub async fn cors(s3: &S3Service, req: S3Request<GetBucketCorsInput>) -> S3Result<S3Response<GetBucketCorsOutput>> {
    let configuration: CORSConfiguration = s3.document(of!(req), Document::Cors, MissingConfiguration::Cors).await?;
    Ok(S3Response::new(GetBucketCorsOutput { cors_rules: Some(configuration.cors_rules) }))
}

pub async fn delete_cors(
    s3: &S3Service,
    req: S3Request<DeleteBucketCorsInput>,
) -> S3Result<S3Response<DeleteBucketCorsOutput>> {
    s3.set_document(of!(req), Document::Cors, None).await?;
    Ok(S3Response::new(DeleteBucketCorsOutput {}))
}

pub async fn put_encryption(
    s3: &S3Service,
    req: S3Request<PutBucketEncryptionInput>,
) -> S3Result<S3Response<PutBucketEncryptionOutput>> {
    let configuration = &req.input.server_side_encryption_configuration;
    let [rule] = &configuration.rules[..] else { return Err(s3_error!(MalformedXML)) };
    if let Some(default) = &rule.apply_server_side_encryption_by_default {
        if default.kms_master_key_id.as_ref().is_some_and(|id| id.len() > KMS_KEY_ID_BYTES) {
            return Err(s3_error!(InvalidArgument, "A KMSMasterKeyID can have at most {KMS_KEY_ID_BYTES} bytes"));
        }
        match default.sse_algorithm.as_str() {
            "AES256" if default.kms_master_key_id.is_some() => {
                return Err(s3_error!(
                    InvalidArgument,
                    "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms or aws:kms:dsse"
                ));
            }
            "AES256" | "aws:kms" => {}
            "aws:kms:dsse" => return Err(not_implemented("Encryption with aws:kms:dsse")),
            _ => return Err(s3_error!(MalformedXML)),
        }
    }
    let blocked = rule.blocked_encryption_types.iter().filter_map(|blocked| blocked.encryption_type.as_ref());
    if blocked.clone().flatten().count() > BLOCKED_ENCRYPTION_TYPES {
        return Err(too_many(BLOCKED_ENCRYPTION_TYPES, "blocked encryption types"));
    }
    if blocked.flatten().any(|kind| !matches!(kind.as_str(), "SSE-C" | "NONE")) {
        return Err(s3_error!(MalformedXML));
    }
    if rule.apply_server_side_encryption_by_default.is_none() && rule.blocked_encryption_types.is_none() {
        return Err(s3_error!(MalformedXML));
    }
    // As in S3, the key need not exist yet. Writes fail until it does.
    if let Some(wrapping) = Wrapping::by_default(&configuration.rules) {
        s3.stores.local.master_name(wrapping.kms())?;
    }
    s3.set_document(of!(req), Document::Encryption, Some(write(configuration)?)).await?;
    Ok(S3Response::new(PutBucketEncryptionOutput {}))
}

pub async fn encryption(
    s3: &S3Service,
    req: S3Request<GetBucketEncryptionInput>,
) -> S3Result<S3Response<GetBucketEncryptionOutput>> {
    let configuration: ServerSideEncryptionConfiguration =
        s3.document(of!(req), Document::Encryption, MissingConfiguration::Encryption).await?;
    Ok(S3Response::new(GetBucketEncryptionOutput { server_side_encryption_configuration: Some(configuration) }))
}

pub async fn delete_encryption(
    s3: &S3Service,
    req: S3Request<DeleteBucketEncryptionInput>,
) -> S3Result<S3Response<DeleteBucketEncryptionOutput>> {
    s3.set_document(of!(req), Document::Encryption, None).await?;
    Ok(S3Response::new(DeleteBucketEncryptionOutput {}))
}

#[cfg(test)]
mod tests {
    use s3s::dto::CORSRule;

    use super::*;

    fn rule(method: &str, origin: &str) -> CORSRule {
        CORSRule {
            allowed_headers: Some(vec!["x-*".to_owned()]),
            allowed_methods: vec![method.to_owned()],
            allowed_origins: vec![origin.to_owned()],
            expose_headers: None,
            id: Some("one & <two>".to_owned()),
            max_age_seconds: Some(30),
        }
    }

    #[test]
    fn what_is_kept_comes_back() {
        let cors = CORSConfiguration { cors_rules: vec![rule("GET", "https://*.example.com"), rule("PUT", "*")] };
        assert_eq!(read::<CORSConfiguration>(&write(&cors).unwrap()).unwrap(), cors);
        assert!(read::<CORSConfiguration>("<CORS/>").is_err());
    }

    #[test]
    fn rules_are_checked() {
        let check = |rule| check_cors(&CORSConfiguration { cors_rules: vec![rule] });
        let code = |rule| check(rule).unwrap_err().code().as_str().to_owned();
        assert!(check(rule("HEAD", "*")).is_ok());
        assert_eq!(code(rule("PATCH", "*")), "InvalidRequest");
        assert_eq!(code(rule("GET", "*.*")), "InvalidRequest");
        assert_eq!(
            code(CORSRule { allowed_headers: Some(vec!["*-*".to_owned()]), ..rule("GET", "*") }),
            "InvalidRequest"
        );
        assert_eq!(
            code(CORSRule { expose_headers: Some(vec!["x-*".to_owned()]), ..rule("GET", "*") }),
            "InvalidRequest"
        );
        assert_eq!(code(CORSRule { allowed_origins: vec![], ..rule("GET", "*") }), "MalformedXML");
        assert!(check_cors(&CORSConfiguration { cors_rules: vec![] }).is_err());
    }
}
