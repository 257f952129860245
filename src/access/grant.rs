//! Rights in a bucket for people who do not write policies: a statement each in the bucket's policy, known by its name, beside
//! whatever else the policy says.

use holdfast_gateway::policy::Caller;
use holdfast_gateway::public_access::PublicAccess;
use holdfast_wire::identity::EntityKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Access, AccessError};

/// Who gets which rights.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "GrantWish")]
pub struct GrantRequest {
    /// The user of this access key.
    pub key: String,
    /// Whether about listing and reading.
    #[serde(default)]
    pub read: bool,
    /// Whether about writing and deleting.
    #[serde(default)]
    pub write: bool,
    /// Whether to take the rights away again.
    #[serde(default)]
    pub undo: bool,
}

/// What everybody may read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "PublishWish")]
pub struct PublishRequest {
    /// Only objects with this prefix.
    #[serde(default)]
    pub prefix: String,
    /// Whether to end it.
    #[serde(default)]
    pub undo: bool,
}

/// What holds now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "Granted")]
pub struct GrantResult {
    /// The bucket.
    pub bucket: String,
    /// Who: a user, or `everybody`.
    pub who: String,
    /// What was changed.
    pub changed: Vec<String>,
}

const READ: &[&str] =
    &["GetBucketLocation", "GetObject", "GetObjectTagging", "GetObjectVersion", "ListBucket", "ListBucketVersions"];
const WRITE: &[&str] = &[
    "AbortMultipartUpload",
    "DeleteObject",
    "DeleteObjectTagging",
    "ListBucketMultipartUploads",
    "ListMultipartUploadParts",
    "PutObject",
    "PutObjectTagging",
];

/// A statement that lets `principal` do `actions`.
fn statement(sid: &str, principal: &Value, actions: &[&str], resources: &[String]) -> Value {
    let actions: Vec<String> = actions.iter().map(|action| format!("s3:{action}")).collect();
    json!({ "Sid": sid, "Effect": "Allow", "Principal": principal, "Action": actions, "Resource": resources })
}

/// What a policy matches with this text alone: `*` and `?` are characters of it.
fn literal(text: &str) -> String {
    text.chars().map(|c| if matches!(c, '*' | '?' | '$') { format!("${{{c}}}") } else { c.to_string() }).collect()
}

/// The policy with `new` in place of the statement of this name; `None` if nothing is left of it.
fn with(policy: Option<&str>, sid: &str, new: Option<Value>) -> Option<String> {
    let mut policy: Value = match policy {
        Some(text) => serde_json::from_str(text).expect("a policy that was taken is JSON"),
        None => json!({ "Version": "2012-10-17", "Statement": [] }),
    };
    let statements = match policy["Statement"].take() {
        Value::Array(statements) => statements,
        one => vec![one],
    };
    let others = statements.into_iter().filter(|statement| statement["Sid"] != sid);
    let statements: Vec<Value> = others.chain(new).collect();
    if statements.is_empty() {
        return None;
    }
    policy["Statement"] = Value::Array(statements);
    Some(policy.to_string())
}

impl Access {
    /// Lets the user of a key read or write a bucket, or no longer.
    pub async fn grant(&self, bucket: &str, wish: &GrantRequest) -> Result<GrantResult, AccessError> {
        if self.root() == Some(&wish.key) {
            return Err(AccessError::Root(wish.key.clone()));
        }
        let missing = || AccessError::NoSuch { kind: EntityKind::Key, name: wish.key.clone() };
        let user = self.identities().await?.keys.get(&wish.key).ok_or_else(missing)?.user.clone();
        let principal = json!({ "AWS": Caller::User(&user).arn() });
        let resources = [format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")];
        let mut granted = GrantResult { bucket: bucket.to_owned(), who: user.clone(), changed: Vec::new() };
        for (wished, right, actions) in [(wish.read, "read", READ), (wish.write, "write", WRITE)] {
            let sid = format!("{right} {user}");
            let new = (!wish.undo).then(|| statement(&sid, &principal, actions, &resources));
            if wished && self.set_statement(bucket, &sid, new).await? {
                granted.changed.push(right.to_owned());
            }
        }
        Ok(granted)
    }

    /// Lets everybody read objects of a bucket, or no longer.
    pub async fn publish(&self, bucket: &str, wish: &PublishRequest) -> Result<GrantResult, AccessError> {
        let block = PublicAccess::of(&self.bucket(bucket).await?);
        if !wish.undo && (block.block_public_policy || block.restrict_public_buckets) {
            return Err(AccessError::Blocked(bucket.to_owned()));
        }
        let sid = format!("publish {}", wish.prefix).trim_end().to_owned();
        let objects = [format!("arn:aws:s3:::{bucket}/{}*", literal(&wish.prefix))];
        let new = (!wish.undo).then(|| statement(&sid, &json!("*"), &["GetObject"], &objects));
        let changed = self.set_statement(bucket, &sid, new).await?;
        let changed = changed.then(|| format!("read {}*", wish.prefix)).into_iter().collect();
        Ok(GrantResult { bucket: bucket.to_owned(), who: "everybody".to_owned(), changed })
    }

    /// Says whether the policy was another.
    async fn set_statement(&self, name: &str, sid: &str, new: Option<Value>) -> Result<bool, AccessError> {
        self.edit_policy(name, |policy| with(policy, sid, new.clone())).await
    }
}

#[cfg(test)]
mod tests {
    use holdfast_gateway::policy::Policy;

    use super::*;

    #[test]
    fn a_prefix_publishes_what_begins_with_it_and_nothing_else() {
        let resources = [format!("arn:aws:s3:::b/{}*", literal("q?/$*"))];
        assert_eq!(resources, ["arn:aws:s3:::b/q${?}/${$}${*}*"]);
        let policy = with(None, "publish", Some(statement("publish", &json!("*"), &["GetObject"], &resources)));
        assert!(Policy::bucket(&policy.unwrap(), "b").is_ok());
    }

    #[test]
    fn a_grant_is_a_statement_that_comes_and_goes_beside_the_others() {
        let own = r#"{"Version":"2012-10-17","Statement":{"Sid":"own","Effect":"Deny","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::b/*"}}"#;
        let resources = ["arn:aws:s3:::b".to_owned(), "arn:aws:s3:::b/*".to_owned()];
        for (sid, actions) in [("read ann", READ), ("write ann", WRITE)] {
            let new = statement(sid, &json!({ "AWS": "arn:aws:iam::000000000000:user/ann" }), actions, &resources);
            let once = with(Some(own), sid, Some(new.clone())).unwrap();
            assert_eq!(Policy::bucket(&once, "b").unwrap().statements.len(), 2, "{once}");
            assert_eq!(with(Some(&once), sid, Some(new.clone())).as_deref(), Some(&*once), "again changes nothing");
            let without = Policy::bucket(&with(Some(&once), sid, None).unwrap(), "b").unwrap();
            assert_eq!(without, Policy::bucket(own, "b").unwrap());
            assert_eq!(with(with(None, sid, Some(new)).as_deref(), sid, None), None, "no policy remains");
        }
    }
}
