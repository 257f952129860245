//! Decides who may use a master key for SSE-KMS.
//!
//! Only the caller's own policies grant a key. A bucket policy, an ACL or ownership never does, because the owner of a
//! bucket is not the owner of the key. The check reads nothing but the request, so a cached key is checked every time.

use std::borrow::Cow;

use holdfast_gateway_iam::policy::condition::{Condition, fold};
use holdfast_gateway_iam::policy::keys::{ActionKey, ConditionKey};
use holdfast_gateway_iam::policy::kms::{DECRYPT, GENERATE_DATA_KEY};
use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_gateway_iam::policy::{ConditionFacts, Decision, Effect};
use holdfast_gateway_protocol::body::ReceivedBody;
use holdfast_gateway_store::encryption::{KeyAction, KeyUse};
use holdfast_gateway_store::local::{KeyCaller, KeyUser};
use holdfast_wire::encryption::KmsChoice;
use holdfast_wire::id::RequestId;
use http::Extensions;
use s3s::S3Result;

use super::access::reject;
use super::facts::CallerContext;
use super::required::ResourceRef;
use crate::call::{Call, CallerIdentity, Invocation, ObjectName};

/// The entry that S3 adds to every encryption context.
const S3_ARN: &str = "aws:s3:arn";

impl KeyCaller for Call {
    fn is_root(&self) -> bool {
        self.who().is_some_and(CallerIdentity::is_root)
    }

    fn authorize(&self, used: &KeyUse<'_>) -> S3Result<()> {
        authorize(self, used)
    }

    fn authorize_remote(&self, object: (&str, &str), choice: Option<&KmsChoice>) -> S3Result<()> {
        check_decryption(self, &ObjectName::new(object.0, object.1), choice)
    }

    fn request_id_with(&self, body: &ReceivedBody) -> Option<RequestId> {
        Invocation::of(self).map(|invocation| invocation.request_id_with(body))
    }
}

/// The caller of the request with these extensions, who reads or writes this object.
pub fn key_user<'a>(extensions: &'a Extensions, bucket: &'a str, key: &'a str) -> KeyUser<'a> {
    Call::of(extensions).map_or(KeyUser::Unidentified, |call| KeyUser::Caller { call: &**call, bucket, key })
}

/// Fails with AccessDenied, and notes the reason for the audit log, unless the caller may use the key.
fn authorize(call: &Call, used: &KeyUse<'_>) -> S3Result<()> {
    let who = call.who().unwrap_or(&CallerIdentity::Anonymous);
    if who.is_root() {
        return Ok(());
    }
    let context = call.permit()?.context(call, who);
    let Some(decision) = denial(&context, used) else { return Ok(()) };
    Err(reject(call, who, used.action.name(), key_arn(&context, used.name), decision))
}

/// Whether a policy may deny the caller some key. If not, there is no need to ask a remote which key it uses.
pub fn may_be_denied(call: &Call) -> bool {
    let (Some(who), Ok(permit)) = (call.who(), call.permit()) else { return true };
    let (context, (identity, limits)) = (permit.context(call, who), who.policies());
    let may_hold = |condition: &Condition| {
        condition.asks_for("kms:")
            || context.assumed_result(condition, true).unwrap_or_else(|| condition.holds(&context))
    };
    identity.iter().chain(limits).flat_map(|(_, policy)| &policy.statements).any(|statement| {
        statement.effect == Effect::Deny
            && [DECRYPT, GENERATE_DATA_KEY].iter().any(|action| statement.covers_action(action))
            && statement.conditions.iter().all(may_hold)
    })
}

/// Like [`authorize`], for a key of a remote store. That needs no grant, because the remote's KMS decides for the
/// remote's access key, but denials apply. If the remote chooses the key, only denials of all keys can match. Unless
/// `knows_context`, a denial applies whatever it demands of the client's part of the encryption context.
pub fn authorize_remote(
    call: &Call,
    action: KeyAction,
    (choice, knows_context): (&KmsChoice, bool),
    object: &ObjectName,
) -> S3Result<()> {
    let who = call.who().unwrap_or(&CallerIdentity::Anonymous);
    let context = call.permit()?.context(call, who);
    let name = choice.key_id.as_deref().map_or("", remote_key_name);
    let used = KeyUse { action, name, choice, bucket: &object.bucket, key: &object.key };
    match (KeyFacts { context: &context, used: Some(&used), knows_context }).decide(action.name(), name) {
        decision @ Decision::Denied(_) => Err(reject(call, who, action.name(), key_arn(&context, name), decision)),
        Decision::Allowed(_) | Decision::NotAllowed | Decision::NotInSession => Ok(()),
    }
}

