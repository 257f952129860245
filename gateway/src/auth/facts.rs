//! The values of condition keys. S3, STS, the console and `explain` all get them from this module, and only when a
//! policy refers to them.

use std::borrow::Cow;

use holdfast_gateway_iam::policy::condition::{Condition, fold};
use holdfast_gateway_iam::policy::keys::{ActionKey, ConditionKey, GlobalKey, TokenClaim};
use holdfast_gateway_iam::policy::principal::{ACCOUNT, entity_arn};
use holdfast_gateway_iam::policy::{Caller, ConditionFacts, kms, version};
use holdfast_gateway_protocol::error_xml::iso_8601;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::{query, sigv4};
use holdfast_gateway_store::encryption::key_name;
use holdfast_text::timestamp::parse_date;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::identity::EntityKind;
use holdfast_wire::migration;
use holdfast_wire::remote::RemoteBucket;
use http::HeaderMap;

use super::required::{RequiredAction, RequirementReason};
use super::upload;
use crate::call::{Call, CallerIdentity, ClientOrigin, Federation, FormFields, Params, Tags};

const DAY_MS: i128 = 86_400_000;
const ANONYMOUS: &str = "anonymous";

/// The caller and the connection: everything that does not depend on the action.
#[derive(Clone, Copy)]
pub struct CallerContext<'a> {
    /// The authenticated caller.
    pub who: &'a CallerIdentity,
    /// `None` when a request is only explained.
    pub origin: Option<ClientOrigin>,
    /// Supplies the user agent and the referer, and nothing else.
    pub headers: &'a HeaderMap,
    /// The request whose signature the signature keys describe. Without one they describe a signature in the header.
    pub call: Option<&'a Call>,
    /// Unix milliseconds.
    pub now_ms: u64,
    /// The region of this endpoint.
    pub region: &'a str,
    /// Values that `explain` was given, by folded key. They take precedence.
    pub given: &'a [(String, String)],
}

impl<'a> CallerContext<'a> {
    /// The context of a request by `who`.
    pub fn of(call: &'a Call, who: &'a CallerIdentity, now_ms: u64, region: &'a str) -> Self {
        let (origin, headers) = (Some(call.origin), &call.head.headers);
        Self { who, origin, headers, call: Some(call), now_ms, region, given: &[] }
    }

    /// The values that `explain` was given for a key.
    pub fn given(&self, key: &str) -> Option<Vec<Cow<'a, str>>> {
        let given = self.given.iter().filter(|(name, _)| name == key);
        Some(given.map(|(_, value)| Cow::from(value.as_str())).collect::<Vec<_>>()).filter(|values| !values.is_empty())
    }

    fn header(&self, name: &str) -> Option<String> {
        Some(String::from_utf8_lossy(self.headers.get(name)?.as_bytes()).into_owned())
    }

    fn federation(&self) -> Option<&Federation> {
        self.who.provenance()?.federation.as_ref()
    }

    fn global(&self, key: GlobalKey) -> Option<String> {
        Some(match key {
            GlobalKey::CurrentTime => iso_8601(self.now_ms)?,
            GlobalKey::EpochTime => (self.now_ms / 1000).to_string(),
            GlobalKey::FederatedProvider => Caller::Federated(&self.federation()?.provider).arn()?,
            GlobalKey::MultiFactorAuthPresent => self.who.provenance().map(|_| false.to_string())?,
            GlobalKey::PrincipalAccount => self.who.access_key().map_or(ANONYMOUS, |_| ACCOUNT).to_owned(),
            GlobalKey::PrincipalArn => match self.who {
                CallerIdentity::Anonymous => return None,
                CallerIdentity::Session { role, path, .. } => entity_arn(EntityKind::Role, path, role),
                CallerIdentity::Root { .. } | CallerIdentity::User { .. } => self.who.arn(),
            },
            GlobalKey::PrincipalIsAwsService | GlobalKey::ViaAwsService => false.to_string(),
            GlobalKey::PrincipalType => match self.who {
                CallerIdentity::Anonymous => "Anonymous",
                CallerIdentity::Root { .. } => "Account",
                CallerIdentity::User { .. } => "User",
                CallerIdentity::Session { .. } => "AssumedRole",
            }
            .to_owned(),
            GlobalKey::Referer => self.header("referer")?,
            GlobalKey::RequestedRegion => self.region.to_owned(),
            GlobalKey::ResourceAccount => ACCOUNT.to_owned(),
            GlobalKey::SecureTransport => self.origin?.secure.to_string(),
            GlobalKey::SourceIp => self.origin.filter(|origin| !origin.address.is_unspecified())?.address.to_string(),
            GlobalKey::TokenIssueTime => iso_8601(self.who.provenance()?.issued_ms)?,
            GlobalKey::UserAgent => self.header("user-agent")?,
            GlobalKey::UserId => match self.who {
                CallerIdentity::Anonymous => ANONYMOUS.to_owned(),
                CallerIdentity::Root { .. } => ACCOUNT.to_owned(),
                CallerIdentity::User { id, .. } => id.to_string(),
                CallerIdentity::Session { id, session, .. } => format!("{}:{session}", id.trim_start_matches("role/")),
            },
            GlobalKey::UserName => match self.who {
                CallerIdentity::User { name, .. } => name.to_string(),
                CallerIdentity::Anonymous | CallerIdentity::Root { .. } | CallerIdentity::Session { .. } => {
                    return None;
                }
            },
        })
    }

    fn signature(&self) -> Option<SignatureLocation<'a>> {
        self.who.access_key()?;
        Some(match self.call {
            Some(call) if call.operation == Operation::PostObject => SignatureLocation::Form(call),
            Some(call) if !call.head.headers.contains_key("authorization") => SignatureLocation::Query(call),
            call => SignatureLocation::Header(call),
        })
    }
}

