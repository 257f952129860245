//! Every denial of an S3 action that is accepted denies a real request. The actions and condition keys come from the
//! gateway's tables. Each denial is the policy of a session, which passes the same validator as a stored one.

use std::time::Duration;

use holdfast_gateway_iam::policy::action::{self, ActionLevel, TAG_RESOURCE};
use holdfast_gateway_iam::policy::keys::{ActionKey, GlobalKey};
use holdfast_gateway_iam::policy::review::enforced_actions;
use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_gateway_protocol::operation::{Operation, RequirementCondition};
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::{Keys, encode};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use http::Method;
use serde_json::{Value, json};

use super::requests::{Fixture, with_document};
use crate::identities::{allow, policy};
use crate::remote::{Test, client, done, must, one, works};

const BUCKET: &str = "locked";
const FUTURE: &str = "2999-01-01T00:00:00Z";
const TIMEOUT: Duration = Duration::from_secs(60);

/// The ways to write the resource of an action.
fn resources(action: &str) -> Vec<String> {
    let level = action::all().find(|(name, _)| action.strip_prefix("s3:") == Some(name)).map(|(_, level)| level);
    let names: &[&str] = match level {
        Some(ActionLevel::Account) => &["*"],
        Some(ActionLevel::Object) => &["*", "locked/*", "lock?d/secret/doc"],
        _ if ["s3:CreateBucket", TAG_RESOURCE].contains(&action) => &["*", "another", "an*"],
        _ => &["*", "locked", "lock*"],
    };
    names.iter().map(|name| format!("arn:aws:s3:::{name}")).chain(["*".to_owned()]).collect()
}

/// Adds what gives a condition key a value, if it has none otherwise.
fn with_key(call: Call, key: ActionKey) -> Call {
    use ActionKey as A;
    let has = |name: &str| call.headers.iter().any(|(known, _)| known == name);
    let in_document =
        call.query.iter().any(|(name, _)| ["legal-hold", "retention", "tagging"].contains(&name.as_str()));
    let configuration = |inner: &str| format!("<CreateBucketConfiguration>{inner}</CreateBucketConfiguration>");
    match key {
        A::Acl if !has("x-amz-acl") => call.header("x-amz-acl", "private"),
        A::GrantFullControl | A::GrantRead | A::GrantReadAcp | A::GrantWrite | A::GrantWriteAcp => {
            let mut call = call;
            call.headers.retain(|(name, _)| name != "x-amz-acl");
            call.header(key.name().trim_start_matches("s3:"), "id=ann")
        }
        A::BucketNamespace => call.header("x-amz-bucket-namespace", "global"),
        A::BucketTag | A::BucketTagKeys => {
            with_document(call, configuration("<Tags><Tag><Key>k</Key><Value>v</Value></Tag></Tags>"))
        }
        A::LocationConstraint => {
            with_document(call, configuration("<LocationConstraint>us-east-1</LocationConstraint>"))
        }
        A::CustomerAlgorithm => call.header("x-amz-server-side-encryption-customer-algorithm", "AES256"),
        A::Delimiter => call.query("delimiter", "/"),
        A::MaxKeys => call.query("max-keys", 1),
        A::Prefix => call.query("prefix", "secret"),
        A::Encryption => call.header("x-amz-server-side-encryption", "AES256"),
        A::KmsKeyId => call
            .header("x-amz-server-side-encryption", "aws:kms")
            .header("x-amz-server-side-encryption-aws-kms-key-id", "red"),
        A::IfMatch => call.header("if-match", "\"0\""),
        A::IfNoneMatch => call.header("if-none-match", "*"),
        A::LegalHold if !in_document => call.header("x-amz-object-lock-legal-hold", "OFF"),
        A::LockMode | A::RemainingRetentionDays | A::RetainUntil if !in_document => {
            call.header("x-amz-object-lock-mode", "GOVERNANCE").header("x-amz-object-lock-retain-until-date", FUTURE)
        }
        A::MetadataDirective => call.header("x-amz-metadata-directive", "REPLACE"),
        A::ObjectOwnership => call.header("x-amz-object-ownership", "BucketOwnerEnforced"),
        A::RedirectLocation => call.header("x-amz-website-redirect-location", "/other"),
        A::RequestTag | A::RequestTagKeys if !in_document => call.header("x-amz-tagging", "k=v"),
        A::StorageClass => call.header("x-amz-storage-class", "STANDARD"),
        _ => call,
    }
}

