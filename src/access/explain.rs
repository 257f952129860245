//! Why somebody may, or may not: the same evaluation as a request gets, with the statement that decided.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_gateway::audit::place;
use holdfast_gateway::auth::authorize::Authorizer;
use holdfast_gateway::auth::directory::PolicyCompiler;
use holdfast_gateway::auth::facts::CallerContext;
use holdfast_gateway::auth::required::{RequiredAction, ResourceRef};
use holdfast_gateway::auth::rights::{decide_without_bucket, plain_params};
use holdfast_gateway::auth::{BucketSource, RecordUnavailable, records};
use holdfast_gateway::call::{CallerIdentity, Provenance};
use holdfast_gateway::policy::condition::fold;
use holdfast_gateway::policy::keys::ConditionKey;
use holdfast_gateway::policy::principal::canonical_arn;
use holdfast_gateway::policy::{Decision, Policy, StatementSource, action};
use holdfast_gateway::sts::role_name;
use holdfast_gateway::sts::trust::{ASSUME_ROLE, RoleAssumption};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::identity::{EntityKind, Identities};
use http::HeaderMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::provision::ProvisionFileError;
use super::{Access, AccessError, edit, view};

/// What to explain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ExplainAsk")]
pub struct ExplainRequest {
    /// The access key that asks; left out: nobody that we know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// In place of a key, a session of a role: `ROLE` or `ROLE/SESSION`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The policy that this session was limited to when it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_policy: Option<String>,
    /// The action: `s3:GetObject`.
    pub action: String,
    /// The resource: `arn:aws:s3:::bucket/key`, or `bucket/key`.
    pub resource: String,
    /// What else is known of the request: condition keys and their values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub facts: BTreeMap<String, String>,
}

/// The explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Explanation {
    /// `allowed` or `denied`.
    pub decision: String,
    /// Why, in words.
    pub why: String,
    /// Who asks.
    pub who: String,
    /// The policies that were looked at.
    pub policies: Vec<String>,
    /// The statement that decided.
    pub statement: Option<Value>,
    /// Whether that stands in the bucket's policy.
    #[serde(skip)]
    pub in_bucket_policy: bool,
}

