//! Every operation of the access table, requested in every way: with the root key, with exactly the required
//! permissions, with all but one of them, anonymously, allowed by the bucket policy, denied by it, within a session,
//! and with invalid keys. The cases are generated from the table, so an operation without an example here fails the
//! test.

use std::cell::RefCell;
use std::collections::BTreeSet;

use futures::StreamExt;
use holdfast_cluster::router::RouteError;
use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_wire::configuration::Document;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::identity::{AccessKey, Identities, IdentityChange, Role, User};
use holdfast_wire::seam::OsRandom;
use holdfast_wire::site::SiteLink;

use super::*;
use crate::auth::directory::KEYS;
use crate::auth::required::{RequiredAction, required};
use crate::auth::session::{SessionClaims, SessionKey};
use crate::auth::{IdentityPoll, IdentitySource, Keyring};
use crate::call::{Intent, ObjectName, Params};

const SECRET: &str = "secret-of-every-user";

/// How to ask for an operation: method, target, headers.
type Example = (&'static str, &'static str, &'static [(&'static str, &'static str)]);

fn examples(operation: &str) -> Vec<Example> {
    let one = |method, target| vec![(method, target, &[][..])];
    const COPY: &[(&str, &str)] = &[("x-amz-copy-source", "/bucket/source")];
    const COPY_VERSION: &[(&str, &str)] = &[("x-amz-copy-source", "/bucket/source?versionId=v1")];
    const RICH: &[(&str, &str)] = &[
        ("x-amz-object-lock-legal-hold", "ON"),
        ("x-amz-object-lock-mode", "GOVERNANCE"),
        ("x-amz-object-lock-retain-until-date", "2050-01-01T00:00:00Z"),
        ("x-amz-tagging", "a=b"),
    ];
    const BYPASS: &[(&str, &str)] = &[("x-amz-bypass-governance-retention", "true")];
    const RENAME: &[(&str, &str)] = &[("x-amz-rename-source", "/bucket/source")];
    // Headers that another operation would read are sent along with those of this one.
    const RENAME_ONLY: &[(&str, &str)] =
        &[("x-amz-rename-source", "/bucket/source"), ("x-amz-copy-source", "/bucket/other")];
    const LOCKED: &[(&str, &str)] = &[("x-amz-bucket-object-lock-enabled", "true")];
    let versioned = |method, plain, versioned| vec![(method, plain, &[][..]), (method, versioned, &[][..])];
    const SIZE: &[(&str, &str)] = &[("x-amz-object-attributes", "ObjectSize")];
    match operation {
        "ListBuckets" => one("GET", "/"),
        "CreateBucket" => vec![("PUT", "/bucket", &[][..]), ("PUT", "/bucket", LOCKED)],
        "DeleteBucket" => one("DELETE", "/bucket"),
        "HeadBucket" => one("HEAD", "/bucket"),
        "GetBucketLocation" => one("GET", "/bucket?location="),
        "ListObjects" => one("GET", "/bucket"),
        "ListObjectsV2" => one("GET", "/bucket?list-type=2"),
        "ListObjectVersions" => one("GET", "/bucket?versions="),
        "ListMultipartUploads" => one("GET", "/bucket?uploads="),
        "ListenBucketNotification" => one("GET", "/bucket?events=s3%3AObjectCreated%3APut"),
        "GetBucketReplicationMetrics" => one("GET", "/bucket?replication-metrics=2"),
        "PullChanges" => one("POST", "/bucket?changes="),
        "Replicate" => one("POST", "/bucket?replica="),
        "GetObject" => versioned("GET", "/bucket/key", "/bucket/key?versionId=v1"),
        "HeadObject" => versioned("HEAD", "/bucket/key", "/bucket/key?versionId=v1"),
        "GetObjectAttributes" => {
            vec![("GET", "/bucket/key?attributes=", SIZE), ("GET", "/bucket/key?attributes=&versionId=v1", SIZE)]
        }
        "SelectObjectContent" => one("POST", "/bucket/key?select=&select-type=2"),
        "PutObject" => vec![("PUT", "/bucket/key", &[][..]), ("PUT", "/bucket/key", RICH)],
        "CopyObject" => vec![("PUT", "/bucket/key", COPY), ("PUT", "/bucket/key", COPY_VERSION)],
        "RenameObject" => {
            vec![("PUT", "/bucket/key?renameObject=", RENAME), ("PUT", "/bucket/key?renameObject=", RENAME_ONLY)]
        }
        "DeleteObject" => vec![
            ("DELETE", "/bucket/key", &[][..]),
            ("DELETE", "/bucket/key?versionId=v1", &[][..]),
            ("DELETE", "/bucket/key", BYPASS),
        ],
        "DeleteObjects" => vec![("POST", "/bucket?delete=", &[][..]), ("POST", "/bucket?delete=", BYPASS)],
        "RestoreObject" => one("POST", "/bucket/key?restore="),
        "GetObjectAcl" => versioned("GET", "/bucket/key?acl=", "/bucket/key?acl=&versionId=v1"),
        "PutObjectAcl" => versioned("PUT", "/bucket/key?acl=", "/bucket/key?acl=&versionId=v1"),
        "GetObjectTagging" => versioned("GET", "/bucket/key?tagging=", "/bucket/key?tagging=&versionId=v1"),
        "PutObjectTagging" => versioned("PUT", "/bucket/key?tagging=", "/bucket/key?tagging=&versionId=v1"),
        "DeleteObjectTagging" => versioned("DELETE", "/bucket/key?tagging=", "/bucket/key?tagging=&versionId=v1"),
        "GetObjectRetention" => one("GET", "/bucket/key?retention="),
        "PutObjectRetention" => {
            vec![("PUT", "/bucket/key?retention=", &[][..]), ("PUT", "/bucket/key?retention=", BYPASS)]
        }
        "GetObjectLegalHold" => one("GET", "/bucket/key?legal-hold="),
        "PutObjectLegalHold" => one("PUT", "/bucket/key?legal-hold="),
        "GetObjectTorrent" => one("GET", "/bucket/key?torrent="),
        "CreateMultipartUpload" => {
            vec![("POST", "/bucket/key?uploads=", &[][..]), ("POST", "/bucket/key?uploads=", RICH)]
        }
        "UploadPart" => one("PUT", "/bucket/key?partNumber=1&uploadId=u"),
        "UploadPartCopy" => vec![
            ("PUT", "/bucket/key?partNumber=1&uploadId=u", COPY),
            ("PUT", "/bucket/key?partNumber=1&uploadId=u", COPY_VERSION),
        ],
        "CompleteMultipartUpload" => one("POST", "/bucket/key?uploadId=u"),
        "AbortMultipartUpload" => one("DELETE", "/bucket/key?uploadId=u"),
        "ListParts" => one("GET", "/bucket/key?uploadId=u"),
        // A form carries its own signature: `form.rs` asks with one.
        "PostObject" => Vec::new(),
        configuration => one_configuration(configuration).into_iter().collect(),
    }
}

/// Configurations of buckets have their sub-resource in common.
fn one_configuration(operation: &str) -> Option<Example> {
    let target = match operation.trim_start_matches("Get").trim_start_matches("Put").trim_start_matches("Delete") {
        "BucketAbac" => "/bucket?abac=",
        "BucketAccelerateConfiguration" => "/bucket?accelerate=",
        "BucketAcl" => "/bucket?acl=",
        "BucketAnalyticsConfiguration" => "/bucket?analytics=&id=x",
        "ListBucketAnalyticsConfigurations" => "/bucket?analytics=",
        "BucketCors" => "/bucket?cors=",
        "BucketEncryption" => "/bucket?encryption=",
        "BucketIntelligentTieringConfiguration" => "/bucket?id=x&intelligent-tiering=",
        "ListBucketIntelligentTieringConfigurations" => "/bucket?intelligent-tiering=",
        "BucketInventoryConfiguration" => "/bucket?id=x&inventory=",
        "ListBucketInventoryConfigurations" => "/bucket?inventory=",
        "BucketLifecycleConfiguration" | "BucketLifecycle" => "/bucket?lifecycle=",
        "BucketLogging" => "/bucket?logging=",
        "BucketMetricsConfiguration" => "/bucket?id=x&metrics=",
        "ListBucketMetricsConfigurations" => "/bucket?metrics=",
        "BucketMetadataConfiguration" | "CreateBucketMetadataConfiguration" => "/bucket?metadataConfiguration=",
        "BucketMetadataTableConfiguration" | "CreateBucketMetadataTableConfiguration" => "/bucket?metadataTable=",
        "BucketNotificationConfiguration" => "/bucket?notification=",
        "BucketOwnershipControls" => "/bucket?ownershipControls=",
        "BucketPolicy" => "/bucket?policy=",
        "BucketPolicyStatus" => "/bucket?policyStatus=",
        "PublicAccessBlock" => "/bucket?publicAccessBlock=",
        "BucketReplication" => "/bucket?replication=",
        "BucketRequestPayment" => "/bucket?requestPayment=",
        "BucketTagging" => "/bucket?tagging=",
        "BucketVersioning" => "/bucket?versioning=",
        "BucketWebsite" => "/bucket?website=",
        "ObjectLockConfiguration" => "/bucket?object-lock=",
        _ => return None,
    };
    let method = match operation {
        _ if operation.starts_with("Put") => "PUT",
        _ if operation.starts_with("Delete") => "DELETE",
        _ if operation.starts_with("Create") => "POST",
        _ => "GET",
    };
    Some((method, target, &[]))
}

fn body(operation: &str) -> &'static str {
    match operation {
        "DeleteObjects" => "<Delete><Object><Key>key</Key></Object></Delete>",
        "PutObjectTagging" => "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
        "PutObjectLegalHold" => "<LegalHold><Status>ON</Status></LegalHold>",
        "PutObjectRetention" => "<Retention></Retention>",
        "Replicate" => "head",
        "CompleteMultipartUpload" => {
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>e</ETag></Part></CompleteMultipartUpload>"
        }
        _ => "",
    }
}