/// The location of a request's signature. The guard has rejected requests with more than one.
#[derive(Clone, Copy)]
enum SignatureLocation<'a> {
    Header(Option<&'a Call>),
    Query(&'a Call),
    Form(&'a Call),
}

impl SignatureLocation<'_> {
    fn auth_type(self) -> &'static str {
        match self {
            Self::Header(_) => "REST-HEADER",
            Self::Query(_) => "REST-QUERY-STRING",
            Self::Form(_) => "POST",
        }
    }

    fn is_version_2(self) -> bool {
        match self {
            Self::Header(_) => false,
            Self::Query(call) => {
                query::pairs(call.head.uri.query().unwrap_or_default()).any(|pair| pair.name == "Signature")
            }
            Self::Form(call) => call.form().is_some_and(FormFields::is_version_2),
        }
    }

    fn version(self) -> &'static str {
        if self.is_version_2() { "AWS" } else { sigv4::ALGORITHM }
    }

    /// The age of the date that the signature covers. A date elsewhere in the request is not verified. Version 2 signs
    /// no date, so its signatures exceed every age limit.
    fn age_ms(self, now_ms: u64) -> Option<i128> {
        let date = match self {
            _ if self.is_version_2() => return Some(now_ms.into()),
            Self::Header(None) => return Some(0),
            Self::Header(Some(call)) => call.head.headers.get("x-amz-date")?.to_str().ok()?.into(),
            Self::Query(call) => query::pairs(call.head.uri.query()?).find(|pair| pair.name == "X-Amz-Date")?.value,
            Self::Form(call) => call.form()?.get("x-amz-date")?.into(),
        };
        let signed_ms = i128::from(sigv4::unix_seconds(&date)?) * 1000;
        Some((i128::from(now_ms) - signed_ms).max(0))
    }
}

impl ConditionFacts for CallerContext<'_> {
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
        let value = match ConditionKey::parse(key)? {
            ConditionKey::Global(global) => self.global(global),
            ConditionKey::Claim(provider, claim) => {
                self.federation().and_then(|federation| claim_of(federation, provider, claim))
            }
            ConditionKey::Action(..) => None,
            ConditionKey::ServiceOnly | ConditionKey::UnusedFeature => return None,
        };
        self.given(key).or(value.map(|value| vec![value.into()]))
    }

    fn is_unknown(&self, key: &str) -> bool {
        self.origin.is_some_and(|origin| origin.address.is_unspecified()) && key == "aws:sourceip"
    }
}

/// The subject or audience of a web identity, if `provider` (in lower case) authenticated it.
pub fn claim_of(federation: &Federation, provider: &str, claim: TokenClaim) -> Option<String> {
    match claim {
        _ if fold(&federation.provider) != provider => None,
        TokenClaim::Subject => Some(federation.subject.clone()),
        TokenClaim::Audience => federation.audience.clone(),
        TokenClaim::Groups => None,
    }
}

/// The facts of one action on one resource.
pub struct RequestFacts<'a> {
    /// The caller and the connection.
    pub context: &'a CallerContext<'a>,
    /// The action decides which keys have a value.
    pub required: &'a RequiredAction<'a>,
    /// The parsed parameters of the operation.
    pub params: &'a Params,
    /// The tags that the object has, where they were looked up.
    pub old_tags: Option<&'a Tags>,
    /// The bucket of the resource.
    pub bucket: Option<&'a Bucket>,
}

