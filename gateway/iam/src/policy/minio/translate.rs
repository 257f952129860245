//! Translates a MinIO policy into one that allows and denies the same requests in Holdfast.
//!
//! Each statement becomes one statement for each group of Holdfast's actions that share resources and conditions. The
//! `holdfast:` extensions in docs/access.md cover what IAM cannot express.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::actions::{self, Actions, MinioTarget};
use super::condition::{self, Translated};
use super::resource::{ResourceElement, Resources};
use super::services;
use crate::policy::evaluate::{OWNER_ACCESS, SHOW_BUCKET, SHOW_BY_PREFIX};
use crate::policy::keys::ActionKey;
use crate::policy::list;
use crate::policy::{Policy, PolicyKind};

const LIST_BUCKETS: &str = "s3:ListAllMyBuckets";
/// The actions that S3 requires along with another one, and MinIO does not.
const IMPLIED: [&str; 5] =
    ["s3:GetObject", "s3:GetObjectTagging", "s3:GetObjectVersionTagging", "s3:ListBucket", "s3:PutObjectTagging"];
/// The elements of a statement.
pub const ELEMENTS: [&str; 7] = ["Action", "Condition", "Effect", "NotAction", "NotResource", "Resource", "Sid"];

/// A translated policy.
#[derive(Debug)]
pub struct Translation {
    /// The document; `None` if it neither concerns S3 nor denies anything.
    pub text: Option<String>,
    /// Predicates about the policy that describe harmless differences.
    pub notes: BTreeSet<String>,
}

/// Translates a policy, or returns the reason why that is not possible.
pub fn translate(document: &Value) -> Result<Translation, String> {
    if !document.is_object() {
        return Err("it is not a JSON object".to_owned());
    }
    let mut output = Output::default();
    for (index, statement) in list(&document["Statement"]).iter().enumerate() {
        output.add(statement).map_err(|why| format!("statement {index}: {why}"))?;
    }
    if output.statements.is_empty() {
        return Ok(Translation { text: None, notes: output.notes });
    }
    let document = json!({ "Version": "2012-10-17", "Statement": output.statements });
    let check = |text: String| Policy::parse_new(&text, PolicyKind::Identity, "").map(|_| text);
    // Without indentation a long policy may still fit.
    let text =
        check(format!("{document:#}")).or_else(|_| check(document.to_string())).map_err(|error| error.to_string())?;
    Ok(Translation { text: Some(text), notes: output.notes })
}

/// Translates the policy of a bucket. MinIO applies it only to anonymous requests, but denials for named principals are
/// kept.
pub fn translate_bucket_policy(document: &Value, bucket: &str) -> Result<Translation, String> {
    let empty = || Output { bucket: Some(bucket.to_owned()), ..Output::default() };
    let (mut output, mut for_named) = (empty(), Vec::new());
    for (index, statement) in list(&document["Statement"]).iter().enumerate() {
        let mut statement = statement.clone();
        let principal = statement.as_object_mut().and_then(|statement| statement.remove("Principal"));
        let principal = principal.ok_or_else(|| format!("statement {index}: it has no principal"))?;
        let names = list(principal.get("AWS").unwrap_or(&principal)).iter().filter_map(Value::as_str);
        if names.clone().any(|name| !name.is_empty() && name.bytes().all(|byte| byte == b'*')) {
            output.add(&statement).map_err(|why| format!("statement {index}: {why}"))?;
        } else if statement["Effect"] == "Deny" {
            let mut denial = empty();
            denial.add(&statement).map_err(|why| format!("statement {index}: {why}"))?;
            denial.statements.iter_mut().for_each(|statement| statement["Principal"] = principal.clone());
            for_named.extend(denial.statements);
            output.notes.insert("enforces the denials for named principals, which MinIO ignores".to_owned());
        } else {
            output.notes.insert("omits the grants for named principals, which MinIO ignores".to_owned());
        }
    }
    for statement in &mut output.statements {
        statement["Principal"] = "*".into();
        statement["Condition"]["StringEquals"]["aws:PrincipalType"] = "Anonymous".into();
    }
    output.statements.extend(for_named);
    let document = json!({ "Version": "2012-10-17", "Statement": output.statements });
    Ok(Translation { text: (!output.statements.is_empty()).then(|| document.to_string()), notes: output.notes })
}

