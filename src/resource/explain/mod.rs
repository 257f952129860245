//! Explains why a request would be allowed or denied. It uses the gateway's own evaluation, and names the statement
//! that decides.

pub mod command;
pub mod readers;
pub mod routes;

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_gateway::audit::place;
use holdfast_gateway::auth::authorize::Authorizer;
use holdfast_gateway::auth::directory::PolicyCompiler;
use holdfast_gateway::auth::facts::CallerContext;
use holdfast_gateway::auth::required::{RequiredAction, ResourceRef};
use holdfast_gateway::auth::rights::{decide_without_bucket, plain_params};
use holdfast_gateway::auth::{BucketSource, RecordUnavailable, key_use};
use holdfast_gateway::call::{CallerIdentity, Policies, Provenance};
use holdfast_gateway::sts::role_name;
use holdfast_gateway::sts::trust::RoleAssumption;
use holdfast_gateway_iam::policy::action::ASSUME_ROLE;
use holdfast_gateway_iam::policy::action::TAG_RESOURCE;
use holdfast_gateway_iam::policy::condition::fold;
use holdfast_gateway_iam::policy::evaluate::EXISTING_TAGS;
use holdfast_gateway_iam::policy::keys::ConditionKey;
use holdfast_gateway_iam::policy::kms::is_key_action;
use holdfast_gateway_iam::policy::principal::canonical_arn;
use holdfast_gateway_iam::policy::{Decision, Policy, StatementSource, action};
use holdfast_gateway_iam::{ldap, records};
use holdfast_gateway_store::encryption::key_name;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::identity::{EntityKind, Identities};
use http::HeaderMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::admin::{Admin, AdminError, InvalidInput};
use crate::resource::policy::document;

/// A hypothetical request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExplainRequest {
    /// The caller's access key ID. Without it, `user` and `role`, the caller is anonymous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Instead of a key, a user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Instead of a key, a role session: `ROLE` or `ROLE/SESSION`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The policy of the session of that user or role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_policy: Option<String>,
    /// The IAM action, such as `s3:GetObject`.
    pub action: String,
    /// The resource: `arn:aws:s3:::bucket/key`, or `bucket/key`.
    pub resource: String,
    /// The values of condition keys.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub facts: BTreeMap<String, String>,
}

impl ExplainRequest {
    /// The bucket or object that it names.
    pub fn place(&self) -> ResourceRef<'_> {
        let path = self.resource.strip_prefix("arn:aws:s3:::").unwrap_or(&self.resource);
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        let version = self.facts.iter().find(|(key, _)| fold(key) == "s3:versionid").map(|(_, id)| id.as_str());
        ResourceRef { bucket, key, version }
    }

    fn limits(&self) -> Result<Policies, AdminError> {
        let limit = self.session_policy.as_deref().map(Policy::identity).transpose();
        let limit = limit.map_err(|error| AdminError::Policy { name: "session".to_owned(), error })?;
        Ok(Arc::new(Vec::from_iter(limit.map(|policy| ("session".to_owned(), Arc::new(policy))))))
    }

    fn given(&self) -> Result<Vec<(String, String)>, InvalidInput> {
        let folded = |(key, value): (&String, &String)| match ConditionKey::parse(&fold(key)) {
            Some(_) => Ok((fold(key), value.clone())),
            None => Err(InvalidInput::Body(format!("the condition key {key} never has a value in Holdfast"))),
        };
        self.facts.iter().map(folded).collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Explanation {
    /// `allowed` or `denied`.
    pub decision: String,
    /// The reason, as a sentence.
    pub why: String,
    pub who: String,
    /// The distinguished name of a directory user's entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ldap: Option<String>,
    /// The policies that were evaluated.
    pub policies: Vec<String>,
    /// The deciding statement.
    pub statement: Option<Value>,
    /// Whether that statement is in the bucket policy.
    #[serde(skip)]
    pub in_bucket_policy: bool,
    /// Whether the policy of the key or session tests the object's tags, so that its author can probe them.
    #[serde(skip)]
    pub probes_tags: bool,
}

impl Explanation {
    fn without_statement(allowed: bool, why: &str, who: String) -> Self {
        let decision = if allowed { "allowed" } else { "denied" }.to_owned();
        Self {
            decision,
            why: why.to_owned(),
            who,
            ldap: None,
            policies: Vec::new(),
            statement: None,
            in_bucket_policy: false,
            probes_tags: false,
        }
    }
}

/// Normalizes an action name, in which `s3:` is optional.
fn action(asked: &str) -> Result<String, AdminError> {
    let (service, name) = asked.split_once(':').unwrap_or(("s3", asked));
    if !service.eq_ignore_ascii_case("s3") {
        return Ok(asked.to_owned());
    }
    let known = action::all().find(|(known, _)| known.eq_ignore_ascii_case(name));
    match (known, action::suggest_action(name)) {
        (Some((known, _)), _) => Ok(format!("s3:{known}")),
        (None, Some(meant)) => Err(AdminError::invalid(format!("unknown action {asked:?}: did you mean s3:{meant}?"))),
        (None, None) => Ok(asked.to_owned()),
    }
}

/// What an explanation is based on.
struct Explainer<'a> {
    identities: &'a Identities,
    /// The bucket of the resource, if it exists.
    bucket: Option<&'a Bucket>,
    /// Supplies the tags and the ACL of the object.
    objects: Option<&'a dyn BucketSource>,
    root: Option<&'a str>,
    region: &'a str,
    now_ms: u64,
}

