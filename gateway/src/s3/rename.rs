//! RenameObject: a single log entry that moves no data. The source and destination keys must be in the same shard, so
//! the first rename marks its bucket, whose directories early splits then leave whole.

use std::time::Duration;

use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_gateway_protocol::error::{custom, of_route};
use holdfast_gateway_store::local::{KeyUser, authorize_decrypt, unexpected};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::{ETags, ReadCondition};
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::format::EARLY_SPLIT_FORMAT;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::placement::Placement;
use holdfast_wire::request::{GetObject, Refusal, RenameObject, Write, WriteOutcome};
use s3s::dto::{ETagCondition, RenameObjectInput, RenameObjectOutput};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::answer::written;
use super::read::pin;
use super::request::{key, modes};
use super::{S3Service, condition};
use crate::auth::key_use::key_user;
use crate::call::Invocation;
use crate::guard::copied;

/// How often a rename is tried if its source may have been replaced after the access check.
const ATTEMPTS: u8 = 3;
/// How long a rename waits for the mark on its bucket.
const MARK_TIMEOUT: Duration = Duration::from_secs(1);

fn source(text: &str, bucket: &Bucket) -> S3Result<ObjectKey> {
    let source = copied::renamed(text, bucket.name.as_str());
    key(source.ok_or_else(|| s3_error!(InvalidArgument, "The rename source is not valid UTF-8"))?)
}

/// Parses an ETag condition on the source, which s3s passes as a string.
fn tag(text: Option<&str>) -> S3Result<Option<ETagCondition>> {
    let tag = text.map(str::parse::<ETagCondition>).transpose();
    tag.map_err(|_| s3_error!(InvalidArgument, "Invalid ETag in a source condition"))
}

/// Maximum length of `x-amz-client-token`, in characters.
const TOKEN_MAX: usize = 64;

/// Validates the client's idempotency token, which identifies its [`Invocation`].
fn check_token(token: &str) -> S3Result<()> {
    if token.len() > TOKEN_MAX || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(s3_error!(InvalidArgument, "x-amz-client-token must be at most {TOKEN_MAX} printable characters"));
    }
    Ok(())
}

pub async fn object(s3: &S3Service, mut req: S3Request<RenameObjectInput>) -> S3Result<S3Response<RenameObjectOutput>> {
    let input = &mut req.input;
    let modes = modes(&req.headers)?;
    let key = key(std::mem::take(&mut input.key))?;
    let bucket = s3.bucket(&input.bucket, None).await?;
    let from_key = source(&input.rename_source, &bucket)?;
    let target = condition::of_read(
        input.destination_if_match.as_ref(),
        input.destination_if_none_match.as_ref(),
        input.destination_if_modified_since.as_ref(),
        input.destination_if_unmodified_since.as_ref(),
    );
    let origin = condition::of_read(
        tag(input.source_if_match.as_deref())?.as_ref(),
        tag(input.source_if_none_match.as_deref())?.as_ref(),
        input.source_if_modified_since.as_ref(),
        input.source_if_unmodified_since.as_ref(),
    );
    input.client_token.as_deref().map(check_token).transpose()?;
    let once = Invocation::request_id_in(&req.extensions);
    mark_bucket(s3, &bucket).await;
    // With a request ID, this may be a retry of a rename from before a shard split, so the shard must decide.
    if once.is_none() && !s3.router.same_shard((&bucket, &from_key), (&bucket, &key)) {
        return Err(across_shards(bucket.placement, &from_key, &key));
    }
    let user = key_user(&req.extensions, bucket.name.as_str(), from_key.as_str());
    let checks_key = s3.config.keys.is_some() && !user.is_root();
    let pin = pin(&req.extensions, &from_key, None)?;
    let mut attempt = 0;
    let answer = loop {
        let mut from_condition = origin.clone();
        if checks_key {
            from_condition = authorized_source(s3, (&bucket, &from_key), user, from_condition).await?;
        }
        let rename = RenameObject {
            bucket: bucket.id,
            key: key.clone(),
            from_key: from_key.clone(),
            condition: target.clone(),
            from_condition,
        };
        // A client's retry goes through the same IDs, and so arrives at the same outcome.
        let request = once.map(|once| once.derive(&[attempt]));
        attempt += 1;
        match s3.router.write_pinned((request, pin.as_ref()), &bucket, &key, modes, Write::Rename(rename)).await {
            Err(RouteError::Refused(Refusal::Condition(_))) if checks_key && attempt < ATTEMPTS => {}
            Err(RouteError::Refused(Refusal::WrongShard)) => {
                return Err(across_shards(bucket.placement, &from_key, &key));
            }
            answer => break answer.map_err(of_route)?,
        }
    };
    let WriteOutcome::Stored { seq, .. } = answer.outcome else { return Err(unexpected(&answer)) };
    Ok(written(RenameObjectOutput {}, seq, answer.ack))
}

