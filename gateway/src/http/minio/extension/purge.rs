//! `x-minio-force-delete`: deletes every version of an object and of the objects below it, or a bucket with its
//! contents.
//!
//! A first pass authorizes every version, so that a denial deletes nothing. The second pass is not atomic: after an
//! error, repeating the request deletes the rest. The caller needs no right to list, so no error names a key.
//!
//! Under its own name, Holdfast serves the request only where an ordinary delete has the same effect. An application
//! that always sends the header must not begin to lose its old versions with an upgrade.

use std::sync::Arc;

use holdfast_gateway_iam::policy::action::FORCE_DELETE_BUCKET;
use holdfast_gateway_protocol::error::{custom, slow_down};
use holdfast_gateway_protocol::error_xml::element;
use holdfast_gateway_protocol::minio_extension::{self, FORCE_DELETE, Place};
use holdfast_gateway_protocol::xml::{child_text, shape, writing};
use holdfast_gateway_store::Location;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::SiteRole;
use http::request::Parts;
use http::{Method, StatusCode, header};
use s3s::{Body, S3Error, S3ErrorCode, S3Result, s3_error};

use super::listing::{Scope, VersionListing};
use super::steps::{self, Steps};
use crate::auth::BucketLookup;
use crate::call::{CallerIdentity, Intent, ObjectName};

const ONLY_AS_MINIO: &str = "Holdfast deletes contents by force only when it is started under the name minio. Delete \
                             them first, for example with `mc rm --recursive --force --versions`.";
const LOCKED: &str = "A forced delete is forbidden in a bucket with Object Lock. Delete the versions one by one.";
/// A batch is sent once its document has this size. Escaped keys can make a whole page too large for one request.
const BATCH_BYTES: usize = 1 << 20;

/// Deletes `target` and everything below it. `a` includes `a/b`, but not `ab`.
pub async fn object(steps: &Steps<'_>, target: &ObjectName) -> S3Result<()> {
    if target.version.is_some() {
        return Err(refusal("It deletes all versions. Send either this header or a version ID."));
    }
    let purge = Purge::new(steps).await?;
    let below = format!("{}/", target.key);
    let scopes = match target.key.ends_with('/') {
        true => vec![Scope::Prefix(&target.key)],
        false => vec![Scope::Key(&target.key), Scope::Prefix(&below)],
    };
    if steps.shared.minio.is_none() {
        for scope in scopes {
            let mut listing = VersionListing::new(steps, scope);
            while let Some(page) = purge.next(&mut listing).await? {
                if page.iter().any(|version| version != target) {
                    return Err(refusal(ONLY_AS_MINIO));
                }
            }
        }
        return purge.delete_one(target).await;
    }
    if purge.has_object_lock().await? {
        return Err(s3_error!(InvalidRequest, "{LOCKED}"));
    }
    purge.run(&scopes).await
}

/// Deletes the bucket with its contents.
pub async fn bucket(steps: &Steps<'_>) -> S3Result<()> {
    let delete = steps.head(Method::DELETE, "", &[])?;
    if steps.shared.minio.is_none() {
        return steps.send(delete, Body::empty()).await.map(drop).map_err(|error| match error.code() {
            S3ErrorCode::BucketNotEmpty => steps::with_sentence(error, ONLY_AS_MINIO),
            _ => error,
        });
    }
    if !steps.shared.access.may_also(steps.call, FORCE_DELETE_BUCKET, &ObjectName::new(steps.bucket, "")).await {
        return Err(s3_error!(AccessDenied, "Deleting a bucket with its contents requires {FORCE_DELETE_BUCKET}."));
    }
    let purge = Purge::new(steps).await?;
    let obstacle = if purge.has_object_lock().await? {
        LOCKED
    } else if SiteRole::of(&purge.bucket).is_some() {
        "A forced delete is forbidden for a bucket that is replicated. Remove its replication first."
    } else if matches!(Location::of(&purge.bucket), Location::Migrating(_)) {
        "A forced delete is forbidden for a bucket that is being migrated. Finish the migration first."
    } else {
        purge.run(&[Scope::Prefix("")]).await?;
        return steps.send(delete, Body::empty()).await.map(drop);
    };
    let message = format!("The specified method is not allowed against this resource. {obstacle}");
    Err(custom("MethodNotAllowed", StatusCode::METHOD_NOT_ALLOWED, message))
}

fn refusal(advice: &str) -> S3Error {
    minio_extension::refusal(Place::Header, FORCE_DELETE, advice).into()
}

fn denied() -> S3Error {
    s3_error!(AccessDenied, "A forced delete requires the right to delete every object and version that it covers.")
}

struct Purge<'a> {
    steps: &'a Steps<'a>,
    bucket: Arc<Bucket>,
    /// Whether versioning has ever been enabled, in whichever store has the objects.
    is_versioned: bool,
}