impl Explainer<'_> {
    async fn explain(&self, request: &ExplainRequest) -> Result<Explanation, AdminError> {
        let (action, given, headers) = (action(&request.action)?, request.given()?, HeaderMap::new());
        let who = match self.caller(request)? {
            Ok(who) if who.is_root() => {
                return Ok(Explanation::without_statement(true, "the root key has full access", who.arn()));
            }
            Ok(who) => who,
            Err(explained) => return Ok(explained),
        };
        let (now_ms, region) = (self.now_ms, self.region);
        let context =
            CallerContext { who: &who, origin: None, headers: &headers, call: None, now_ms, region, given: &given };
        let (mut resource_policy, mut caveat) = (None, "");
        let decision = if action.starts_with("s3:") {
            let bucket = self.bucket.filter(|_| !["s3:CreateBucket", TAG_RESOURCE].contains(&action.as_str()));
            resource_policy =
                bucket.and_then(|bucket| bucket.document(Document::Policy)).map(|text| ("bucket's", text));
            let place = if request.resource == "*" { ResourceRef::default() } else { request.place() };
            let (authorizer, required, params) =
                (Authorizer::default(), RequiredAction::new(&action, place), plain_params());
            let decided = match authorizer.decide(self.objects, &context, &required, &params, bucket).await {
                Err(RecordUnavailable) => {
                    caveat = "; the object's tags could not be read, so pass them as facts";
                    authorizer.decide(None, &context, &required, &params, bucket).await
                }
                decided => decided,
            };
            decided.map_or(Decision::NotAllowed, |(decision, _)| decision)
        } else if is_key_action(&action) {
            let name = key_name(&request.resource).map_err(|error| AdminError::invalid(error.to_string()))?;
            let decision = key_use::decide_without_object(&context, &action, name);
            let is_ungranted = matches!(decision, Decision::NotAllowed | Decision::NotInSession);
            if is_ungranted && !matches!(who, CallerIdentity::Anonymous) {
                caveat = "; only the default key, used without a key ID, needs no grant";
            }
            decision
        } else if let Some(name) = role_name(&request.resource).filter(|_| action.eq_ignore_ascii_case(ASSUME_ROLE)) {
            let missing = || AdminError::NoSuch { kind: EntityKind::Role, name: name.to_owned() };
            let role = PolicyCompiler::new(self.identities).role(name).ok_or_else(missing)?;
            resource_policy = self.identities.roles.get(name).map(|role| ("role's trust", role.trust.as_str()));
            let assumption = RoleAssumption { context: &context, person: None, session_name: "any", external_id: None };
            if matches!(who, CallerIdentity::Anonymous) { Decision::NotAllowed } else { assumption.decide(name, &role) }
        } else {
            if action::is_iam_action(&action) {
                caveat = "; admin:Read and admin:Write allow iam: actions unless they are denied, and a grant of one \
                          reaches only the user's own access keys";
            }
            decide_without_bucket(
                &context,
                &action,
                &canonical_arn(&request.resource).unwrap_or(request.resource.clone()),
            )
        };
        let mut explained = self.describe(&decision, &who, request, resource_policy);
        explained.why += caveat;
        Ok(explained)
    }

    /// The caller, or the explanation if it is denied before any policy is evaluated.
    fn caller(&self, request: &ExplainRequest) -> Result<Result<CallerIdentity, Explanation>, AdminError> {
        let (now, mut compiler) = (self.identities, PolicyCompiler::new(self.identities));
        let refused = |why: &str, who: &str| Explanation::without_statement(false, why, who.to_owned());
        let blocked = |name: &str| {
            if let Err(error) = records::removed_at(now, name) {
                return Some(refused(&error.to_string(), name));
            }
            let block = ldap::block(now, name, self.now_ms)?;
            Some(refused(&block.to_string(), name))
        };
        const UNREADABLE: &str = "one of its policies cannot be read";
        if let Some(name) = request.user.as_deref() {
            if request.key.is_some() || request.role.is_some() {
                return Err(InvalidInput::Body("specify only one of `key`, `user` and `role`".to_owned()).into());
            }
            let missing = || AdminError::NoSuch { kind: EntityKind::User, name: name.to_owned() };
            return Ok(if !now.users.get(name).ok_or_else(missing)?.enabled {
                Err(refused("the user is disabled", name))
            } else if let Some(blocked) = blocked(name) {
                Err(blocked)
            } else {
                compiler.named(name, "", request.limits()?, None).ok_or_else(|| refused(UNREADABLE, name))
            });
        }
        if let Some(id) = request.key.as_deref() {
            if self.root == Some(id) {
                return Ok(Ok(CallerIdentity::Root { access_key: id.into() }));
            }
            let key =
                now.keys.get(id).ok_or_else(|| AdminError::NoSuch { kind: EntityKind::Key, name: id.to_owned() })?;
            return Ok(if key.expires_ms.is_some_and(|at| self.now_ms >= at) {
                Err(refused("the key has expired", &key.user))
            } else if !key.enabled || !now.users.get(&key.user).is_some_and(|user| user.enabled) {
                Err(refused("the key or its user is disabled", &key.user))
            } else if let Some(blocked) = blocked(&key.user) {
                Err(blocked)
            } else {
                compiler.user(id).ok_or_else(|| refused(UNREADABLE, &key.user))
            });
        }
        let Some(named) = request.role.as_deref() else { return Ok(Ok(CallerIdentity::Anonymous)) };
        let (name, session) = named.split_once('/').unwrap_or((named, "any"));
        if !now.roles.contains_key(name) {
            return Err(AdminError::NoSuch { kind: EntityKind::Role, name: name.to_owned() });
        }
        let Some(role) = compiler.role(name) else { return Ok(Err(refused(UNREADABLE, named))) };
        Ok(Ok(CallerIdentity::Session {
            role: name.into(),
            path: role.path,
            id: role.id,
            session: session.into(),
            access_key: "".into(),
            policies: role.policies,
            limits: request.limits()?,
            provenance: Arc::new(Provenance { issued_ms: self.now_ms, ..Provenance::default() }),
        }))
    }

    /// `resource_policy` is the kind of resource that has the policy, and the policy's text.
    fn describe(
        &self,
        decision: &Decision,
        who: &CallerIdentity,
        request: &ExplainRequest,
        resource_policy: Option<(&str, &str)>,
    ) -> Explanation {
        let whose = resource_policy.map(|(whose, _)| format!("the {whose} policy"));
        let place = |source| place(source).replace("the bucket's policy", whose.as_deref().unwrap_or_default());
        let (source, why) = match decision {
            Decision::Allowed(source) => (Some(source), format!("allowed by {}", place(source))),
            Decision::Denied(source) => (Some(source), format!("denied by {}", place(source))),
            Decision::NotAllowed => (None, "no policy allows the action".to_owned()),
            Decision::NotInSession => (None, "the session or key policy does not allow it".to_owned()),
        };
        let of_key = request.key.as_deref().and_then(|id| records::key_policy(self.identities, id));
        let statement = source.and_then(|source| {
            let (text, index) = match source {
                StatementSource::Identity { policy, statement, .. } => {
                    (self.identities.policy_document(policy)?, statement)
                }
                StatementSource::Bucket { statement, .. } => (resource_policy?.1, statement),
                StatementSource::Session { statement, .. } => {
                    (of_key.or(request.session_policy.as_deref())?, statement)
                }
                StatementSource::Ownership | StatementSource::List => return None,
            };
            document::statement(&document::from_text(text), *index)
        });
        let names =
            who.policies().0.iter().map(|(name, _)| records::inline::label(name).unwrap_or_else(|| name.clone()));
        let mut policies: Vec<String> = names.collect();
        // The same policy may be attached both to the user and to a group.
        policies.sort();
        policies.dedup();
        policies.extend(of_key.map(|_| "the key's policy".to_owned()).into_iter().chain(whose));
        let in_bucket_policy = matches!(source, Some(StatementSource::Bucket { .. }));
        let explained = Explanation::without_statement(decision.is_allowed(), &why, who.arn());
        let probes_tags = who.policies().1.iter().any(|(_, policy)| policy.asks_for(EXISTING_TAGS));
        Explanation { policies, statement, in_bucket_policy, probes_tags, ..explained }
    }
}