/// Records that the bucket's clients rename objects. A rename needs only its own shard, so it goes on if that fails.
async fn mark_bucket(s3: &S3Service, bucket: &Bucket) {
    let is_needed =
        matches!(bucket.placement, Placement::Nested { .. }) && bucket.document(Document::Renames).is_none();
    // For the check of the format.
    holdfast_wire::needed_for_protocol!(5);
    if !is_needed || !s3.router.membership().view().has_format(EARLY_SPLIT_FORMAT) {
        return;
    }

    let mark = BucketChange::Document(Document::Renames, Some(String::new()));
    let marking = Box::pin(s3.router.change_bucket(bucket.name.clone(), mark));
    if !matches!(tokio::time::timeout(MARK_TIMEOUT, marking).await, Ok(Ok(_))) {
        tracing::debug!(bucket = %bucket.name, "failed to record that the bucket has renames; the next one will retry");
    }
}

/// Requires `kms:Decrypt` for an SSE-KMS source, because a policy may allow that under the new name only. Returns
/// `condition` narrowed to the content that was checked, so that no other object can take its place.
async fn authorized_source(
    s3: &S3Service,
    (bucket, key): (&Bucket, &ObjectKey),
    user: KeyUser<'_>,
    condition: ReadCondition,
) -> S3Result<ReadCondition> {
    let get = GetObject::record(bucket.id, key.clone(), None);
    let source = match s3.router.get_excerpt(bucket, RequestModes::default(), get).await {
        Ok(got) => Some(got.object),
        // The shard gives the error, or the outcome of an earlier attempt.
        Err(RouteError::NotRead(_) | RouteError::Absent(_)) => None,
        Err(error) => return Err(of_route(error)),
    };
    authorize_decrypt(user, source.as_ref().and_then(|source| source.detail.seal.as_ref()))?;
    let checked = source.filter(|source| condition.judge(&source.summary).is_ok());
    let if_match = Some(ETags::OneOf(checked.map(|source| source.summary.etag).into_iter().collect()));
    Ok(ReadCondition { if_match, ..condition })
}

fn across_shards(placement: Placement, from: &ObjectKey, to: &ObjectKey) -> s3s::S3Error {
    let cause = if placement == Placement::WholeKey {
        "The bucket has `key` placement, which spreads the keys of every directory."
    } else if from.root_directory() == to.root_directory() {
        "Their top-level directory has been split over several shards, which cannot be undone."
    } else {
        "They are in different top-level directories."
    };
    let message = format!(
        "The source and destination keys are in different shards, so the rename cannot be atomic. {cause} Copy and \
         delete instead."
    );
    custom("NotImplemented", http::StatusCode::NOT_IMPLEMENTED, message)
}

#[cfg(test)]
mod tests {
    use holdfast_wire::bucket::BucketState;
    use holdfast_wire::id::BucketId;

    use super::*;

    fn bucket() -> Bucket {
        Bucket {
            id: BucketId(1),
            name: "bucket".parse().unwrap(),
            owner: "owner".to_owned(),
            created_ms: 0,
            revision: 1,
            state: BucketState::Active,
            placement: Placement::RootDirectory,
            tags: Vec::new(),
            configuration: Default::default(),
        }
    }

    #[test]
    fn the_refusal_names_the_cause_that_applies() {
        let nested = Placement::Nested { arc: 0 };
        for (placement, to, cause) in [
            (nested, "a/new", "has been split"),
            (nested, "b/new", "different top-level directories"),
            (Placement::RootDirectory, "b/new", "different top-level directories"),
            (Placement::WholeKey, "a/new", "`key` placement"),
        ] {
            let error = across_shards(placement, &"a/old".parse().unwrap(), &to.parse().unwrap());
            assert!(error.message().unwrap().contains(cause), "{placement:?} {to}: {error:?}");
        }
    }

    #[test]
    fn a_token_is_short_and_printable() {
        assert!(check_token(&"t".repeat(64)).is_ok());
        assert!(check_token(&"t".repeat(65)).is_err() && check_token("a b").is_err());
    }

    #[test]
    fn the_source_is_decoded_once_and_may_name_the_bucket() {
        let bucket = bucket();
        for (text, expected) in [
            ("old", "old"),
            ("/bucket/old", "old"),
            ("bucket/old", "bucket/old"),
            ("/other/old", "/other/old"),
            ("a%2520b", "a%20b"),
            ("a+b%2Bc", "a b+c"),
            ("/bucket/a%2Fb", "a/b"),
        ] {
            assert_eq!(source(text, &bucket).unwrap().as_str(), expected, "{text}");
        }
        assert!(
            source("", &bucket).is_err() && source("/bucket/", &bucket).is_err() && source("%ff", &bucket).is_err()
        );
    }
}