impl<'a> Purge<'a> {
    async fn new(steps: &'a Steps<'a>) -> S3Result<Self> {
        let versioning = steps.look_up(&[("versioning", "")]).await?;
        let is_versioned =
            [">Enabled<", ">Suspended<"].iter().any(|it| String::from_utf8_lossy(&versioning).contains(it));
        match steps.shared.buckets.as_ref().ok_or_else(slow_down)?.find(steps.bucket).await {
            BucketLookup::Found(bucket) => Ok(Self { steps, bucket, is_versioned }),
            BucketLookup::Missing => Err(s3_error!(NoSuchBucket)),
            BucketLookup::Unknown => Err(slow_down()),
        }
    }

    async fn has_object_lock(&self) -> S3Result<bool> {
        match self.steps.look_up(&[("object-lock", "")]).await {
            Ok(document) => Ok(String::from_utf8_lossy(&document).contains(">Enabled<")),
            // The bucket has no configuration, or its remote store has no Object Lock.
            Err(error) if error.status_code().is_some_and(|status| matches!(status.as_u16(), 404 | 501)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The next page. Without versioning it names no versions, so that `s3:DeleteObject` is enough to delete it.
    async fn next(&self, listing: &mut VersionListing<'_>) -> S3Result<Option<Vec<ObjectName>>> {
        let mut page = listing.next().await?;
        if !self.is_versioned {
            for object in page.iter_mut().flatten() {
                object.version.take_if(|id| id == "null");
            }
        }
        Ok(page)
    }

    async fn run(&self, scopes: &[Scope<'_>]) -> S3Result<()> {
        if !self.steps.call.who().is_some_and(CallerIdentity::is_root) {
            for scope in scopes {
                self.authorize(*scope).await?;
            }
        }
        for scope in scopes {
            let mut listing = VersionListing::new(self.steps, *scope);
            let mut next = self.next(&mut listing).await?;
            while let Some(page) = next {
                // The listing continues from the last version of a page, which therefore must still exist.
                next = self.next(&mut listing).await?;
                self.delete(page).await?;
            }
        }
        Ok(())
    }

    async fn authorize(&self, scope: Scope<'_>) -> S3Result<()> {
        let mut listing = VersionListing::new(self.steps, scope);
        while let Some(page) = self.next(&mut listing).await? {
            let batch: Vec<_> = page.into_iter().map(|target| Intent { target, ..Intent::default() }).collect();
            let intent = Intent { target: ObjectName::new(self.steps.bucket, ""), batch, ..Intent::default() };
            if !intent.batch.is_empty() && !self.steps.allows(&self.batch_head()?, intent).await? {
                return Err(denied());
            }
        }
        Ok(())
    }

    fn batch_head(&self) -> S3Result<Parts> {
        self.steps.head(Method::POST, "", &[("delete", "")])
    }

    async fn delete(&self, page: Vec<ObjectName>) -> S3Result<()> {
        let mut objects = String::new();
        for object in &page {
            if !writing::is_writable(&object.key) {
                self.delete_one(object).await?;
                continue;
            }
            objects.push_str("<Object>");
            element(&mut objects, "Key", &object.key);
            if let Some(id) = &object.version {
                element(&mut objects, "VersionId", id);
            }
            objects.push_str("</Object>");
            if objects.len() >= BATCH_BYTES {
                self.delete_batch(std::mem::take(&mut objects)).await?;
            }
        }
        self.delete_batch(objects).await
    }

    /// Sends DeleteObjects with these `Object` elements.
    async fn delete_batch(&self, objects: String) -> S3Result<()> {
        if objects.is_empty() {
            return Ok(());
        }
        let (mut head, document) = (self.batch_head()?, format!("<Delete><Quiet>true</Quiet>{objects}</Delete>"));
        head.headers.insert(header::CONTENT_LENGTH, document.len().into());
        first_error(&self.steps.send(head, document.into()).await?).map_or(Ok(()), Err)
    }

    async fn delete_one(&self, object: &ObjectName) -> S3Result<()> {
        let version = object.version.as_deref().map(|id| ("versionId", id));
        let head = self.steps.head(Method::DELETE, &object.key, version.as_slice())?;
        let names_key = |error: &S3Error| error.message().is_some_and(|message| message.starts_with("User: "));
        let deleted = self.steps.send(head, Body::empty()).await;
        deleted.map(drop).map_err(|error| if names_key(&error) { denied() } else { error })
    }
}

/// The first error in the response to DeleteObjects.
fn first_error(response: &[u8]) -> Option<S3Error> {
    let text = String::from_utf8_lossy(response);
    let Some(document) = shape::response(&text) else { return Some(slow_down()) };
    let failed = document.root_element().children().find(|node| node.tag_name().name() == "Error")?;
    let text_of = |name: &str| child_text(failed, name).unwrap_or_default();
    let mut error = steps::error(text_of("Code"), text_of("Message").to_owned());
    if error.status_code().is_none() {
        error.set_status_code(StatusCode::CONFLICT);
    }
    Some(error)
}