impl RequestFacts<'_> {
    fn action_key(&self, key: ActionKey, tag: &str) -> Option<Vec<Cow<'_, str>>> {
        let (context, params) = (self.context, self.params);
        let value = match key {
            ActionKey::ExistingTag => return Some(tag_values(self.old_tags?, tag)),
            ActionKey::RequestTag | ActionKey::BucketTag => return Some(tag_values(&params.tags, tag)),
            ActionKey::RequestTagKeys | ActionKey::BucketTagKeys => {
                return Some(params.tags.iter().map(|(name, _)| name.into()).collect());
            }
            ActionKey::VersionId => self.required.place.version?.to_owned(),
            ActionKey::ImpliedAction => (self.required.reason == RequirementReason::Implied).to_string(),
            ActionKey::ResourceAccount => ACCOUNT.to_owned(),
            ActionKey::AuthType => context.signature()?.auth_type().to_owned(),
            ActionKey::SignatureAge => context.signature()?.age_ms(context.now_ms)?.to_string(),
            ActionKey::SignatureVersion => context.signature()?.version().to_owned(),
            ActionKey::ContentSha256 => match context.signature()? {
                SignatureLocation::Header(Some(call)) => call.head.payload_hash()?.to_owned(),
                SignatureLocation::Header(None) | SignatureLocation::Query(_) => "UNSIGNED-PAYLOAD".to_owned(),
                SignatureLocation::Form(_) => return None,
            },
            // Rounded up, so that a retention of "30 days from now" has 30 when it arrives.
            ActionKey::RemainingRetentionDays => {
                let until_ms = parse_date(params.get(ActionKey::RetainUntil)?)? / 1_000_000;
                (((until_ms - i128::from(context.now_ms)).max(0) + DAY_MS - 1) / DAY_MS).to_string()
            }
            _ => return params.get(key).map(|value| vec![value.into()]),
        };
        Some(vec![value.into()])
    }

    /// Evaluates a condition on the key ID by the key's name; `None` if the request has no valid key ID.
    fn holds_for_key(&self, condition: &Condition, denies: bool) -> Option<bool> {
        let id = self.values(&condition.key)?.pop()?;
        let by_name = kms::holds_for_key(condition, key_name(&id).ok()?, self)?;
        // In a remote store, the same name in another account is another key. The stricter result applies there.
        let is_remote = self.bucket.is_some_and(|bucket| RemoteBucket::of(bucket).is_some());
        Some(if is_remote && by_name != denies { condition.holds(self) } else { by_name })
    }

    /// Evaluates a condition on the version ID for every ID of that version; `None` if the request names no version.
    fn holds_for_version(&self, condition: &Condition, denies: bool) -> Option<bool> {
        let id = self.values(&condition.key)?.pop()?;
        // The IDs that an aborted migration has issued stay valid in the remote bucket.
        let is_migrated = self.bucket.and_then(migration::MigrationOrigin::of).is_some_and(|origin| origin.versioned)
            || migration::ingested_seq(&id).is_some();
        version::holds_for_version(condition, &id, is_migrated.then_some(denies), self)
    }
}

/// The values of all tags whose key is `folded` in any case.
fn tag_values<'a>(tags: &'a Tags, folded: &str) -> Vec<Cow<'a, str>> {
    tags.iter().filter(|(name, _)| fold(name) == folded).map(|(_, value)| value.into()).collect()
}