/// Evaluates a hypothetical request.
pub async fn explain(admin: &Admin, request: &ExplainRequest) -> Result<Explanation, AdminError> {
    let identities = admin.identities().await?;
    let bucket = match admin.bucket(request.place().bucket).await {
        Ok(bucket) => Some(bucket),
        Err(AdminError::NoSuchBucket(_)) => None,
        Err(error) => return Err(error),
    };
    let explainer = Explainer {
        identities: &identities,
        bucket: bucket.as_ref(),
        objects: Some(admin.cluster.router()),
        root: admin.root(),
        region: &admin.region,
        now_ms: admin.seams.clock.unix_millis(),
    };
    let of_key = || Some(identities.keys.get(request.key.as_deref()?)?.user.as_str());
    let entry = request.user.as_deref().or_else(of_key).and_then(|name| ldap::user(&identities, name).ok()?);
    Ok(Explanation { ldap: entry.map(|user| user.dn.to_string()), ..explainer.explain(request).await? })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures::FutureExt;
    use holdfast_wire::identity::{AccessKey, IdentityChange, User};

    use super::*;

    #[test]
    fn the_statement_that_decides_is_named() {
        let policy = r#"{"Version":"2012-10-17","Statement":[
            {"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::${aws:username}-*"},
            {"Sid":"keep","Effect":"Deny","Action":"s3:Delete*","Resource":"*"},
            {"Effect":"Allow","Action":"kms:Decrypt","Resource":"arn:aws:kms:*:*:key/${aws:username}",
             "Condition":{"StringEquals":{"kms:ViaService":"s3.r.amazonaws.com"}}}]}"#;
        let policies: BTreeSet<String> = ["own".to_owned()].into();
        let key = |enabled| AccessKey {
            user: "ann".into(),
            sealed: Vec::new(),
            enabled,
            expires_ms: Some(100),
            created_ms: 0,
        };
        let now = Identities::default()
            .change(vec![
                IdentityChange::Policy("own".into(), Some(policy.into())),
                IdentityChange::User("ann".into(), Some(User { enabled: true, policies })),
                IdentityChange::Key("AK".into(), Some(key(true))),
                IdentityChange::Key("OFF".into(), Some(key(false))),
            ])
            .unwrap();
        let request = |key: Option<&str>, action: &str, resource: &str, at| {
            let request = ExplainRequest {
                key: key.map(str::to_owned),
                action: action.to_owned(),
                resource: resource.to_owned(),
                ..ExplainRequest::default()
            };
            let explainer = Explainer {
                identities: &now,
                bucket: None,
                objects: None,
                root: Some("ROOT"),
                region: "r",
                now_ms: at,
            };
            explainer.explain(&request).now_or_never().unwrap().unwrap()
        };
        let allowed = request(Some("AK"), "s3:GetObject", "ann-data/k", 1);
        assert_eq!((&*allowed.decision, &*allowed.why), ("allowed", "allowed by statement 0 of policy own"));
        assert_eq!(allowed.statement.unwrap()["Effect"], "Allow");
        let denied = request(Some("AK"), "s3:DeleteObject", "ann-data/k", 1);
        assert_eq!((&*denied.decision, &*denied.why), ("denied", "denied by statement 1 (keep) of policy own"));
        assert_eq!(request(Some("AK"), "s3:GetObject", "bob-data/k", 1).why, "no policy allows the action");
        assert_eq!(request(Some("AK"), "s3:GetObject", "ann-data/k", 100).why, "the key has expired");
        assert_eq!(request(Some("OFF"), "s3:GetObject", "ann-data/k", 1).why, "the key or its user is disabled");
        assert_eq!(request(Some("AK"), "kms:Decrypt", "alias/ann", 1).why, "allowed by statement 2 of policy own");
        assert_eq!(request(Some("AK"), "kms:Decrypt", "bob", 1).decision, "denied");
        assert_eq!(request(None, "s3:GetObject", "ann-data/k", 1).who, "anonymous");
        assert_eq!(request(Some("ROOT"), "s3:Anything", "*", 1).decision, "allowed");
    }
}
