//! Explains denied requests, with recent audit records and policy evaluation. Users without the admin read permission
//! see only their own requests.

use holdfast_gateway::audit::BUCKET_POLICY;
use holdfast_gateway::auth::required::ResourceRef;
use holdfast_gateway::auth::{Requester, Rights};
use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway_iam::policy::action::ADMIN_READ;
use holdfast_wire::audit::AuditFilter;
use http::{Response, StatusCode};
use serde_json::{Value, json as object};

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
    let sees_all = who.is_none();
    let filter =
        AuditFilter { who, request: ask.query("request"), refused: ask.query("refused").is_some(), limit: LINES };
    let AuditSearchResult { entries, everywhere } = activity.find(&filter).await;
    let more = entries.len() == LINES;
    let mut records = Vec::new();
    for entry in entries {
        let Ok(mut record @ Value::Object(_)) = serde_json::from_str(&entry.record) else { continue };
        record["gateway"] = entry.gateway.into();
        if sees_all {
            records.push(record);
        } else if is_own(asker.who, &record) {
            hide_statement(rights, asker, &mut record).await;
            records.push(record);
        }
    }
    json(StatusCode::OK, &object!({ "records": records, "everywhere": everywhere, "more": more }))
}

/// Whether a record with the caller's ARN is about this very caller.
fn is_own(who: &CallerIdentity, record: &Value) -> bool {
    record["who_id"].as_str() == who.distinct_id().as_deref()
        && limited_key(who).is_none_or(|key| record["access_key"] == key)
}

/// Removes the number and the Sid of a statement from a denial, if it is in a bucket policy that `asker` may not read.
async fn hide_statement(rights: &Rights, asker: Requester<'_>, record: &mut Value) {
    if !record["why"].as_str().is_some_and(|why| why.ends_with(&format!(" of {BUCKET_POLICY}"))) {
        return;
    }
    let [action, resource] = ["action", "resource"].map(|name| record["needed"][name].as_str().unwrap_or_default());
    if !may_read_policy(rights, asker, resource).await {
        record["why"] = format!("{action} on {resource}: denied by {BUCKET_POLICY}").into();
    }
}

/// Whether `asker` may read the policy of the bucket that contains `resource`, which is an ARN or a path.
async fn may_read_policy(rights: &Rights, asker: Requester<'_>, resource: &str) -> bool {
    let path = resource.strip_prefix("arn:aws:s3:::").unwrap_or(resource);
    let place = ResourceRef { bucket: path.split('/').next().unwrap_or_default(), ..ResourceRef::default() };
    rights.may(asker, "s3:GetBucketPolicy", place, None).await.unwrap_or(false)
}

/// Evaluates whether a key, user or role may perform an action, and which statement decides. `limit` is the caller's session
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
        // The policy of a session is added below. A key with its own policy is checked only as that key.
        CallerIdentity::User { name, .. } if wanted.user.is_some() => {
            wanted.user.as_deref() == Some(&**name) && (limited_key(asker.who).is_none() || limit.is_some())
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
    // The resource of an STS action is a role, whose trust policy is for administrators to read.
    let of_role = explained.in_bucket_policy && wanted.action.to_ascii_lowercase().starts_with("sts:");
    let may_read = if of_role { all } else { may_read_policy(rights, asker, &wanted.resource).await };
    if explained.in_bucket_policy && !may_read {
        let policy = if of_role { "the role's trust policy" } else { BUCKET_POLICY };
        explained.why = format!("{} by {policy}", explained.decision);
        explained.statement = None;
    }
    Ok(json(StatusCode::OK, &explained))
}