impl ConditionFacts for RequestFacts<'_> {
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
        match ConditionKey::parse(key)? {
            ConditionKey::Action(known, _) if !known.applies_to(self.required.action) => None,
            ConditionKey::Action(known, tag) => self.context.given(key).or_else(|| self.action_key(known, tag)),
            _ => self.context.values(key),
        }
    }

    fn assumed_result(&self, condition: &Condition, denies: bool) -> Option<bool> {
        match ConditionKey::parse(&condition.key)? {
            ConditionKey::Action(key, _) if !key.applies_to(self.required.action) => None,
            ConditionKey::Action(key, _) if self.params.checked_at_creation && upload::is_set_at_creation(key) => {
                Some(!denies)
            }
            ConditionKey::Action(ActionKey::KmsKeyId, _) => self.holds_for_key(condition, denies),
            ConditionKey::Action(ActionKey::VersionId, _) => self.holds_for_version(condition, denies),
            _ => self.context.assumed_result(condition, denies),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::required::ResourceRef;
    use crate::call::SignedHead;
    use crate::guard::request_id::RequestIds;

    /// 2026-01-01T00:00:10Z
    const NOW_MS: u64 = 1_767_225_610_000;

    fn fact(target: &str, headers: &[(&str, &str)], action: &str, params: &Params, key: &str) -> Option<String> {
        let request =
            headers.iter().fold(http::Request::get(target), |request, (name, value)| request.header(*name, *value));
        let head = SignedHead::of(&request.body(()).unwrap().into_parts().0);
        let origin = ClientOrigin { address: std::net::Ipv4Addr::LOCALHOST.into(), secure: false };
        let call =
            Call::new(RequestIds::new(&holdfast_wire::seam::OsRandom).next(), Operation::GetObject, origin, head);
        let who = CallerIdentity::Root { access_key: "AKROOT".into() };
        let (context, required) =
            (CallerContext::of(&call, &who, NOW_MS, "us-east-1"), RequiredAction::new(action, ResourceRef::default()));
        let facts = RequestFacts { context: &context, required: &required, params, old_tags: None, bucket: None };
        facts.values(&fold(key)).map(|values| values.join(","))
    }

    #[test]
    fn a_key_id_is_compared_by_the_name_of_its_key() {
        let text = r#"{"Statement":{"Effect":"Deny","Action":"s3:PutObject","Resource":"*","Condition":
            {"StringEquals":{"s3:x-amz-server-side-encryption-aws-kms-key-id":"arn:aws:kms:a:1:key/red"}}}}"#;
        let policy = holdfast_gateway_iam::policy::Policy::identity(text).unwrap();
        let (who, headers) = (&CallerIdentity::Anonymous, &HeaderMap::new());
        let context = &CallerContext { who, origin: None, headers, call: None, now_ms: 0, region: "r", given: &[] };
        let required = &RequiredAction::new("s3:PutObject", ResourceRef::default());
        for (id, expected) in
            [(Some("red"), Some(true)), (Some("alias/red"), Some(true)), (Some("blue"), Some(false)), (None, None)]
        {
            let params = &Params::default().with(ActionKey::KmsKeyId, id);
            let facts = RequestFacts { context, required, params, old_tags: None, bucket: None };
            assert_eq!(facts.assumed_result(&policy.statements[0].conditions[0], true), expected, "{id:?}");
        }
    }

    #[test]
    fn signature_keys_come_from_where_the_signature_is() {
        let get =
            |target, headers: &[(&str, &str)], key| fact(target, headers, "s3:GetObject", &Params::default(), key);
        let presigned = "/b/k?X-Amz-Date=20260101T000000Z&X-Amz-Signature=0";
        let unverified = [("x-amz-date", "20260101T000010Z"), ("x-amz-content-sha256", "0a")];
        assert_eq!(get(presigned, &unverified, "s3:signatureAge").as_deref(), Some("10000"));
        assert_eq!(get(presigned, &unverified, "s3:x-amz-content-sha256").as_deref(), Some("UNSIGNED-PAYLOAD"));
        assert_eq!(get(presigned, &[], "s3:authType").as_deref(), Some("REST-QUERY-STRING"));
        let signed = [("authorization", "AWS4"), ("x-amz-date", "20260101T000009Z"), ("x-amz-content-sha256", "0a")];
        let decoy = "/b/k?X-Amz-Date=20260101T000010Z";
        assert_eq!(get(decoy, &signed, "s3:signatureAge").as_deref(), Some("1000"));
        assert_eq!(get(decoy, &signed, "s3:x-amz-content-sha256").as_deref(), Some("0a"));
        assert_eq!(get(decoy, &signed, "s3:authType").as_deref(), Some("REST-HEADER"));
        assert_eq!(get("/b/k", &[], "aws:SourceAccount"), None);
    }

    #[test]
    fn a_key_has_a_value_only_for_its_actions_and_only_from_the_parsed_input() {
        let mut params = Params::default()
            .with(ActionKey::Prefix, Some("ann/"))
            .with(ActionKey::RetainUntil, Some("2026-01-31T00:00:00Z"));
        params.tags = vec![("Class".to_owned(), "secret".to_owned()), ("class".to_owned(), "open".to_owned())];
        let of = |action, key| fact("/b?prefix=bob/", &[("x-amz-acl", "private")], action, &params, key);
        assert_eq!(of("s3:ListBucket", "s3:prefix").as_deref(), Some("ann/"));
        assert_eq!(of("s3:GetObject", "s3:prefix"), None);
        assert_eq!(of("s3:PutObject", "s3:x-amz-acl"), None);
        assert_eq!(of("s3:PutObject", "s3:RequestObjectTag/CLASS").as_deref(), Some("secret,open"));
        assert_eq!(of("s3:PutObjectRetention", "s3:object-lock-remaining-retention-days").as_deref(), Some("30"));
    }
}
