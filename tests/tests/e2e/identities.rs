//! Access keys with their own policy, the removal of users, and the review of stored policies.

use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::client::xml;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::Method;
use serde_json::{Value, json};

use crate::remote::{Test, add, client, done, holdfast, must, one, refused, works};

pub fn allow(action: &str, resource: &str) -> Value {
    json!({ "Effect": "Allow", "Action": action, "Resource": resource })
}

pub fn policy(statements: &[Value]) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

/// A user with a policy of the same name, unless there are no statements.
pub async fn create_user(cluster: &mut Cluster, name: &str, statements: &[Value]) -> Test {
    if statements.is_empty() {
        return works(cluster, &["user", "set", name], "").await.map(drop);
    }
    works(cluster, &["policy", "set", name, "-"], &policy(statements)).await?;
    works(cluster, &["user", "set", name, "--policies", name], "").await.map(drop)
}

pub async fn create_key(cluster: &mut Cluster, user: &str, policy: Option<&str>) -> Result<Keys, Failure> {
    let key = match policy {
        Some(policy) => works(cluster, &["key", "create", user, "--policy", "-"], policy).await?,
        None => works(cluster, &["key", "create", user], "").await?,
    };
    let half = |name: &str| key[name].as_str().map(str::to_owned).ok_or_else(|| Failure::new(key.to_string()));
    Ok(Keys { access: half("access_key")?, secret: half("secret_key")? })
}

fn with_keys(cluster: &Cluster, keys: &Keys) -> Raw {
    Raw::new(cluster.gateways()[0].clone(), keys.clone(), Duration::from_secs(60))
}

fn object(method: Method, key: &str) -> Call {
    Call::object(method, "data", key)
}

