//! One identity record of each kind, and the denials that they cause. Everything is allowed unless a record forbids it,
//! so a release that loses or misreads a record grants access, which [`AccessRules::check`] notices.

use std::collections::BTreeMap;

use holdfast_tests::client::checked;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::{Keys, query_string};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::{Cluster, READY_WITHIN};
use holdfast_tests::failure::Failure;
use holdfast_tests::wait;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::identities::{allow, create_key, policy};
use crate::remote::{Test, client, done, must, refused, works};
use crate::replication::{get, put};

/// The object that everybody may read.
const OPEN: &str = "open";
/// The objects that the user may not read, named after the policy that says so.
const DENIED_TO_USER: [&str; 4] = ["user-inline", "group-inline", "managed", "bucket-policy"];
const DENIED_TO_ROLE: &str = "role-inline";
const DENIED_TO_KEY: &str = "key-policy";
const ACCOUNT: &str = "arn:aws:iam::000000000000";

#[derive(Serialize, Deserialize)]
pub struct AccessRules {
    /// The name of the bucket, user, group, role and managed policy.
    name: String,
    user_key: StoredKey,
    key_with_policy: StoredKey,
    inactive_key: StoredKey,
    removed_users_key: StoredKey,
    /// The results of the IAM API's reads, by action.
    descriptions: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
struct StoredKey {
    access: String,
    secret: String,
}

impl StoredKey {
    async fn create(cluster: &mut Cluster, user: &str, policy: Option<&str>) -> Result<Self, Failure> {
        let Keys { access, secret } = create_key(cluster, user, policy).await?;
        Ok(Self { access, secret })
    }

    fn client(&self, gateway: &str) -> Raw {
        Raw::new(gateway, Keys { access: self.access.clone(), secret: self.secret.clone() }, READY_WITHIN)
    }
}

impl AccessRules {
    pub async fn create(cluster: &mut Cluster, name: &str) -> Result<Self, Failure> {
        create_bucket(cluster, name).await?;
        let mut iam = client(cluster).for_service("iam");
        create_identities(&mut iam, name).await?;

        let key_policy = policy(&[allow("s3:*", "*"), deny(name, DENIED_TO_KEY)]);
        let key_with_policy = StoredKey::create(cluster, name, Some(&key_policy)).await?;

        let inactive_key = StoredKey::create(cluster, name, None).await?;
        let deactivation = [("UserName", name), ("AccessKeyId", &inactive_key.access), ("Status", "Inactive")];
        query(&mut iam, "UpdateAccessKey", &deactivation).await?;

        let removed_user = format!("{name}-removed");
        works(cluster, &["user", "set", &removed_user, "--policies", name], "").await?;
        let removed_users_key = StoredKey::create(cluster, &removed_user, None).await?;
        works(cluster, &["user", "remove", &removed_user], "").await?;

        // A gateway that knows the last key knows all changes.
        let user_key = StoredKey::create(cluster, name, None).await?;
        for gateway in cluster.gateways() {
            let mut s3 = user_key.client(&gateway);
            let reads = async || done(&mut s3, get(name, OPEN)).await.map_err(|failure| failure.to_string());
            wait::until("the gateway to know the key", READY_WITHIN, reads).await?;
        }

        let descriptions = describe(&mut iam, name).await?;
        Ok(Self { name: name.to_owned(), user_key, key_with_policy, inactive_key, removed_users_key, descriptions })
    }

    pub fn bucket(&self) -> &str {
        &self.name
    }

    /// Checks every grant, denial and description at one `gateway` of the cluster.
    pub async fn check(&self, cluster: &Cluster, gateway: &str) -> Test {
        let bucket = self.bucket();

        let mut user = self.user_key.client(gateway);
        for key in [OPEN, DENIED_TO_ROLE, DENIED_TO_KEY] {
            done(&mut user, get(bucket, key)).await?;
        }
        for key in DENIED_TO_USER {
            refused(&mut user, get(bucket, key), 403, "AccessDenied").await?;
        }

        let mut restricted = self.key_with_policy.client(gateway);
        done(&mut restricted, get(bucket, OPEN)).await?;
        refused(&mut restricted, get(bucket, DENIED_TO_KEY), 403, "AccessDenied").await?;
        for key in [&self.inactive_key, &self.removed_users_key] {
            refused(&mut key.client(gateway), get(bucket, OPEN), 403, "InvalidAccessKeyId").await?;
        }

        self.check_role(gateway).await?;

        let mut iam = Raw::new(gateway, cluster.keys().clone(), READY_WITHIN).for_service("iam");
        for (action, found) in describe(&mut iam, &self.name).await? {
            let expected = &self.descriptions[&action];
            must(found == *expected, format!("{action} was {expected}\nand is {found}"))?;
        }
        Ok(())
    }