struct Known(Identities);

#[async_trait::async_trait]
impl IdentitySource for Known {
    async fn poll(&self, known: &Identities, _: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        Ok(((self.0.version > known.version).then(|| self.0.clone()), None))
    }
}

/// Users under construction, each with one key and at most one policy.
#[derive(Default)]
struct Users(Vec<IdentityChange>);

impl Users {
    fn add(&mut self, name: &str, policy: Option<String>, enabled: bool, expires_ms: Option<u64>) {
        let id = format!("AK{name}");
        let sealed = Seal::new(&ClusterSecret::new(""), KEYS).seal(&OsRandom, id.as_bytes(), SECRET.as_bytes());
        let policies: BTreeSet<String> = policy.iter().map(|_| name.to_owned()).collect();
        self.0.extend(policy.map(|text| IdentityChange::Policy(name.to_owned(), Some(text))));
        self.0.push(IdentityChange::User(name.to_owned(), Some(User { enabled: true, policies })));
        let key = AccessKey { user: name.to_owned(), sealed, enabled, expires_ms, created_ms: 0 };
        self.0.push(IdentityChange::Key(id, Some(key)));
    }
}

fn statements(all: &[String]) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{}]}}"#, all.join(","))
}

fn statement(effect: &str, required: &RequiredAction<'_>, principal: &str) -> String {
    let resource = if required.place.bucket.is_empty() { "*".to_owned() } else { required.place.arn() };
    format!(r#"{{"Effect":"{effect}"{principal},"Action":"{}","Resource":"{resource}"}}"#, required.action)
}

const EVERYTHING: &str = r#"{"Effect":"Allow","Action":"s3:*","Resource":"*"}"#;
const EVERYBODY: &str = r#","Principal":"*""#;

/// What an example means, worked out independently of the gateway's parser.
fn intent(operation: Operation, (_, target, headers): Example) -> Intent {
    let header = |name: &str| headers.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
    let version = |text: &str| text.contains("versionId").then(|| "v1".to_owned());
    let key = if target.starts_with("/bucket/") || operation == Operation::DeleteObjects { "key" } else { "" };
    let key = if operation == Operation::Replicate { "*" } else { key };
    let bucket = if target == "/" { "" } else { "bucket" };
    let source = header("x-amz-rename-source").or(header("x-amz-copy-source"));
    let mut params = Params::default()
        .with(ActionKey::LockMode, header("x-amz-object-lock-mode"))
        .with(ActionKey::LegalHold, header("x-amz-object-lock-legal-hold"));
    params.tags.extend(header("x-amz-tagging").map(|_| ("a".to_owned(), "b".to_owned())));
    params.bypass_governance = header("x-amz-bypass-governance-retention").is_some();
    params.object_lock = header("x-amz-bucket-object-lock-enabled").is_some();
    Intent {
        target: ObjectName { version: version(target), ..ObjectName::new(bucket, key) },
        source: source.map(|source| ObjectName { version: version(source), ..ObjectName::new("bucket", "source") }),
        params,
        ..Intent::default()
    }
}

/// One example of one operation, with all that it requires.
struct Case {
    operation: Operation,
    number: usize,
    example: Example,
    intent: Intent,
}

impl Case {
    fn all() -> Vec<Self> {
        let mut cases = Vec::new();
        for operation in Operation::ALL.iter().filter(|operation| !operation.row().needs.is_empty()) {
            let examples = examples(operation.name());
            assert!(!examples.is_empty() || *operation == Operation::PostObject, "{} has no example", operation.name());
            for example in examples {
                let (number, intent) = (cases.len(), intent(*operation, example));
                cases.push(Self { operation: *operation, number, example, intent });
            }
        }
        cases
    }

    fn required(&self) -> Vec<RequiredAction<'_>> {
        required(self.operation, &self.intent, None).unwrap()
    }

    fn request(&self, host: &str) -> Request {
        let (method, target, headers) = self.example;
        let request = Request::new(method, target, host).body(body(self.operation.name()));
        headers.iter().fold(request, |request, (name, value)| request.header(name, value))
    }
}