/// Waits until the gateway has learned of a change to the identities.
async fn until_status(client: &mut Raw, call: Call, status: u16) -> Test {
    let what = format!("{} {} to answer {status}", call.method, call.path);
    let answers = async || match client.call(call.clone()).await {
        Ok(reply) if reply.status == status => Ok(()),
        other => Err(format!("{other:?}")),
    };
    Ok(wait::until(&what, Duration::from_secs(20), answers).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_may_do_what_both_its_user_and_its_policy_allow() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        create_user(cluster, "ann", &[allow("s3:*", "arn:aws:s3:::data*")]).await?;
        let whole = create_key(cluster, "ann", None).await?;
        let limited = policy(&[allow("s3:GetObject", "*"), allow("s3:CreateBucket", "*")]);
        let limited = create_key(cluster, "ann", Some(&limited)).await?;
        let (mut ann, mut key) = (with_keys(cluster, &whole), with_keys(cluster, &limited));
        done(&mut ann, Call::bucket(Method::PUT, "data")).await?;
        done(&mut ann, object(Method::PUT, "k")).await?;
        done(&mut key, object(Method::GET, "k")).await?;
        // Owning the bucket does not lift the key's limit, and the key's policy grants nothing by itself.
        refused(&mut key, object(Method::DELETE, "k"), 403, "AccessDenied").await?;
        refused(&mut key, Call::bucket(Method::PUT, "other"), 403, "AccessDenied").await?;

        let listed = works(cluster, &["key", "list"], "").await?.to_string();
        must(listed.contains("s3:CreateBucket"), listed)?;
        let policies = works(cluster, &["policy", "list"], "").await?.to_string();
        must(!policies.contains("holdfast,"), policies)?;
        works(cluster, &["key", "set", &limited.access, "--remove-policy"], "").await?;
        until_status(&mut key, object(Method::DELETE, "k"), 204).await?;
        works(cluster, &["key", "set", &whole.access, "--policy", "-"], &policy(&[allow("s3:Get*", "*")])).await?;
        until_status(&mut ann, object(Method::DELETE, "k"), 403).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_user_inherits_nothing_from_a_removed_one_of_the_same_name() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        create_user(cluster, "ann", &[allow("s3:CreateBucket", "*")]).await?;
        let keys = create_key(cluster, "ann", None).await?;
        let (mut root, mut old) = (client(cluster), with_keys(cluster, &keys));
        done(&mut old, Call::bucket(Method::PUT, "data")).await?;
        done(&mut old, object(Method::PUT, "k")).await?;
        done(&mut root, Call::bucket(Method::PUT, "shared")).await?;
        let mut grant = allow("s3:ListBucket", "arn:aws:s3:::shared");
        grant["Principal"] = json!({ "AWS": "arn:aws:iam::000000000000:user/ann" });
        done(&mut root, Call::bucket(Method::PUT, "shared").query("policy", "").body(policy(&[grant]))).await?;
        done(&mut old, Call::bucket(Method::GET, "shared")).await?;

        let removed = works(cluster, &["user", "remove", "ann"], "").await?;
        let expected = json!({ "owned_buckets": ["data"], "changed_bucket_policies": ["shared"] });
        must(removed == expected, removed.to_string())?;
        create_user(cluster, "ann", &[allow("s3:CreateBucket", "*"), allow("s3:PutBucketOwnershipControls", "*")])
            .await?;
        let keys = create_key(cluster, "ann", None).await?;
        let mut new = with_keys(cluster, &keys);
        refused(&mut new, object(Method::GET, "k"), 403, "AccessDenied").await?;
        refused(&mut new, Call::bucket(Method::GET, "shared"), 403, "AccessDenied").await?;
        let owned = Call::bucket(Method::PUT, "hers").header("x-amz-object-ownership", "ObjectWriter");
        done(&mut new, owned).await?;
        let acl = done(&mut new, Call::bucket(Method::GET, "hers").query("acl", "")).await?.text();
        let id = xml::text(&acl, "ID").unwrap_or_default();
        for (named, status) in [("ann", 403), (id.as_str(), 200)] {
            let mut grant = allow("s3:ListBucket", "arn:aws:s3:::shared");
            grant["Principal"] = json!({ "CanonicalUser": named });
            done(&mut root, Call::bucket(Method::PUT, "shared").query("policy", "").body(policy(&[grant]))).await?;
            must(new.call(Call::bucket(Method::GET, "shared")).await?.status == status, named)?;
        }
        let stale = Call::bucket(Method::PUT, "acl").header("x-amz-object-ownership", "ObjectWriter");
        refused(&mut root, stale.header("x-amz-grant-read", "id=ann"), 400, "InvalidArgument").await?;
        done(&mut new, Call::object(Method::PUT, "hers", "k")).await?;
        done(&mut root, object(Method::GET, "k")).await.map(drop)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_points_to_policy_check_until_its_findings_are_accepted() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let conditional = |key: &str| {
            let mut statement = allow("s3:*", "*");
            statement["Condition"] = json!({ "StringLike": { key: "home/*" } });
            policy(&[statement])
        };
        let said = holdfast(cluster, &["policy", "set", "org", "-"], &conditional("aws:PrincipalOrgID")).await?;
        must(said.as_ref().is_err_and(|said| said.contains("never has a value")), format!("{said:?}"))?;
        works(cluster, &["policy", "set", "home", "-"], &conditional("s3:prefix")).await?;
        let reminds = async |cluster: &mut Cluster| -> Result<bool, Failure> {
            Ok(works(cluster, &["cluster", "status"], "").await?.to_string().contains("holdfast policy check"))
        };
        must(reminds(cluster).await?, "status does not mention the check")?;
        let found = works(cluster, &["policy", "check", "--accept"], "").await?;
        let first = &found[0];
        must(first["policy"] == "policy home" && first["statement"]["Action"] == "s3:*", found.to_string())?;
        must(first["remedy"].as_str().is_some_and(|text| text.contains("ListBucket")), found.to_string())?;
        must(!reminds(cluster).await?, "status still mentions the check")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parts_are_authorized_with_the_parameters_of_their_upload() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let mut tagged = allow("s3:PutObject*", "*");
        tagged["Condition"] = json!({ "StringEquals": { "s3:RequestObjectTag/team": "red" } });
        create_user(cluster, "ann", &[tagged]).await?;
        let keys = create_key(cluster, "ann", None).await?;
        let (mut root, mut ann) = (client(cluster), with_keys(cluster, &keys));
        done(&mut root, Call::bucket(Method::PUT, "data")).await?;
        for (team, status) in [("red", 200), ("blue", 403)] {
            let begin = object(Method::POST, "k").query("uploads", "").header("x-amz-tagging", format!("team={team}"));
            let upload = xml::text(&done(&mut root, begin).await?.text(), "UploadId").unwrap_or_default();
            // The header means nothing to UploadPart, so it must not decide.
            let part = object(Method::PUT, "k").query("partNumber", 1).query("uploadId", upload);
            let reply = ann.call(part.header("x-amz-tagging", "team=red")).await?;
            must(reply.status == status, format!("{team}: {}", reply.text()))?;
        }

        let there = Cluster::start_with(one()).await?;
        add(cluster, &there.endpoint(0), there.keys()).await?;
        works(cluster, &["bucket", "create", "remote", "--on", "old"], "").await?;
        let remote = |method| Call::object(method, "remote", "k");
        refused(&mut ann, remote(Method::POST).query("uploads", ""), 403, "AccessDenied").await?;
        let begin = remote(Method::POST).query("uploads", "").header("x-amz-tagging", "team=red");
        let upload = xml::text(&done(&mut ann, begin).await?.text(), "UploadId").unwrap_or_default();
        done(&mut ann, remote(Method::PUT).query("partNumber", 1).query("uploadId", upload)).await.map(drop)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn provisioning_revives_none_of_more_than_a_thousand_keys() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let key =
            |id: &str| format!("[[keys]]\nuser = 'ann'\naccess_key = '{id}'\nsecret_key = 'the-secret-of-{id}'\n");
        let keys: String = (0..1010).map(|number| key(&format!("ANN{number}"))).collect();
        let file = cluster.dir().join("provision.toml").display().to_string();
        std::fs::write(&file, format!("[[users]]\nname = 'ann'\n{keys}"))?;
        works(cluster, &["provision", &file], "").await?;
        works(cluster, &["user", "remove", "ann"], "").await?;

        std::fs::write(&file, format!("[[users]]\nname = 'ann'\n{keys}{}", key("NEW")))?;
        let result = works(cluster, &["provision", &file], "").await?;
        must(result["changed"] == json!(["user ann", "key NEW"]), result["changed"].to_string())
    })
    .await;
}