    async fn check_role(&self, gateway: &str) -> Test {
        let role = format!("{ACCOUNT}:role/jobs/{}", self.name);
        let mut sts = self.user_key.client(gateway).for_service("sts");
        let session = query(&mut sts, "AssumeRole", &[("RoleArn", &role), ("RoleSessionName", "check")]).await?;

        let field = |name| xml::text(&session, name).unwrap_or_default();
        let mut s3 = StoredKey { access: field("AccessKeyId"), secret: field("SecretAccessKey") }.client(gateway);
        let read = |key| get(self.bucket(), key).header("x-amz-security-token", field("SessionToken"));
        done(&mut s3, read(OPEN)).await?;
        refused(&mut s3, read(DENIED_TO_ROLE), 403, "AccessDenied").await
    }
}

fn deny(bucket: &str, key: &str) -> Value {
    json!({ "Effect": "Deny", "Action": "s3:GetObject", "Resource": format!("arn:aws:s3:::{bucket}/{key}") })
}

async fn create_bucket(cluster: &Cluster, name: &str) -> Test {
    let mut s3 = client(cluster);
    done(&mut s3, Call::bucket(Method::PUT, name)).await?;
    for key in DENIED_TO_USER.into_iter().chain([OPEN, DENIED_TO_ROLE, DENIED_TO_KEY]) {
        done(&mut s3, put(name, key, key)).await?;
    }

    let mut statement = deny(name, "bucket-policy");
    statement["Principal"] = json!("*");
    done(&mut s3, checked::document(Method::PUT, name, "policy", policy(&[statement]))).await.map(drop)
}

/// Creates a managed policy with two versions, and a user, a group and a role with paths, tags and inline policies.
async fn create_identities(iam: &mut Raw, name: &str) -> Test {
    let [user, group, role] = ["UserName", "GroupName", "RoleName"].map(|parameter| (parameter, name));
    let [tag_key, tag_value] = [("Tags.member.1.Key", "team"), ("Tags.member.1.Value", "storage")];

    let arn = format!("{ACCOUNT}:policy/teams/{name}");
    let managed = ("PolicyArn", arn.as_str());
    let first = policy(&[allow("s3:*", "*")]);
    let second = policy(&[allow("s3:*", "*"), allow("sts:AssumeRole", "*"), deny(name, "managed")]);
    let creation = [("PolicyName", name), ("Path", "/teams/"), ("PolicyDocument", &first), tag_key, tag_value];
    query(iam, "CreatePolicy", &creation).await?;
    query(iam, "CreatePolicyVersion", &[managed, ("PolicyDocument", &second), ("SetAsDefault", "true")]).await?;

    query(iam, "CreateUser", &[user, ("Path", "/staff/"), tag_key, tag_value]).await?;
    query(iam, "AttachUserPolicy", &[user, managed]).await?;
    query(iam, "CreateGroup", &[group, ("Path", "/teams/")]).await?;
    query(iam, "AddUserToGroup", &[group, user]).await?;

    let principal = json!({ "AWS": format!("{ACCOUNT}:user/staff/{name}") });
    let trust = policy(&[json!({ "Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole" })]);
    let trust = ("AssumeRolePolicyDocument", trust.as_str());
    let details = [("Path", "/jobs/"), ("Description", "Reads reports"), ("MaxSessionDuration", "7200")];
    query(iam, "CreateRole", &[&[role, trust, tag_key, tag_value][..], &details].concat()).await?;
    query(iam, "AttachRolePolicy", &[role, managed]).await?;

    for (action, owner, key) in [
        ("PutUserPolicy", user, "user-inline"),
        ("PutGroupPolicy", group, "group-inline"),
        ("PutRolePolicy", role, DENIED_TO_ROLE),
    ] {
        let document = policy(&[deny(name, key)]);
        query(iam, action, &[owner, ("PolicyName", "denial"), ("PolicyDocument", &document)]).await?;
    }
    Ok(())
}

/// The stored facts in the IAM API's descriptions of the identities, by action.
async fn describe(iam: &mut Raw, name: &str) -> Result<BTreeMap<String, String>, Failure> {
    const FACTS: [&str; 11] = [
        "Arn",
        "Path",
        "Key",
        "Value",
        "Description",
        "MaxSessionDuration",
        "AssumeRolePolicyDocument",
        "PolicyDocument",
        "DefaultVersionId",
        "VersionId",
        "Status",
    ];
    let [user, group, role] = ["UserName", "GroupName", "RoleName"].map(|parameter| (parameter, name));
    let arn = format!("{ACCOUNT}:policy/teams/{name}");
    let inline = ("PolicyName", "denial");

    let mut descriptions = BTreeMap::new();
    for (action, parameters) in [
        ("GetUser", &[user][..]),
        ("GetGroup", &[group]),
        ("GetRole", &[role]),
        ("GetPolicy", &[("PolicyArn", arn.as_str())]),
        ("ListPolicyVersions", &[("PolicyArn", arn.as_str())]),
        ("ListAccessKeys", &[user]),
        ("GetUserPolicy", &[user, inline]),
        ("GetGroupPolicy", &[group, inline]),
        ("GetRolePolicy", &[role, inline]),
    ] {
        let response = query(iam, action, parameters).await?;
        let facts: Vec<&str> = FACTS.iter().flat_map(|element| xml::elements(&response, element)).collect();
        must(!facts.is_empty(), response.clone())?;
        descriptions.insert(action.to_owned(), facts.join(" "));
    }
    Ok(descriptions)
}

/// Sends an action of IAM or STS that must succeed, and returns the response.
async fn query(client: &mut Raw, action: &str, parameters: &[(&str, &str)]) -> Result<String, Failure> {
    let version = if action == "AssumeRole" { "2011-06-15" } else { "2010-05-08" };
    let fields = [&[("Action", action), ("Version", version)], parameters].concat();
    let form: Vec<(String, String)> = fields.into_iter().map(|(name, value)| (name.into(), value.into())).collect();

    let call = Call::bucket(Method::POST, "").header("content-type", "application/x-www-form-urlencoded");
    let reply = client.call(Call { sign_body: true, ..call.body(query_string(&form)) }).await?;
    must(reply.status.is_success(), format!("{action}: {} {}", reply.status, reply.text()))?;
    Ok(reply.text())
}
