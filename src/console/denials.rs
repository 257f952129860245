//! Explains denied requests, with recent audit records and policy evaluation. Users without the admin read permission
//! see only their own requests.

use holdfast_gateway::auth::required::ResourceRef;
use holdfast_gateway::auth::rights::ADMIN_READ;
use holdfast_gateway::auth::{Requester, Rights};
use holdfast_gateway::call::CallerIdentity;
use holdfast_wire::audit::AuditFilter;
use http::{Response, StatusCode};
use serde_json::{Map, Value, json as object};

use super::reply::ConsoleError;
use crate::admin::route::RouteRequest;
use crate::admin::server::Api;
use crate::audit::activity::{AuditExchange, AuditSearchResult};
use crate::http::{HttpBody, json};
use crate::resource::explain::{self, ExplainRequest};

/// Maximum number of records in a response.
const LINES: usize = 200;

/// The caller's access key, if it has its own policy. Such a key may not act for the user's other keys.
pub fn limited_key(who: &CallerIdentity) -> Option<&str> {
    who.access_key().filter(|_| matches!(who, CallerIdentity::User { limits, .. } if !limits.is_empty()))
}

/// The newest audit records of all gateways, optionally filtered by `request` ID or to `refused` requests.
pub async fn activity(
    activity: &AuditExchange,
    rights: &Rights,
    asker: Requester<'_>,
    ask: &RouteRequest,
) -> Response<HttpBody> {
    let who = (!rights.may_administer(asker, ADMIN_READ)).then(|| asker.who.arn());
    let only_key = limited_key(asker.who).filter(|_| who.is_some());
    let filter =
        AuditFilter { who, request: ask.query("request"), refused: ask.query("refused").is_some(), limit: LINES };
    let AuditSearchResult { entries, everywhere } = activity.find(&filter).await;
    let records = entries.into_iter().filter_map(|entry| {
        let mut record: Map<String, Value> = serde_json::from_str(&entry.record).ok()?;
        record.insert("gateway".to_owned(), entry.gateway.into());
        only_key.is_none_or(|key| record.get("access_key").is_some_and(|found| found == key)).then_some(record)
    });
    json(StatusCode::OK, &object!({ "records": records.collect::<Vec<_>>(), "everywhere": everywhere }))
}

/// Evaluates whether a key or role may perform an action, and which statement decides. `limit` is the caller's session
/// policy.
pub async fn explain(
    api: &Api,
    rights: &Rights,
    asker: Requester<'_>,
    limit: Option<String>,
    mut wanted: ExplainRequest,
) -> Result<Response<HttpBody>, ConsoleError> {
    let all = rights.may_administer(asker, ADMIN_READ);
    let own = match asker.who {
        CallerIdentity::Session { role, session, .. } => {
            wanted.key.is_none() && wanted.role == Some(format!("{role}/{session}"))
        }
        who if limited_key(who).is_some() => wanted.key.as_deref() == limited_key(who),
        CallerIdentity::User { name, .. } => {
            let now = api.admin().identities().await.map_err(|_| ConsoleError::busy())?;
            wanted.key.as_ref().and_then(|key| now.keys.get(key)).is_some_and(|key| *key.user == **name)
        }
        CallerIdentity::Root { .. } | CallerIdentity::Anonymous => false,
    };
    if own {
        wanted.session_policy = limit;
    } else if !all {
        return Err(ConsoleError::forbidden(format!(
            "missing permission {ADMIN_READ}, which is required to check other users"
        )));
    }
    let mut explained =
        explain::explain(api.admin(), &wanted).await.map_err(|problem| ConsoleError::bad(problem.to_string()))?;
    // With invented facts, the evaluation can get as far as the tags of an object that the caller may not read.
    let object = wanted.place();
    let read_tags = if object.version.is_some() { "s3:GetObjectVersionTagging" } else { "s3:GetObjectTagging" };
    if explained.probes_tags
        && !all
        && !object.key.is_empty()
        && !rights.may(asker, read_tags, object, None).await.unwrap_or(false)
    {
        return Err(ConsoleError::forbidden(format!(
            "missing permission {read_tags}, which is required to check a key or session whose policy tests tags"
        )));
    }
    let path = wanted.resource.strip_prefix("arn:aws:s3:::").unwrap_or(&wanted.resource);
    let bucket = path.split('/').next().unwrap_or_default();
    let place = ResourceRef { bucket, ..ResourceRef::default() };
    // The resource of an STS action is a role, whose trust policy is for administrators to read.
    let of_role = explained.in_bucket_policy && wanted.action.to_ascii_lowercase().starts_with("sts:");
    if explained.in_bucket_policy
        && !(of_role && all)
        && !rights.may(asker, "s3:GetBucketPolicy", place, None).await.unwrap_or(false)
    {
        explained.statement = None;
    }
    Ok(json(StatusCode::OK, &explained))
}
