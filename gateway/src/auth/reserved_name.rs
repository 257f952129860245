//! Decides who may create a bucket whose name a remote's `--for` mentions.
//!
//! Such a grant is given to a name, and the creator of a bucket becomes its owner, who may use it. The name is therefore
//! reserved whenever no bucket has it. This needs no stored state, so it covers the grants of every release.

use holdfast_gateway_iam::policy::action::ADMIN_WRITE;
use holdfast_gateway_iam::policy::{AccessQuery, Decision, Effect};
use holdfast_wire::remote::{Remote, Remotes};
use s3s::{S3Result, s3_error};

use super::facts::{CallerContext, RequestFacts};
use super::required::{RequiredAction, ResourceRef};
use super::rights::decide_without_bucket;
use crate::call::{Call, DeniedAction, Params};

const CREATE_BUCKET: &str = "s3:CreateBucket";

/// Fails with AccessDenied, and notes the reason for the audit log, unless the caller of an authorized CreateBucket may
/// have what the remotes give to `bucket`.
pub fn authorize(call: &Call, bucket: &str, remotes: &Remotes) -> S3Result<()> {
    let (permit, who) = (call.permit()?, call.who().ok_or_else(|| s3_error!(AccessDenied))?);
    if who.is_root() || may_create(&permit.context(call, who), &permit.intent().params, bucket, remotes) {
        return Ok(());
    }
    let resource = arn(bucket);
    let error = s3_error!(
        AccessDenied,
        "The bucket name {bucket} is reserved, because an operator has opened a remote to it. Ask an administrator to \
         create the bucket, or for a policy that allows {CREATE_BUCKET} on \"{resource}\" by name."
    );
    call.notes().refused =
        Some(DeniedAction { action: CREATE_BUCKET.to_owned(), resource, decision: Decision::NotAllowed });
    Err(error)
}

fn may_create(context: &CallerContext<'_>, params: &Params, bucket: &str, remotes: &Remotes) -> bool {
    let may = |action: &str, resource: &str| decide_without_bucket(context, action, resource).is_allowed();
    let mut granting = remotes.stores.values().filter(|remote| remote.singles_out(bucket));
    // A caller who could use the remote with somebody else's bucket of this name gains nothing from owning it.
    granting.all(|remote| may(action_to_use(remote), &arn(bucket)))
        || may(ADMIN_WRITE, "*")
        || is_given_name(context, params, bucket)
}

fn action_to_use(remote: &Remote) -> &'static str {
    if remote.is_store() { "s3:PutReplicationConfiguration" } else { "s3:PutBucketNotification" }
}

/// Whether a statement lets the caller create this bucket, but not just any. The policies of sessions and access keys
/// do not count, because their holders can write them.
fn is_given_name(context: &CallerContext<'_>, params: &Params, bucket: &str) -> bool {
    let required = RequiredAction::new(CREATE_BUCKET, ResourceRef { bucket, ..ResourceRef::default() });
    let facts = RequestFacts { context, required: &required, params, old_tags: None, bucket: None };
    // No bucket can have this name, so only wildcards match it.
    let (own, any) = (arn(bucket), arn(&"~".repeat(bucket.len())));
    let own = AccessQuery { action: CREATE_BUCKET, resource: &own, caller: context.who.caller(), facts: &facts };
    let any = AccessQuery { resource: &any, ..own };
    let mut statements = context.who.policies().0.iter().flat_map(|(_, policy)| &policy.statements);
    statements.any(|statement| statement.effect == Effect::Allow && statement.applies(&own) && !statement.applies(&any))
}