#[derive(Default)]
struct Output {
    /// The bucket, if the policy is a bucket's.
    bucket: Option<String>,
    statements: Vec<Value>,
    notes: BTreeSet<String>,
}

/// Actions of one MinIO statement that share resources and conditions in Holdfast.
struct ActionGroup {
    actions: Vec<&'static str>,
    resources: ResourceElement,
    conditions: Map<String, Value>,
}

impl ActionGroup {
    /// Adds its actions to the group with the same resources and conditions, or itself as a new group.
    fn join(self, groups: &mut Vec<Self>) {
        match groups.iter_mut().find(|group| group.resources == self.resources && group.conditions == self.conditions) {
            Some(group) => group.actions.extend(self.actions),
            None => groups.push(self),
        }
    }
}

impl Output {
    fn add(&mut self, statement: &Value) -> Result<(), String> {
        let mut elements = statement.as_object().ok_or("it is not a JSON object")?.keys();
        if let Some(unknown) = elements.find(|name| !ELEMENTS.contains(&name.as_str())) {
            return Err(format!("the element {unknown} is unknown"));
        }
        let denies = match statement["Effect"].as_str() {
            Some("Allow") => false,
            Some("Deny") => true,
            _ => return Err("its effect is neither Allow nor Deny".to_owned()),
        };
        let (patterns, negated) = either(statement, "Action")?.ok_or("it has no action")?;
        let actions = Actions::new(patterns, negated);
        let foreign: Vec<&str> = actions.without_effect().collect();
        if !denies && !foreign.is_empty() {
            self.notes.insert(format!("omits {}, which Holdfast does not support", foreign.join(", ")));
        }
        let decided: Vec<_> =
            actions::all().into_iter().filter(|(action, _)| actions.decides(action, denies)).collect();
        let (arns, negated) = either(statement, "Resource")?.unwrap_or((vec!["*".to_owned()], false));
        let conditions = &statement["Condition"];
        if denies && self.bucket.is_none() {
            self.deny_services(services::denied(&actions, &arns, negated)?, conditions)?;
        }
        let mut named = if denies { actions.named() } else { Vec::new() };
        named.extend(actions.force_delete().filter(|_| self.bucket.is_none()));
        if decided.is_empty() && named.is_empty() && !actions.covers("ListAllMyBuckets") {
            return Ok(());
        }
        let resources = Resources::new(&arns, negated)?;
        let groups = self.groups(&decided, &resources, conditions, denies)?;
        let has = |action| groups.iter().any(|group| group.actions.contains(&action));
        let lists_top_level = condition::holds_at_top_level(conditions)?;
        for group in &groups {
            let is_wildcard = self.push_group(group, denies);
            named.retain(|(action, target)| {
                let is_pushed = is_wildcard || group.actions.contains(action);
                !is_pushed || resources.element(*target).as_ref() != Some(&group.resources)
            });
        }
        for group in self.groups(&named, &resources, conditions, denies)? {
            self.push_group(&group, denies);
        }
        if !denies && (has("s3:PutObject") || has("s3:GetObject") || has("s3:DeleteObject")) {
            let implied = json!({ "Bool": { ActionKey::ImpliedAction.name(): "true" } });
            let resources = self.bucket.as_deref().map_or_else(ResourceElement::everything, ResourceElement::bucket);
            self.push(false, &IMPLIED, &resources, implied.as_object().cloned().unwrap_or_default());
        }
        // The rest concerns the listing and creation of buckets by users.
        if self.bucket.is_some() {
            return Ok(());
        }
        if actions.covers("ListAllMyBuckets")
            && resources.covers_account()
            && let Translated::When(conditions) = condition::translate(conditions, LIST_BUCKETS)?
        {
            // Where ListAllMyBuckets is denied, MinIO still lists the buckets that the user has access to.
            let entirely = !denies || (has("s3:ListBucket") && has("s3:GetBucketLocation"));
            let actions = if entirely { &[LIST_BUCKETS, SHOW_BUCKET][..] } else { &[SHOW_BUCKET] };
            self.push(denies, actions, &ResourceElement::everything(), conditions);
        } else if !denies && ((has("s3:ListBucket") && lists_top_level) || has("s3:GetBucketLocation")) {
            self.push(false, &[LIST_BUCKETS], &ResourceElement::everything(), condition::global(conditions));
        }
        if !denies && has("s3:ListBucket") && !lists_top_level {
            self.push(true, &[SHOW_BY_PREFIX], &ResourceElement::everything(), Map::new());
        }
        // In MinIO, creating a bucket grants no access to it.
        if !denies && has("s3:CreateBucket") {
            self.push(true, &[OWNER_ACCESS], &ResourceElement::everything(), Map::new());
        }
        Ok(())
    }

