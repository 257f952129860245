//! DeleteObject, DeleteObjects.

use holdfast_cluster::admission::DiskWork;
use holdfast_cluster::router::{DeleteEntry, RouteError};
use holdfast_gateway_protocol::document_limits::DELETE_KEYS;
use holdfast_gateway_protocol::error::of_route;
use holdfast_gateway_protocol::wording;
use holdfast_gateway_store::ObjectIndex;
use holdfast_gateway_store::local::unexpected;
use holdfast_wire::request::{DeleteKey, Deleted, Refusal, Write, WriteOutcome};
use s3s::dto::{
    DeleteObjectInput, DeleteObjectOutput, DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, ETagCondition,
    Error, ObjectIdentifier,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

use super::answer::written;
use super::request::{RequestedVersion, key, modes, named_version, no_such_version};
use super::{S3Service, condition};
use crate::call::{Call, Invocation, ObjectName};

pub async fn object(s3: &S3Service, mut req: S3Request<DeleteObjectInput>) -> S3Result<S3Response<DeleteObjectOutput>> {
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let key = key(std::mem::take(&mut input.key))?;
    let named = named_version(input.version_id.as_deref())?;
    let bypass_governance = input.bypass_governance_retention.unwrap_or(false);
    let condition =
        condition::of_delete(input.if_match.as_ref(), input.if_match_last_modified_time.as_ref(), input.if_match_size)?;
    let bucket = s3.bucket(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let version = match named {
        RequestedVersion::Current => None,
        RequestedVersion::Version(version) => Some(version),
        // No such version can exist, so it counts as already deleted.
        RequestedVersion::Foreign => {
            let version_id = input.version_id.take();
            return Ok(S3Response::new(DeleteObjectOutput { version_id, ..Default::default() }));
        }
    };
    let keys = vec![DeleteKey { key: key.clone(), version, condition }];
    let write = Write::Delete { bucket: bucket.id, keys, bypass_governance };
    let once = Invocation::request_id_in(&req.extensions);
    let answer = s3.router.write_as(once, &bucket, &key, modes, write).await.map_err(of_route)?;
    match &answer.outcome {
        WriteOutcome::Deleted { seq, keys } => match keys.first() {
            None | Some(Err(Refusal::NoSuchKey)) => Ok(written(shown(Deleted::default()), *seq, answer.ack)),
            Some(Ok(deleted)) => Ok(written(shown(*deleted), *seq, answer.ack)),
            Some(Err(refusal)) => Err(of_route(RouteError::Refused(refusal.clone()))),
        },
        WriteOutcome::Stored { .. } | WriteOutcome::Refused(_) => Err(unexpected(&answer)),
    }
}

fn shown(deleted: Deleted) -> DeleteObjectOutput {
    DeleteObjectOutput {
        delete_marker: deleted.marker.then_some(true),
        version_id: deleted.version.map(|version| version.to_string()),
        ..Default::default()
    }
}

/// Rejects a batch that is empty, too long or contains an empty key. An empty key must neither delete anything nor be
/// skipped silently.
pub fn check_batch(objects: &[ObjectIdentifier]) -> S3Result<()> {
    if objects.len() > DELETE_KEYS {
        return Err(holdfast_gateway_protocol::xml::too_many(DELETE_KEYS, "keys"));
    }
    match objects.is_empty() || objects.iter().any(|object| object.key.is_empty()) {
        true => Err(s3_error!(MalformedXML)),
        false => Ok(()),
    }
}

/// Formats an object's name for the audit log.
pub(super) fn audited(key: &str, version: Option<&str>) -> String {
    version.map_or_else(|| key.to_owned(), |version| format!("{key}?versionId={version}"))
}

/// Returns the errors for the objects that authorization removed from the batch, and records them for the audit log.
pub(super) fn refusals(call: &Call) -> S3Result<Vec<Error>> {
    let refusal = |object: &ObjectName| {
        call.notes().refused_keys.push(audited(&object.key, object.version.as_deref()));
        Error {
            code: Some(S3ErrorCode::AccessDenied.as_str().to_owned()),
            message: Some("Access Denied".to_owned()),
            key: Some(object.key.clone()),
            version_id: object.version.clone(),
        }
    };
    Ok(call.permit()?.refused().map(refusal).collect())
}

pub async fn objects(
    s3: &S3Service,
    mut req: S3Request<DeleteObjectsInput>,
) -> S3Result<S3Response<DeleteObjectsOutput>> {
    let call = Call::of(&req.extensions);
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let bucket = s3.bucket(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let named = std::mem::take(&mut input.delete.objects);
    let mut output = DeleteObjectsOutput::default();
    match call {
        Some(call) => output.errors = Some(refusals(call)?).filter(|errors| !errors.is_empty()),
        None => check_batch(&named)?,
    }
    let mut results: Vec<Option<S3Result<Deleted>>> = Vec::with_capacity(named.len());
    let mut entries = Vec::with_capacity(named.len());
    let index = s3.stores.index(bucket.clone())?;
    for object in &named {
        let (planned, result) = match plan_with(&*index, object).await {
            Ok(Some(one)) => (Some(one), None),
            Ok(None) => (None, Some(Ok(Deleted::default()))),
            Err(error) => (None, Some(Err(error))),
        };
        entries.push(entry(&object.key, object.version_id.as_deref(), planned));
        results.push(result);
    }
    if let Some(call) = call {
        insert_refused(&mut entries, call)?;
    }

    let entries: Vec<DeleteEntry> = entries.into_iter().flatten().collect();
    let bypass_governance = input.bypass_governance_retention.unwrap_or(false);
    let once = Invocation::request_id_in(&req.extensions);

    // The shard of the first key stands for all, so that a refusal is a 503 for the whole request.
    let first = entries.iter().find_map(|entry| entry.planned.as_ref()).map(|delete| delete.key.clone());
    let key_bytes = entries.iter().map(|entry| entry.named.key.as_str().len() as u64).sum();
    let work = DiskWork::entry(entries.len(), key_bytes);
    let deleting = Box::pin(s3.router.delete_many(once, &bucket, modes, entries, bypass_governance));
    let answers = match first {
        Some(key) => s3
            .router
            .with_room(&bucket, &key, work, async { Ok::<_, S3Error>(deleting.await) })
            .await
            .map_err(of_route)??,
        None => deleting.await,
    };

    let mut answers = answers.into_iter();
    let quiet = input.delete.quiet.unwrap_or(false);
    for (object, result) in named.into_iter().zip(results) {
        let audited = || audited(&object.key, object.version_id.as_deref());
        let result = result.unwrap_or_else(|| outcome(answers.next()));
        match (&result, call) {
            (Ok(_), Some(call)) if bypass_governance => call.notes().bypassed_keys.push(audited()),
            (Err(error), Some(call)) if *error.code() == S3ErrorCode::AccessDenied => {
                call.notes().refused_keys.push(audited());
            }
            _ => {}
        }
        match result {
            Ok(_) if quiet => {}
            Ok(deleted) => output.deleted.get_or_insert_default().push(DeletedObject {
                key: Some(object.key),
                version_id: object.version_id,
                delete_marker: deleted.marker.then_some(true),
                delete_marker_version_id: deleted.version.filter(|_| deleted.marker).map(|version| version.to_string()),
            }),
            Err(error) => {
                let reworded = wording::reworded(error.code().as_str(), error.message().unwrap_or_default(), false);
                output.errors.get_or_insert_default().push(Error {
                    code: Some(error.code().as_str().to_owned()),
                    message: reworded.as_deref().or(error.message()).map(str::to_owned),
                    key: Some(object.key),
                    version_id: object.version_id,
                });
            }
        }
    }
    Ok(S3Response::new(output))
}

/// `None` if the key is invalid, in which case nothing is planned.
fn entry(name: &str, version: Option<&str>, planned: Option<DeleteKey>) -> Option<DeleteEntry> {
    let version = match named_version(version) {
        Ok(RequestedVersion::Version(version)) => Some(version),
        Ok(RequestedVersion::Current | RequestedVersion::Foreign) | Err(_) => None,
    };
    let named = DeleteKey { key: key(name.to_owned()).ok()?, version, condition: Default::default() };
    Some(DeleteEntry { named, planned })
}

/// Puts the objects that authorization has removed back in their places, because a retry may have other permissions.
fn insert_refused(entries: &mut Vec<Option<DeleteEntry>>, call: &Call) -> S3Result<()> {
    let permit = call.permit()?;
    for (at, (one, is_allowed)) in permit.intent().batch.iter().zip(permit.allowed()).enumerate() {
        if !is_allowed {
            entries.insert(at, entry(&one.target.key, one.target.version.as_deref(), None));
        }
    }
    Ok(())
}

/// Builds the delete request for one object; `None` if there is nothing to delete.
fn plan(object: &ObjectIdentifier) -> S3Result<Option<DeleteKey>> {
    let key = key(object.key.clone())?;
    let tag = object.e_tag.clone().map(ETagCondition::ETag);
    let condition = condition::of_delete(tag.as_ref(), object.last_modified_time.as_ref(), object.size)?;
    // In a batch, S3 reports an invalid version ID as `NoSuchVersion`.
    let named = named_version(object.version_id.as_deref().filter(|version| !version.is_empty()));
    Ok(match named.map_err(|_| no_such_version())? {
        RequestedVersion::Current => Some(DeleteKey::current(key, condition)),
        RequestedVersion::Version(version) => Some(DeleteKey { key, version: Some(version), condition }),
        RequestedVersion::Foreign => None,
    })
}

/// Like [`plan`], but first lets the bucket's store prepare the delete and translate its version ID.
async fn plan_with(index: &dyn ObjectIndex, object: &ObjectIdentifier) -> S3Result<Option<DeleteKey>> {
    let id = object.version_id.as_deref().filter(|id| !id.is_empty());
    let conditional = object.e_tag.is_some() || object.last_modified_time.is_some() || object.size.is_some();
    match index.prepare_delete(&key(object.key.clone())?, id, conditional).await? {
        Some(version) => plan(&ObjectIdentifier { version_id: Some(version.to_string()), ..object.clone() }),
        None => plan(object),
    }
}

fn outcome(answer: Option<Result<Deleted, RouteError>>) -> S3Result<Deleted> {
    match answer {
        Some(Ok(deleted)) => Ok(deleted),
        Some(Err(RouteError::Refused(Refusal::NoSuchKey))) => Ok(Deleted::default()),
        Some(Err(error)) => Err(of_route(error)),
        None => Err(of_route(RouteError::Unknown("no response to a delete request".to_owned()))),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::VersionId;

    use super::*;

    #[test]
    fn versions_of_elsewhere_are_deleted_already_and_no_versions_are_errors() {
        let of = |version: &str| ObjectIdentifier {
            key: "k".to_owned(),
            version_id: Some(version.to_owned()),
            ..Default::default()
        };
        assert_eq!(plan(&of("null")).unwrap().unwrap().version, Some(VersionId::Null));
        assert_eq!(plan(&of("")).unwrap().unwrap().version, None);
        assert_eq!(plan(&of("3sL4kqtJlcpXroDTDmJ.rmSpXd3_IbrH")).unwrap(), None);
        for malformed in ["/", "nope"] {
            assert_eq!(plan(&of(malformed)).unwrap_err().code(), &S3ErrorCode::NoSuchVersion);
        }
    }

    #[test]
    fn one_bad_key_is_its_own_error() {
        let object = |key: &str| ObjectIdentifier { key: key.to_owned(), ..Default::default() };
        assert!(plan(&object("a")).unwrap().is_some());
        assert_eq!(plan(&object(&"k".repeat(1025))).unwrap_err().code(), &S3ErrorCode::KeyTooLongError);
        let conditional = ObjectIdentifier { size: Some(3), ..object("a") };
        assert_eq!(plan(&conditional).unwrap().unwrap().condition.if_size, Some(3));
    }

    #[test]
    fn outcomes() {
        assert!(outcome(Some(Ok(Deleted::default()))).is_ok());
        assert_eq!(outcome(None).unwrap_err().code(), &S3ErrorCode::SlowDown);
    }
}