fn arn(bucket: &str) -> String {
    ResourceRef { bucket, ..ResourceRef::default() }.arn()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_gateway_iam::policy::{Policy, PolicyKind};
    use holdfast_wire::remote::RemoteSetting;
    use http::HeaderMap;
    use serde_json::{Value, json};

    use super::*;
    use crate::call::{CallerIdentity, Policies};

    fn remote(kind: Option<&str>, buckets: &str) -> Remote {
        let kind = kind.map(|kind| (RemoteSetting::Kind, kind.to_owned()));
        Remote {
            endpoint: String::new(),
            region: String::new(),
            access_key: String::new(),
            sealed: Vec::new(),
            settings: kind.into_iter().chain([(RemoteSetting::Buckets, buckets.to_owned())]).collect(),
        }
    }

    fn allow(action: &str, bucket: &str) -> Value {
        let resource = if action.starts_with("admin:") { "*".to_owned() } else { arn(bucket) };
        json!({ "Effect": "Allow", "Action": action, "Resource": resource })
    }

    fn policies(statements: &[Value]) -> Policies {
        let read = |statement: &Value| {
            let text = json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
            ("p".to_owned(), Arc::new(Policy::parse_new(&text, PolicyKind::Identity, "").unwrap()))
        };
        Arc::new(statements.iter().map(read).collect())
    }

    /// Whether ann, who may create any bucket and has these further statements, may create `ann-docs`.
    fn may(own: &[Value], limits: &[Value], remotes: &[Remote]) -> bool {
        let (policies, limits) = (policies(&[&[allow(CREATE_BUCKET, "*")], own].concat()), policies(limits));
        let who = &CallerIdentity::User {
            name: "ann".into(),
            path: "/".into(),
            id: "ann".into(),
            access_key: "AK".into(),
            policies,
            limits,
            session: None,
        };
        let headers = &HeaderMap::new();
        let context = CallerContext { who, origin: None, headers, call: None, now_ms: 0, region: "eu", given: &[] };
        let stores = remotes.iter().enumerate().map(|(number, remote)| (number.to_string(), remote.clone())).collect();
        may_create(&context, &Params::default(), "ann-docs", &Remotes { version: 1, stores })
    }

    #[test]
    fn a_name_is_reserved_unless_every_bucket_gets_the_same() {
        for (kind, buckets, is_reserved) in [
            (None, "ann-docs=copy", true),
            (None, "other,ann-*", true),
            (None, "ann-docs=copy,*", true),
            (None, "*,ann-docs=copy", false),
            (None, "other=ann-docs", false),
            (None, "", false),
            (Some("webhook"), "other,ann-docs", true),
            (Some("webhook"), "*-docs", true),
            (Some("webhook"), "ann-docs,*", false),
            (Some("webhook"), "ann", false),
        ] {
            assert_eq!(may(&[], &[], &[remote(kind, buckets)]), !is_reserved, "{kind:?} {buckets}");
        }
    }

    #[test]
    fn a_reserved_name_needs_a_policy_for_that_name_or_the_right_to_use_the_remotes() {
        let both = [remote(None, "ann-docs=copy"), remote(Some("webhook"), "ann-*")];
        let not_resource = json!({ "Effect": "Allow", "Action": CREATE_BUCKET, "NotResource": arn("other") });
        for (statement, expected) in [
            (allow(CREATE_BUCKET, "ann-docs"), true),
            (allow(CREATE_BUCKET, "ann-*"), true),
            (allow(CREATE_BUCKET, "${aws:username}-*"), true),
            (allow(ADMIN_WRITE, "*"), true),
            (allow("s3:*", "*"), true),
            (allow(CREATE_BUCKET, "bob-*"), false),
            (allow(CREATE_BUCKET, "???*"), false),
            (not_resource, false),
            (allow("s3:ListBucket", "ann-docs"), false),
            (allow("admin:Read", "*"), false),
            (allow("s3:PutBucketNotification", "*"), false),
        ] {
            assert_eq!(may(std::slice::from_ref(&statement), &[], &both), expected, "{statement}");
        }
        assert!(may(&[allow("s3:PutBucketNotification", "*")], &[], &both[1..]));
        assert!(!may(&[], &[allow("s3:*", "ann-docs")], &both), "a caller cannot give itself the name");
    }
}