/// Whether AWS lists the key for the action, although no request that needs the action takes such a parameter.
fn is_never_sent(action: &str, key: ActionKey) -> bool {
    let is_of_uploads = key.actions().is_some_and(|actions| actions.contains(&"PutObject"));
    (action == "s3:BypassGovernanceRetention" && is_of_uploads)
        || (action == "s3:PutObject" && key == ActionKey::GrantWrite)
        || (action.ends_with("Acl") && key == ActionKey::StorageClass)
}

/// One request for each action of the settings that have only one state.
fn stub_requests() -> Vec<(&'static str, Call)> {
    let call = |method, name: &str| Call::bucket(method, BUCKET).query(name, "");
    let get = |name| call(Method::GET, name);
    let delete = |name| call(Method::DELETE, name).query("id", "a");
    let put = |name, document: &str| with_document(call(Method::PUT, name), document.to_owned());
    let accelerate = "<AccelerateConfiguration><Status>Suspended</Status></AccelerateConfiguration>";
    let payment = "<RequestPaymentConfiguration><Payer>BucketOwner</Payer></RequestPaymentConfiguration>";
    vec![
        ("GetBucketAccelerateConfiguration", get("accelerate")),
        ("ListBucketAnalyticsConfigurations", get("analytics")),
        ("ListBucketIntelligentTieringConfigurations", get("intelligent-tiering")),
        ("ListBucketInventoryConfigurations", get("inventory")),
        ("ListBucketMetricsConfigurations", get("metrics")),
        ("GetBucketLogging", get("logging")),
        ("GetBucketRequestPayment", get("requestPayment")),
        ("PutBucketAccelerateConfiguration", put("accelerate", accelerate)),
        ("PutBucketLogging", put("logging", "<BucketLoggingStatus></BucketLoggingStatus>")),
        ("PutBucketRequestPayment", put("requestPayment", payment)),
        ("DeleteBucketAnalyticsConfiguration", delete("analytics")),
        ("DeleteBucketIntelligentTieringConfiguration", delete("intelligent-tiering")),
        ("DeleteBucketInventoryConfiguration", delete("inventory")),
        ("DeleteBucketMetricsConfiguration", delete("metrics")),
    ]
}

/// The requests that need `action`.
fn requests(fixture: &Fixture, action: &str) -> Vec<Call> {
    let mut found = Vec::new();
    for (name, call) in fixture.requests().into_iter().chain(stub_requests()) {
        let operation = Operation::ALL.iter().find(|operation| operation.name() == name).expect("it is served");
        let is_versioned = call.query.iter().any(|(name, _)| name == "versionId");
        if action == TAG_RESOURCE && name == "CreateBucket" {
            found.push(with_key(call.clone(), ActionKey::BucketTag));
        }
        for need in operation.row().needs.iter().filter(|need| need.action == action) {
            found.push(match need.when {
                RequirementCondition::Version if !is_versioned => call.clone().query("versionId", &fixture.version),
                RequirementCondition::Bypass => call.clone().header("x-amz-bypass-governance-retention", true),
                RequirementCondition::Always | RequirementCondition::Current | RequirementCondition::Version => {
                    call.clone()
                }
                RequirementCondition::CurrentOrUnversioned => call.clone(),
                _ => continue,
            });
        }
    }
    // The response to HEAD has no reason.
    found.retain(|call| call.method != Method::HEAD);
    found
}

struct Trial {
    authority: String,
    sts: Raw,
    fixture: Fixture,
    combinations: usize,
    undenied: Vec<String>,
}