/// The action as policies name it; `s3:` may be left out.
fn action(asked: &str) -> Result<String, AccessError> {
    let (service, name) = asked.split_once(':').unwrap_or(("s3", asked));
    if !service.eq_ignore_ascii_case("s3") {
        return Ok(asked.to_owned());
    }
    let known = action::all().find(|(known, _)| known.eq_ignore_ascii_case(name));
    match (known, action::meant(name)) {
        (Some((known, _)), _) => Ok(format!("s3:{known}")),
        (None, Some(meant)) => Err(AccessError::Action { name: asked.to_owned(), meant }),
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

impl ExplainRequest {
    fn place(&self) -> ResourceRef<'_> {
        let path = self.resource.strip_prefix("arn:aws:s3:::").unwrap_or(&self.resource);
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        let version = self.facts.iter().find(|(key, _)| fold(key) == "s3:versionid").map(|(_, id)| id.as_str());
        ResourceRef { bucket, key, version }
    }

    fn given(&self) -> Result<Vec<(String, String)>, ProvisionFileError> {
        let folded = |(key, value): (&String, &String)| match ConditionKey::parse(&fold(key)) {
            Some(_) => Ok((fold(key), value.clone())),
            None => Err(ProvisionFileError::Body(format!("the condition key {key} never has a value in Holdfast"))),
        };
        self.facts.iter().map(folded).collect()
    }
}

impl Explanation {
    fn without_statement(allowed: bool, why: &str, who: String) -> Self {
        let decision = if allowed { "allowed" } else { "denied" }.to_owned();
        Self { decision, why: why.to_owned(), who, policies: Vec::new(), statement: None, in_bucket_policy: false }
    }
}

impl Explainer<'_> {
    async fn explain(&self, ask: &ExplainRequest) -> Result<Explanation, AccessError> {
        let (action, given, headers) = (action(&ask.action)?, ask.given()?, HeaderMap::new());
        let who = match self.caller(ask)? {
            Ok(who) if who.is_root() => {
                return Ok(Explanation::without_statement(true, "the root key may do everything", who.arn()));
            }
            Ok(who) => who,
            Err(explained) => return Ok(explained),
        };
        let (now_ms, region) = (self.now_ms, self.region);
        let context =
            CallerContext { who: &who, origin: None, headers: &headers, call: None, now_ms, region, given: &given };
        let (mut resource_policy, mut caveat) = (None, "");
        let decision = if action.starts_with("s3:") {
            let bucket = self.bucket.filter(|_| action != "s3:CreateBucket");
            resource_policy =
                bucket.and_then(|bucket| bucket.document(Document::Policy)).map(|text| ("bucket's", text));
            let place = if ask.resource == "*" { ResourceRef::default() } else { ask.place() };
            let (authorizer, required, params) =
                (Authorizer::default(), RequiredAction::new(&action, place), plain_params());
            let decided = match authorizer.decide(self.objects, &context, &required, &params, bucket).await {
                Err(RecordUnavailable) => {
                    caveat = "; the object's tags could not be read, so give them as facts";
                    authorizer.decide(None, &context, &required, &params, bucket).await
                }
                decided => decided,
            };
            decided.map_or(Decision::NotAllowed, |(decision, _)| decision)
        } else if let Some(name) = role_name(&ask.resource).filter(|_| action.eq_ignore_ascii_case(ASSUME_ROLE)) {
            let missing = || AccessError::NoSuch { kind: EntityKind::Role, name: name.to_owned() };
            let role = PolicyCompiler::new(self.identities).role(name).ok_or_else(missing)?;
            resource_policy = self.identities.roles.get(name).map(|role| ("role's trust", role.trust.as_str()));
            let assumption = RoleAssumption { context: &context, person: None, session_name: "any", external_id: None };
            if matches!(who, CallerIdentity::Anonymous) {
                Decision::NotAllowed
            } else {
                assumption.decide(name, &role.trust)
            }
        } else {
            decide_without_bucket(&context, &action, &canonical_arn(&ask.resource).unwrap_or(ask.resource.clone()))
        };
        let mut explained = self.describe(&decision, &who, ask, resource_policy);
        explained.why += caveat;
        Ok(explained)
    }

    /// The caller, or the explanation if it is refused before any policy is read.
    fn caller(&self, ask: &ExplainRequest) -> Result<Result<CallerIdentity, Explanation>, AccessError> {
        let (now, mut compiler) = (self.identities, PolicyCompiler::new(self.identities));
        let refused = |why, who: &str| Explanation::without_statement(false, why, who.to_owned());
        const UNREADABLE: &str = "one of its policies cannot be read";
        if let Some(id) = ask.key.as_deref() {
            if self.root == Some(id) {
                return Ok(Ok(CallerIdentity::Root { access_key: id.into() }));
            }
            let key =
                now.keys.get(id).ok_or_else(|| AccessError::NoSuch { kind: EntityKind::Key, name: id.to_owned() })?;
            return Ok(if key.expires_ms.is_some_and(|at| self.now_ms >= at) {
                Err(refused("the key has expired", &key.user))
            } else if !key.enabled || !now.users.get(&key.user).is_some_and(|user| user.enabled) {
                Err(refused("the key or its user is disabled", &key.user))
            } else {
                compiler.user(id).ok_or_else(|| refused(UNREADABLE, &key.user))
            });
        }
        let Some(named) = ask.role.as_deref() else { return Ok(Ok(CallerIdentity::Anonymous)) };
        let (name, session) = named.split_once('/').unwrap_or((named, "any"));
        if !now.roles.contains_key(name) {
            return Err(AccessError::NoSuch { kind: EntityKind::Role, name: name.to_owned() });
        }
        let Some(role) = compiler.role(name) else { return Ok(Err(refused(UNREADABLE, named))) };
        let limit = ask.session_policy.as_deref().map(Policy::identity).transpose();
        let limit = limit.map_err(|error| AccessError::Policy { name: "session".to_owned(), error })?;
        Ok(Ok(CallerIdentity::Session {
            role: name.into(),
            id: role.id,
            session: session.into(),
            access_key: "".into(),
            policies: role.policies,
            limits: Arc::new(Vec::from_iter(limit.map(|policy| ("session".to_owned(), Arc::new(policy))))),
            provenance: Arc::new(Provenance { issued_ms: self.now_ms, ..Provenance::default() }),
        }))
    }

    /// `resource_policy`: whose policy it is, and its text.
    fn describe(
        &self,
        decision: &Decision,
        who: &CallerIdentity,
        ask: &ExplainRequest,
        resource_policy: Option<(&str, &str)>,
    ) -> Explanation {
        let whose = resource_policy.map(|(whose, _)| format!("the {whose} policy"));
        let place = |source| place(source).replace("the bucket's policy", whose.as_deref().unwrap_or_default());
        let (source, why) = match decision {
            Decision::Allowed(source) => (Some(source), format!("allowed by {}", place(source))),
            Decision::Denied(source) => (Some(source), format!("denied by {}", place(source))),
            Decision::NotAllowed => (None, "nothing allows it".to_owned()),
            Decision::NotInSession => (None, "the session or key policy does not allow it".to_owned()),
        };
        let of_key = ask.key.as_deref().and_then(|id| records::key_policy(self.identities, id));
        let statement = source.and_then(|source| {
            let (text, index) = match source {
                StatementSource::Identity { policy, statement, .. } => {
                    (self.identities.policies.get(policy)?.as_str(), statement)
                }
                StatementSource::Bucket { statement, .. } => (resource_policy?.1, statement),
                StatementSource::Session { statement, .. } => (of_key.or(ask.session_policy.as_deref())?, statement),
                StatementSource::Ownership | StatementSource::List => return None,
            };
            edit::statement(&view::json(text), *index)
        });
        let mut policies: Vec<String> = who.policies().0.iter().map(|(name, _)| name.clone()).collect();
        // The same policy may come by the user and by a group.
        policies.sort();
        policies.dedup();
        policies.extend(of_key.map(|_| "the key's policy".to_owned()).into_iter().chain(whose));
        let in_bucket_policy = matches!(source, Some(StatementSource::Bucket { .. }));
        let explained = Explanation::without_statement(decision.is_allowed(), &why, who.arn());
        Explanation { policies, statement, in_bucket_policy, ..explained }
    }
}

