//! Applies explicit denials of `kms:` actions to requests that a remote store encrypts or decrypts for. The remote is
//! asked for the key only if the caller has such a denial.

use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::xml::stored;
use holdfast_gateway_store::encryption::KeyAction;
use holdfast_gateway_store::remote::RemoteStore;
use holdfast_gateway_store::remote::description::ObjectDescription;
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_gateway_store::{RemoteError, RemoteRequestError, ServerEncryption};
use holdfast_wire::encryption::KmsChoice;
use http::{HeaderMap, Method};
use s3s::S3Result;
use s3s::dto::ServerSideEncryptionConfiguration;

use super::request::copied_as_authorized;
use crate::auth::key_use::check_decryption;
use crate::auth::key_use::{authorize_remote, may_be_denied};
use crate::call::{Call, DecisionSubject, ObjectFingerprint, ObjectName};

const CUSTOMER_ALGORITHM: &str = "x-amz-server-side-encryption-customer-algorithm";
const SOURCE_CUSTOMER_ALGORITHM: &str = "x-amz-copy-source-server-side-encryption-customer-algorithm";
const CONTEXT: &str = "x-amz-server-side-encryption-context";

/// Like [`check_decryption`], given the remote's response headers for the object.
pub fn check_read(call: &Call, object: &ObjectName, headers: &HeaderMap) -> S3Result<()> {
    let described = ObjectDescription(headers);
    check_decryption(call, object, (described.encryption() == ServerEncryption::Kms).then(|| described.kms()).as_ref())
}

/// Checks the source of a copy within one remote, for which `lookup` is the HEAD request. Makes the copy conditional on
/// the object that was checked.
pub async fn check_copy_source(
    call: &Call,
    store: &RemoteStore,
    (source, lookup): (&ObjectName, OutgoingRequest),
    outgoing: &mut OutgoingRequest,
) -> S3Result<()> {
    if outgoing.headers.contains_key(SOURCE_CUSTOMER_ALGORITHM) || !may_be_denied(call) {
        return Ok(());
    }
    let headers = store.read_object(&lookup).await?.head.headers;
    check_read(call, source, &headers)?;
    let etag = format!("\"{}\"", ObjectDescription(&headers).etag());
    copied_as_authorized(&DecisionSubject(Some(ObjectFingerprint::Etag(etag)), None), outgoing)
}

/// Checks the key of a new object in the remote's `bucket`. A remote does not report the key of an open upload, so the
/// permissions that its parts need are checked when it is created.
pub async fn check_write(call: &Call, store: &RemoteStore, bucket: &str, sent: &HeaderMap) -> S3Result<()> {
    let actions: &[KeyAction] = match call.operation {
        Operation::PutObject | Operation::PostObject | Operation::CopyObject => &[KeyAction::GenerateDataKey],
        Operation::CreateMultipartUpload => &[KeyAction::GenerateDataKey, KeyAction::Decrypt],
        _ => return Ok(()),
    };
    if sent.contains_key(CUSTOMER_ALGORITHM) || !may_be_denied(call) {
        return Ok(());
    }
    let (method, mut choice) = (ObjectDescription(sent).encryption(), ObjectDescription(sent).kms());
    if choice.key_id.is_none() {
        if method == ServerEncryption::Managed {
            return Ok(());
        }
        // Without a key ID, some stores use the key of the bucket's default even if the request names the method.
        match default_key(store, bucket).await? {
            Some(default) => {
                (choice.key_id, choice.bucket_key) = (default.key_id, choice.bucket_key || default.bucket_key)
            }
            None if method == ServerEncryption::None => return Ok(()),
            None => {}
        }
    }
    let knows_context = !sent.contains_key(CONTEXT) || !choice.context.is_empty();
    let target = &call.permit()?.intent().target;
    actions.iter().try_for_each(|action| authorize_remote(call, *action, (&choice, knows_context), target))
}

/// The SSE-KMS default of a bucket; `None` if it has none, or the remote does not show it to this cluster's access key.
async fn default_key(store: &RemoteStore, bucket: &str) -> S3Result<Option<KmsChoice>> {
    let text = match store.text(&OutgoingRequest::new(Method::GET, bucket, "").with("encryption", "")).await {
        Err(RemoteRequestError::Rejected(_)) => return Ok(None),
        text => text?,
    };
    let configuration = stored::read::<ServerSideEncryptionConfiguration>(&text)
        .map_err(|_| RemoteError::invalid_response("the default encryption cannot be parsed"))?;
    Ok(configuration.rules.into_iter().find_map(|rule| {
        let default = rule.apply_server_side_encryption_by_default?;
        default.sse_algorithm.as_str().starts_with("aws:kms").then(|| KmsChoice {
            key_id: default.kms_master_key_id.filter(|id| !id.is_empty()),
            bucket_key: rule.bucket_key_enabled == Some(true),
            ..KmsChoice::default()
        })
    }))
}