struct Matrix {
    harness: Harness,
    failures: RefCell<Vec<String>>,
}

impl Matrix {
    async fn ask(&self, request: Request, key: Option<(&str, &str, Option<&str>)>) -> Response {
        let mut request = request;
        let signed = key.is_some();
        if let Some((access, secret, token)) = key {
            (request.access_key, request.secret_key) = (access.to_owned(), secret.to_owned());
            if let Some(token) = token {
                request = request.header("x-amz-security-token", token);
            }
        }
        self.harness.send(&if signed { request.sign() } else { request }).await
    }

    async fn expect(&self, case: &Case, how: &str, key: Option<(&str, &str, Option<&str>)>, allowed: bool) {
        let response = self.ask(case.request(&self.harness.host()), key).await;
        let refused = response.status == 403 || response.text().contains("AccessDenied");
        if refused == allowed {
            let (method, target, _) = case.example;
            self.failures.borrow_mut().push(format!(
                "{} ({method} {target}) {how}: {} {}",
                case.operation.name(),
                response.status,
                response.text()
            ));
        }
    }
}

#[tokio::test]
async fn every_operation_in_every_way() {
    let cases = Case::all();
    let mut users = Users::default();
    users.add("none", None, true, None);
    users.add("disabled", None, false, None);
    users.add("expired", None, true, Some(1));
    for case in &cases {
        let needs = case.required();
        let exact: Vec<String> = needs.iter().map(|need| statement("Allow", need, "")).collect();
        users.add(&format!("can{}", case.number), Some(statements(&exact)), true, None);
        for (index, need) in needs.iter().enumerate() {
            let but = [EVERYTHING.to_owned(), statement("Deny", need, "")];
            users.add(&format!("but{}x{index}", case.number), Some(statements(&but)), true, None);
        }
    }
    users.0.push(IdentityChange::Policy("everything".into(), Some(statements(&[EVERYTHING.to_owned()]))));
    let role = Role {
        trust: r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}"#.to_owned(),
        policies: ["everything".to_owned()].into(),
        session_max_s: 3600,
    };
    users.0.push(IdentityChange::Role("role".into(), Some(role)));
    let known = Identities { version: 1, ..Identities::default().change(users.0).unwrap() };
    let seams = Seams::real();
    let root = RootKey::new(ACCESS_KEY, SigningSecret::new(SECRET_KEY)).unwrap();
    let keyring = Keyring::new(root, &ClusterSecret::new(""), seams.clock.clone(), Some(Arc::new(Known(known))));
    let keyring = Arc::new(keyring);
    keyring.refresh().await;
    let config = GatewayConfig { keyring: Some(keyring.clone()), ..config(Limits::default()) };
    let harness = Harness::with(config).await;
    // A caller who may not list gets a 403 for a missing object.
    harness.fake.put("key", "bytes");
    let matrix = Matrix { harness, failures: RefCell::default() };
    let session = |policy: Option<String>| -> SessionKey {
        let claims = SessionClaims {
            role: "role".into(),
            session: "s".into(),
            policy,
            expires_ms: u64::MAX,
            ..SessionClaims::default()
        };
        keyring.sessions().issue(&OsRandom, &claims)
    };

    // An unknown key is waited for in case it was just created, so send all of these concurrently.
    let (matrix_ref, whole) = (&matrix, session(None));
    let dead = [
        ("AKdisabled", SECRET, "InvalidAccessKeyId"),
        ("AKexpired", SECRET, "InvalidAccessKeyId"),
        ("AKnobody", SECRET, "InvalidAccessKeyId"),
        (&whole.access_key, whole.secret.expose(), ""),
    ];
    let asked = cases.iter().flat_map(|case| dead.map(|dead| (case, dead)));
    let refused = asked.map(|(case, (key, secret, code))| async move {
        let response = matrix_ref.ask(case.request(&matrix_ref.harness.host()), Some((key, secret, None))).await;
        assert_eq!(response.status, 403, "{} {key}", case.operation.name());
        assert!(response.code().contains(code) || case.example.0 == "HEAD", "{} {key}", response.text());
    });
    futures::stream::iter(refused).buffer_unordered(32).collect::<Vec<()>>().await;

    for case in &cases {
        let needs = case.required();
        let can = format!("AKcan{}", case.number);
        matrix.expect(case, "by the root key", Some((ACCESS_KEY, SECRET_KEY, None)), true).await;
        matrix.expect(case, "by nobody", None, false).await;
        matrix.expect(case, "without a policy", Some(("AKnone", SECRET, None)), false).await;
        matrix.expect(case, "with what it requires", Some((&can, SECRET, None)), true).await;
        for (index, need) in needs.iter().enumerate() {
            let but = format!("AKbut{}x{index}", case.number);
            matrix.expect(case, &format!("with all but {}", need.action), Some((&but, SECRET, None)), false).await;
        }
        let wrong = Some((can.as_str(), "another secret", None));
        matrix.expect(case, "with a wrong secret", wrong, false).await;

        let whole = session(None);
        let limited = session(Some(statements(&[statement("Allow", &needs[0], "").replace("s3:", "s3:No")])));
        let exact: Vec<String> = needs.iter().map(|need| statement("Allow", need, "")).collect();
        let exact = session(Some(statements(&exact)));
        for (how, key, allowed) in [
            ("in a session", &whole, true),
            ("in a session without it", &limited, false),
            ("in a session with just it", &exact, true),
        ] {
            let key = Some((key.access_key.as_str(), key.secret.expose(), Some(key.token.as_str())));
            matrix.expect(case, how, key, allowed).await;
        }
        // A bucket cannot grant the permission to list or create buckets.
        if matches!(case.operation, Operation::ListBuckets | Operation::CreateBucket) {
            continue;
        }
        for effect in ["Allow", "Deny"] {
            let all: Vec<String> = needs.iter().map(|need| statement(effect, need, EVERYBODY)).collect();
            let policy = statements(&all);
            holdfast_gateway_iam::policy::Policy::bucket(&policy, "bucket")
                .unwrap_or_else(|error| panic!("{policy}: {error}"));
            matrix.harness.fake.configure(|bucket| {
                bucket.configuration.documents.insert(Document::Policy, policy);
            });
            let allows = effect == "Allow";
            matrix.expect(case, &format!("by nobody, the bucket: {effect}"), None, allows).await;
            matrix
                .expect(case, &format!("by a user, the bucket: {effect}"), Some(("AKnone", SECRET, None)), allows)
                .await;
            matrix.expect(case, &format!("allowed, the bucket: {effect}"), Some((&can, SECRET, None)), allows).await;
        }
        matrix.harness.fake.configure(|bucket| bucket.configuration.documents.clear());
    }
    let failures = matrix.failures.into_inner();
    assert!(failures.is_empty(), "{} failures:\n{}", failures.len(), failures.join("\n"));
    matrix.harness.gateway.stop().await;
}