/// Checks `kms:Decrypt` for an object with these SSE-KMS parameters. Not every store reveals the encryption context,
/// so an empty one counts as unknown.
pub fn check_decryption(call: &Call, object: &ObjectName, choice: Option<&KmsChoice>) -> S3Result<()> {
    let check =
        |choice: &KmsChoice| authorize_remote(call, KeyAction::Decrypt, (choice, !choice.context.is_empty()), object);
    choice.map_or(Ok(()), check)
}

/// The name in a key ID of a remote store, which may allow more partitions and characters than this cluster does.
fn remote_key_name(id: &str) -> &str {
    let resource = id.strip_prefix("arn:").and_then(|arn| arn.splitn(5, ':').last()).unwrap_or(id);
    resource.strip_prefix("key/").or_else(|| resource.strip_prefix("alias/")).unwrap_or(resource)
}

fn key_arn(context: &CallerContext<'_>, name: &str) -> String {
    format!("arn:aws:kms:{}:{ACCOUNT}:key/{}", context.region, if name.is_empty() { "*" } else { name })
}

/// Decides a `kms:` action on the key `name` for `explain`, which supplies the encryption context as given values.
pub fn decide_without_object(context: &CallerContext<'_>, action: &str, name: &str) -> Decision {
    KeyFacts { context, used: None, knows_context: true }.decide(action, name)
}

/// Like `aws/s3` at AWS, the default key needs no grant, but is subject to denials.
pub(super) fn denial(context: &CallerContext<'_>, used: &KeyUse<'_>) -> Option<Decision> {
    let needs_grant = used.choice.key_id.is_some() || matches!(context.who, CallerIdentity::Anonymous);
    let facts = KeyFacts { context, used: Some(used), knows_context: true };
    Some(facts.decide(used.action.name(), used.name)).filter(|decision| match decision {
        Decision::Allowed(_) => false,
        Decision::Denied(_) => true,
        Decision::NotAllowed | Decision::NotInSession => needs_grant,
    })
}

/// The values of the global and the `kms:` condition keys.
struct KeyFacts<'a> {
    context: &'a CallerContext<'a>,
    used: Option<&'a KeyUse<'a>>,
    /// Whether the entries that the writer has added to the encryption context are known.
    knows_context: bool,
}

impl KeyFacts<'_> {
    fn decide(&self, action: &str, name: &str) -> Decision {
        self.context.who.decide(action, name, self)
    }

    /// "Encryption context" in the Amazon S3 User Guide. A client cannot supply its own value for `aws:s3:arn`.
    fn encryption_context(&self) -> Option<impl Iterator<Item = (&str, Cow<'_, str>)>> {
        let KeyUse { choice, bucket, key, .. } = *self.used?;
        let place = ResourceRef { bucket, key: if choice.bucket_key { "" } else { key }, version: None };
        let chosen = choice.context.iter().filter(|(name, _)| fold(name) != S3_ARN);
        let chosen = chosen.map(|(name, value)| (name.as_str(), Cow::from(value.as_str())));
        Some(chosen.chain([(S3_ARN, Cow::from(place.arn()))]))
    }

    fn action_key(&self, key: ActionKey, entry: &str) -> Option<Vec<Cow<'_, str>>> {
        Some(match key {
            ActionKey::CallerAccount => vec![ACCOUNT.into()],
            ActionKey::EncryptionContext => {
                self.encryption_context()?.filter(|(name, _)| fold(name) == entry).map(|(_, value)| value).collect()
            }
            ActionKey::EncryptionContextKeys => self.encryption_context()?.map(|(name, _)| name.into()).collect(),
            ActionKey::ViaService => vec![format!("s3.{}.amazonaws.com", self.context.region).into()],
            _ => return None,
        })
    }
}