impl Access {
    /// Explains what would become of a request.
    pub async fn explain(&self, ask: &ExplainRequest) -> Result<Explanation, AccessError> {
        let identities = self.identities().await?;
        let bucket = match self.bucket(ask.place().bucket).await {
            Ok(bucket) => Some(bucket),
            Err(AccessError::NoSuchBucket(_)) => None,
            Err(error) => return Err(error),
        };
        let explainer = Explainer {
            identities: &identities,
            bucket: bucket.as_ref(),
            objects: Some(self.cluster.router()),
            root: self.root(),
            region: &self.region,
            now_ms: self.seams.clock.unix_millis(),
        };
        explainer.explain(ask).await
    }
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
            {"Sid":"keep","Effect":"Deny","Action":"s3:Delete*","Resource":"*"}]}"#;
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
        let ask = |key: Option<&str>, action: &str, resource: &str, at| {
            let ask = ExplainRequest {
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
            explainer.explain(&ask).now_or_never().unwrap().unwrap()
        };
        let allowed = ask(Some("AK"), "s3:GetObject", "ann-data/k", 1);
        assert_eq!((&*allowed.decision, &*allowed.why), ("allowed", "allowed by statement 0 of policy own"));
        assert_eq!(allowed.statement.unwrap()["Effect"], "Allow");
        let denied = ask(Some("AK"), "s3:DeleteObject", "ann-data/k", 1);
        assert_eq!((&*denied.decision, &*denied.why), ("denied", "denied by statement 1 (keep) of policy own"));
        assert_eq!(ask(Some("AK"), "s3:GetObject", "bob-data/k", 1).why, "nothing allows it");
        assert_eq!(ask(Some("AK"), "s3:GetObject", "ann-data/k", 100).why, "the key has expired");
        assert_eq!(ask(Some("OFF"), "s3:GetObject", "ann-data/k", 1).why, "the key or its user is disabled");
        assert_eq!(ask(None, "s3:GetObject", "ann-data/k", 1).who, "anonymous");
        assert_eq!(ask(Some("ROOT"), "s3:Anything", "*", 1).decision, "allowed");
    }
}
