//! `/v1/buckets` and `/v1/usage`.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use http::Method;

use super::changes::ChangesSpec;
use super::grant::{GrantRequest, PublishRequest};
use super::owner::{self, OwnerSpec};
use super::quota::QuotaSpec;
use super::{BucketCreation, BucketSpec, changes, grant, policy, quota, standby};
use crate::admin::listing::{AFTER, bucket_listing};
use crate::admin::route::{Right, Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::resource::policy::{PolicySpec, PolicyView, document};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/buckets", "bucket list", "List all buckets")
            .query(&[AFTER])
            .json(|admin, request| async move { bucket_listing(&request, |after| super::list(&admin, after)).await }),
        RouteSpec::new(Method::GET, "/v1/buckets/{name}", "bucket show", "Get a bucket")
            .json(|admin, request| async move { Ok(super::view(&admin.bucket(request.parameter(0)).await?)) }),
        RouteSpec::new(
            Method::PUT,
            "/v1/buckets/{name}",
            "bucket create",
            "Create a bucket or a standby for any owner",
        )
        .body::<BucketSpec>()
        .json(create),
        RouteSpec::new(Method::DELETE, "/v1/buckets/{name}", "bucket remove", "Delete an empty bucket")
            .empty(|admin, request| async move { super::delete(&admin, request.parameter(0)).await }),
        RouteSpec::new(
            Method::POST,
            "/v1/buckets/{name}/release",
            "bucket release",
            "Detach a remote bucket, keeping its data",
        )
        .empty(|admin, request| async move { super::release(&admin, request.parameter(0)).await }),
        RouteSpec::new(Method::PUT, "/v1/buckets/{name}/owner", "bucket owner", "Give a bucket to another owner")
            .body::<OwnerSpec>()
            .json(|admin, request| async move { owner::set(&admin, request.parameter(0), &request.body()?).await }),
        RouteSpec::new(Method::GET, "/v1/buckets/{name}/policy", "bucket policy", "Get a bucket policy")
            .json(show_policy),
        RouteSpec::new(Method::PUT, "/v1/buckets/{name}/policy", "bucket policy", "Set a bucket policy")
            .body::<PolicySpec>()
            .empty(set_policy),
        RouteSpec::new(Method::DELETE, "/v1/buckets/{name}/policy", "bucket policy", "Delete a bucket policy")
            .empty(|admin, request| async move { policy::set(&admin, request.parameter(0), None).await }),
        RouteSpec::new(Method::POST, "/v1/buckets/{name}/allow", "bucket allow", "Grant or revoke a user's access")
            .body::<GrantRequest>()
            .json(|admin, request| async move { grant::grant(&admin, request.parameter(0), &request.body()?).await }),
        RouteSpec::new(Method::POST, "/v1/buckets/{name}/publish", "bucket publish", "Grant or revoke anonymous reads")
            .body::<PublishRequest>()
            .json(|admin, request| async move { grant::publish(&admin, request.parameter(0), &request.body()?).await }),
        RouteSpec::new(Method::GET, "/v1/buckets/{name}/changes", "bucket changes", "Get the retention of changes")
            .json(|admin, request| async move { Ok(changes::view(&admin.bucket(request.parameter(0)).await?)) }),
        RouteSpec::new(Method::PUT, "/v1/buckets/{name}/changes", "bucket changes", "Set the retention of changes")
            .body::<ChangesSpec>()
            .json(|admin, request| async move { changes::set(&admin, request.parameter(0), &request.body()?).await }),
        RouteSpec::new(Method::GET, "/v1/usage", "bucket usage", "Get the usage of all buckets").query(&[AFTER]).json(
            |admin, request| async move { bucket_listing(&request, |after| quota::usage_page(&admin, after)).await },
        ),
        RouteSpec::new(Method::GET, "/v1/buckets/{name}/usage", "bucket usage", "Get the usage of a bucket")
            .right(Right::Bucket(&["s3:ListBucket"]))
            .json(|admin, request| async move { quota::usage(&admin, Some(request.parameter(0))).await }),
        RouteSpec::new(
            Method::PUT,
            "/v1/buckets/{name}/quota",
            "bucket quota",
            "Update a bucket's quota and return it",
        )
        .body::<QuotaSpec>()
        .json(|admin, request| async move { quota::set(&admin, request.parameter(0), &request.body()?).await }),
    ]
}

async fn create(admin: Arc<Admin>, request: RouteRequest) -> Result<BucketCreation, AdminError> {
    let (name, BucketSpec { owner: asked, on, existing, standby_of, standby_key, placement }) =
        (request.parameter(0), request.body()?);
    let owner = asked.as_deref().or(admin.root()).ok_or_else(|| InvalidInput::NoOwner(name.to_owned()))?;
    if on.is_none() && existing.is_some() {
        return Err(InvalidInput::Body("`existing` needs `on`".to_owned()).into());
    }
    if on.is_some() && placement.is_some() {
        return Err(InvalidInput::Body("`placement` cannot be combined with `on`".to_owned()).into());
    }
    let require_placement = |bucket: &Bucket| match placement.and_then(|wanted| wanted.mismatch(bucket)) {
        Some(mismatch) => Err(AdminError::conflict(mismatch)),
        None => Ok(()),
    };
    let placement = placement.unwrap_or_default();
    match (standby_of, standby_key) {
        (None, None) => {
            let bucket = super::create(&admin, name, owner, on.as_deref(), existing.as_deref(), placement).await?;
            require_placement(&bucket)?;
            owner::require(&admin, &bucket, asked.as_deref()).await?;
            Ok(BucketCreation::default())
        }
        (Some(primary), Some(key)) if on.is_none() => {
            let link = standby::link(&primary, &key)?;
            let bucket = standby::create(&admin, name, owner, &link, placement).await?;
            require_placement(&bucket)?;
            owner::require(&admin, &bucket, asked.as_deref()).await?;
            Ok(BucketCreation { warning: standby::warning(&admin, name, owner, &link).await? })
        }
        _ => Err(InvalidInput::Body("a standby needs `standby_of` and `standby_key`, and no `on`".to_owned()).into()),
    }
}

async fn show_policy(admin: Arc<Admin>, request: RouteRequest) -> Result<PolicyView, AdminError> {
    let name = request.parameter(0).to_owned();
    match admin.bucket(&name).await?.document(Document::Policy) {
        Some(text) => Ok(PolicyView { document: document::from_text(text), name }),
        None => Err(AdminError::not_found(format!("bucket {name:?} has no policy"))),
    }
}

async fn set_policy(admin: Arc<Admin>, request: RouteRequest) -> Result<bool, AdminError> {
    let PolicySpec { document } = request.body()?;
    policy::set(&admin, request.parameter(0), Some(document::to_text(&document))).await
}