    fn deny_services(
        &mut self,
        denied: Vec<(&'static str, ResourceElement)>,
        conditions: &Value,
    ) -> Result<(), String> {
        let mut groups = Vec::new();
        for (action, resources) in denied {
            if let Translated::When(conditions) = condition::translate(conditions, action)? {
                ActionGroup { actions: vec![action], resources, conditions }.join(&mut groups);
            }
        }
        for group in groups {
            self.notes.insert(format!("denies {} in Holdfast", group.actions.join(", ")));
            self.push(true, &group.actions, &group.resources, group.conditions);
        }
        Ok(())
    }

    fn groups(
        &mut self,
        decided: &[(&'static str, MinioTarget)],
        resources: &Resources,
        conditions: &Value,
        denies: bool,
    ) -> Result<Vec<ActionGroup>, String> {
        let mut groups: Vec<ActionGroup> = Vec::new();
        for (action, target) in decided {
            let Some(resources) = resources.element(*target) else { continue };
            let conditions = match condition::translate(conditions, action)? {
                Translated::When(conditions) => conditions,
                Translated::Never => continue,
                Translated::ByPrefixOfUploads => {
                    self.notes.insert(
                        "no longer allows listing incomplete uploads by prefix, which S3 cannot restrict".to_owned(),
                    );
                    if !denies {
                        continue;
                    }
                    condition::global(conditions)
                }
            };
            ActionGroup { actions: vec![action], resources, conditions }.join(&mut groups);
        }
        Ok(groups)
    }

    /// Returns whether the statement says `s3:*`.
    fn push_group(&mut self, group: &ActionGroup, denies: bool) -> bool {
        let mut conditions = group.conditions.clone();
        if denies && IMPLIED.iter().any(|action| group.actions.contains(action)) {
            conditions.entry("BoolIfExists").or_insert(Map::new().into())[ActionKey::ImpliedAction.name()] =
                json!("false");
        }
        let all = actions::all();
        let has_all = |on_buckets: bool| {
            all.iter().all(|(action, target)| {
                (*target == MinioTarget::Bucket) != on_buckets || group.actions.contains(action)
            })
        };
        let complete = (has_all(true) && group.resources.matches_only(MinioTarget::Bucket))
            || (has_all(false) && group.resources.matches_only(MinioTarget::Object));
        // On every resource, `s3:*` would include ListAllMyBuckets, which is translated separately.
        let everything = has_all(true) && has_all(false) && group.resources == ResourceElement::everything() && !denies;
        let wildcard =
            (complete || everything) && group.conditions == condition::global(&group.conditions.clone().into());
        self.push(denies, if wildcard { &["s3:*"] } else { &group.actions }, &group.resources, conditions);
        wildcard
    }

    fn push(&mut self, denies: bool, actions: &[&str], resources: &ResourceElement, conditions: Map<String, Value>) {
        let effect = if denies { "Deny" } else { "Allow" };
        let mut statement = json!({ "Effect": effect, "Action": actions, resources.name: resources.arns });
        if !conditions.is_empty() {
            statement["Condition"] = conditions.into();
        }
        if !self.statements.contains(&statement) {
            self.statements.push(statement);
        }
    }
}

/// The strings of the element `name` or `NotNAME`, and whether it is the second.
fn either(statement: &Value, name: &str) -> Result<Option<(Vec<String>, bool)>, String> {
    let (values, negated) = match (list(&statement[name]), list(&statement[format!("Not{name}")])) {
        ([], []) => return Ok(None),
        (values, []) => (values, false),
        ([], values) => (values, true),
        _ => return Err(format!("it has both {name} and Not{name}")),
    };
    let texts = values.iter().map(|value| value.as_str().map(str::to_owned)).collect::<Option<_>>();
    Ok(Some((texts.ok_or_else(|| format!("{name} is not a list of strings"))?, negated)))
}