impl Trial {
    /// Records the denial unless it is refused when it is stored, or denies one of the requests for its action.
    async fn attempt(&mut self, action: &str, resource: &str, condition: Value, key: Option<ActionKey>) -> Test {
        let denial = json!({ "Effect": "Deny", "Action": action, "Resource": resource, "Condition": condition });
        let text = policy(&[allow("s3:*", "*"), denial.clone()]);
        if Policy::parse_new(&text, PolicyKind::Identity, "").is_err() {
            return Ok(());
        }
        self.combinations += 1;

        let (mut session, token) = self.session(&text).await?;
        let mut answers = Vec::new();
        for call in requests(&self.fixture, action) {
            let call = key.into_iter().fold(call, with_key);
            let call =
                call.header("x-amz-security-token", &token).header("user-agent", "test").header("referer", "test");
            // The gateway closes a connection on which it has refused a body.
            session.turn_to(&self.authority);
            let reply = session.call(call).await?;
            if reply.text().contains(&format!("perform: {action} on")) && reply.text().contains("explicit deny") {
                return Ok(());
            }
            answers.push(format!("{} {:?}", reply.status, xml::text(&reply.text(), "Message")));
        }
        self.undenied.push(format!("{denial}: {answers:?}"));
        Ok(())
    }

    async fn session(&mut self, policy: &str) -> Result<(Raw, String), Failure> {
        let form = format!(
            "Action=AssumeRole&RoleArn=arn:aws:iam:::role/app&RoleSessionName=test&Policy={}",
            encode(policy, false)
        );
        let mut call =
            Call::bucket(Method::POST, "").header("content-type", "application/x-www-form-urlencoded").body(form);
        call.sign_body = true;
        let document = done(&mut self.sts, call).await?.text();

        let field = |name: &str| xml::text(&document, name).ok_or_else(|| Failure::new(document.clone()));
        let keys = Keys { access: field("AccessKeyId")?, secret: field("SecretAccessKey")? };
        Ok((Raw::new(self.authority.clone(), keys, TIMEOUT), field("SessionToken")?))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_accepted_denial_denies_a_request() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        works(cluster, &["policy", "set", "all", "-"], &policy(&[allow("s3:*", "*")])).await?;
        works(cluster, &["role", "set", "app", "--policies", "all"], "").await?;
        let mut root = client(cluster);
        done(&mut root, Call::bucket(Method::PUT, BUCKET).header("x-amz-bucket-object-lock-enabled", true)).await?;
        let mut trial = Trial {
            authority: cluster.gateways()[0].clone(),
            sts: client(cluster).for_service("sts"),
            fixture: Fixture::create(&mut root, BUCKET).await?,
            combinations: 0,
            undenied: Vec::new(),
        };
        // The gateway loads the role when it sees a key that it does not know.
        let unknown = Keys { access: "AKIAUNKNOWN".to_owned(), secret: "unknown-secret".to_owned() };
        Raw::new(trial.authority.clone(), unknown, TIMEOUT).call(Call::bucket(Method::GET, BUCKET)).await?;

        let has_value = |key: &str| json!({ "Null": { key: false } });
        // Only the key of a paired bucket can replicate, and a session never passes for it. For this action
        // and those of other services, see `gateway/src/auth/denial_tests.rs`.
        let actions = enforced_actions().into_iter().filter(|it| it.starts_with("s3:") && *it != "s3:ReplicateObject");
        // Requests that a denial does not stop are carried out, so those that depend on the object's tags come first.
        let mut actions: Vec<&str> = actions.collect();
        actions.sort_by_key(|action| !ActionKey::ExistingTag.applies_to(action));
        for action in actions {
            for resource in resources(action) {
                trial.attempt(action, &resource, json!({}), None).await?;
            }
            // A role's session has neither of these two.
            let of_session = |key: &&GlobalKey| ![GlobalKey::FederatedProvider, GlobalKey::UserName].contains(*key);
            for key in GlobalKey::ALL.iter().filter(of_session) {
                trial.attempt(action, "*", has_value(key.name()), None).await?;
            }
            for key in ActionKey::ALL.iter().filter(|key| !is_never_sent(action, **key)) {
                let tag = if key.name().ends_with(['/', ':']) { "k" } else { "" };
                trial.attempt(action, "*", has_value(&format!("{}{tag}", key.name())), Some(*key)).await?;
            }
        }

        println!("{} denials of S3 actions", trial.combinations);
        must(trial.undenied.is_empty(), trial.undenied.join("\n"))?;
        must(trial.combinations > 2000, format!("only {} denials were accepted", trial.combinations))
    })
    .await;
}