impl ConditionFacts for KeyFacts<'_> {
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
        match ConditionKey::parse(key)? {
            ConditionKey::Action(known, _) if !known.applies_to(DECRYPT) => None,
            ConditionKey::Action(known, entry) => self.context.given(key).or_else(|| self.action_key(known, entry)),
            _ => self.context.values(key),
        }
    }

    fn is_unknown(&self, key: &str) -> bool {
        match ConditionKey::parse(key) {
            Some(ConditionKey::Action(ActionKey::EncryptionContext, entry)) => !self.knows_context && entry != S3_ARN,
            Some(ConditionKey::Action(ActionKey::EncryptionContextKeys, _)) => !self.knows_context,
            _ => self.context.is_unknown(key),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_gateway_iam::policy::{Policy, PolicyKind};
    use http::HeaderMap;
    use serde_json::{Value, json};

    use super::*;
    use crate::call::Policies;

    fn policies(statements: &[Value]) -> Policies {
        let read = |statement: &Value| {
            let text = json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
            ("p".to_owned(), Arc::new(Policy::parse_new(&text, PolicyKind::Identity, "").unwrap()))
        };
        Arc::new(statements.iter().map(read).collect())
    }

    fn user(own: &[Value], limits: &[Value]) -> CallerIdentity {
        let (policies, limits) = (policies(own), policies(limits));
        CallerIdentity::User {
            name: "ann".into(),
            path: "/".into(),
            id: "ann".into(),
            access_key: "AK".into(),
            policies,
            limits,
            session: None,
        }
    }

    fn on_keys(effect: &str, condition: &Value) -> Value {
        json!({ "Effect": effect, "Action": "kms:*", "Resource": "*", "Condition": condition })
    }

    fn chosen() -> KmsChoice {
        KmsChoice { key_id: Some("alias/red".to_owned()), ..KmsChoice::default() }
    }

    fn may(who: &CallerIdentity, choice: &KmsChoice) -> bool {
        let headers = HeaderMap::new();
        let context =
            CallerContext { who, origin: None, headers: &headers, call: None, now_ms: 0, region: "eu", given: &[] };
        denial(&context, &KeyUse { action: KeyAction::Decrypt, name: "red", choice, bucket: "b", key: "k" }).is_none()
    }

    #[test]
    fn a_chosen_key_needs_a_grant_and_the_default_key_needs_a_signature() {
        let (allow, deny) = ([on_keys("Allow", &json!({}))], [on_keys("Deny", &json!({}))]);
        let s3 = [json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*" })];
        for (who, expected) in [
            (CallerIdentity::Anonymous, (false, false)),
            (user(&s3, &[]), (false, true)),
            (user(&allow, &[]), (true, true)),
            (user(&allow, &allow), (true, true)),
            (user(&allow, &s3), (false, true)),
            (user(&s3, &allow), (false, true)),
            (user(&allow, &deny), (false, false)),
            (user(&deny, &allow), (false, false)),
        ] {
            assert_eq!((may(&who, &chosen()), may(&who, &KmsChoice::default())), expected, "{who:?}");
        }
    }

    #[test]
    fn a_key_of_a_remote_store_is_known_by_its_name() {
        for prefix in ["", "alias/", "arn:aws:kms:", "arn:aws:kms:r:1:key/", "arn:aws-cn:kms:r:1:alias/"] {
            assert_eq!(remote_key_name(&format!("{prefix}team/red")), "team/red", "{prefix}");
        }
    }

    #[test]
    fn conditions_see_the_encryption_context_and_the_service() {
        let context = [("Team/Name", "blue"), ("AWS:s3:arn", "arn:aws:s3:::other")];
        let context = context.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let choice = KmsChoice { context, ..chosen() };
        let holds = |operator: &str, key: &str, value: &str, choice: &KmsChoice| {
            may(&user(&[on_keys("Allow", &json!({ operator: { key: value } }))], &[]), choice)
        };
        let arn = "kms:EncryptionContext:aws:s3:arn";
        for (operator, key, value, expected) in [
            ("StringEquals", "kms:EncryptionContext:team/name", "blue", true),
            ("StringEquals", "kms:EncryptionContext:team/name", "Blue", false),
            ("Null", "kms:EncryptionContext:missing", "true", true),
            ("StringEquals", arn, "arn:aws:s3:::b/k", true),
            ("StringEquals", arn, "arn:aws:s3:::other", false),
            ("ForAnyValue:StringEquals", "kms:EncryptionContextKeys", "Team/Name", true),
            ("ForAllValues:StringEquals", "kms:EncryptionContextKeys", "Team/Name", false),
            ("StringEquals", "kms:ViaService", "s3.eu.amazonaws.com", true),
            ("StringLike", "kms:ViaService", "ec2.*.amazonaws.com", false),
            ("StringEquals", "kms:CallerAccount", ACCOUNT, true),
            ("StringEquals", "aws:username", "ann", true),
        ] {
            assert_eq!(holds(operator, key, value, &choice), expected, "{operator} {key} {value}");
        }
        assert!(holds("StringEquals", arn, "arn:aws:s3:::b", &KmsChoice { bucket_key: true, ..chosen() }));
    }
}
