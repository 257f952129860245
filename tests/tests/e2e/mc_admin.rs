//! The guards of MinIO's admin API. `tests/interop/test_mc_admin.py` runs its commands with the real `mc`.

use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw, Signing};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::Method;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::identities::{allow, create_key, create_user, policy};
use crate::remote::{Test, client, done, must, one, refused, works};

/// A client that signs as `mc admin` does.
fn mc(cluster: &Cluster, keys: &Keys) -> Raw {
    Raw::new(cluster.gateways()[0].clone(), keys.clone(), Duration::from_secs(60)).in_region("")
}

fn admin(method: Method, path: &str) -> Call {
    Call { sign_body: true, ..Call::object(method, "minio", path) }
}

fn create_policy(name: &str) -> Call {
    let document = policy(&[allow("s3:GetObject", "arn:aws:s3:::data/*")]);
    admin(Method::PUT, "admin/v3/add-canned-policy").query("name", name).body(document)
}

/// Expects a JSON error, and returns its message.
async fn fails(client: &mut Raw, call: Call, status: u16, code: &str) -> Result<String, Failure> {
    let reply = client.call(call).await?;
    let error: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    must(reply.status == status && error["Code"] == code, format!("not {code}: {} {}", reply.status, reply.text()))?;
    Ok(error["Message"].as_str().unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_intact_requests_of_the_root_key_change_anything() {
    let dir = tempfile::tempdir().unwrap();
    let audit = dir.path().join("audit.jsonl");
    let env = vec![("HOLDFAST_AUDIT_LOG".to_owned(), audit.display().to_string())];
    on_cluster(Options { env, ..one() }, async |cluster: &mut Cluster| -> Test {
        create_user(cluster, "ann", &[allow("s3:*", "*"), allow("admin:Write", "*")]).await?;
        let (ann, keys) = (create_key(cluster, "ann", None).await?, cluster.keys().clone());
        let (mut root, call) = (mc(cluster, &keys), create_policy("refused"));
        fails(&mut mc(cluster, &ann), call.clone(), 403, "AccessDenied").await?;
        let guessed = Keys { secret: "another secret".to_owned(), ..keys };
        fails(&mut mc(cluster, &guessed), call.clone(), 403, "SignatureDoesNotMatch").await?;
        fails(&mut client(cluster), call.clone(), 403, "AccessDenied").await?;
        for signing in [Signing::Anonymous, Signing::Query] {
            fails(&mut root, Call { signing, ..call.clone() }, 403, "AccessDenied").await?;
        }
        fails(&mut root, Call { sign_body: false, ..call.clone() }, 403, "AccessDenied").await?;
        fails(&mut root, call.clone().body(vec![b' '; (64 << 10) + 1]), 413, "EntityTooLarge").await?;
        let add_user = admin(Method::PUT, "admin/v3/add-user").query("accessKey", "refused").body(vec![0; 100]);
        fails(&mut root, add_user, 400, "XMinioAdminConfigBadJSON").await?;

        let changed = String::from_utf8_lossy(&call.body).replace("Get", "Put");
        let request = root.head(call, changed.len() as u64) + &changed;
        let (mut stream, mut reply) = (TcpStream::connect(root.authority()).await?, String::new());
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut reply).await?;
        must(reply.starts_with("HTTP/1.1 400") && reply.contains("XAmzContentSHA256Mismatch"), reply)?;

        done(&mut root, create_policy("accepted")).await?;
        for kind in ["policy", "user"] {
            let listed = works(cluster, &[kind, "list"], "").await?.to_string();
            must(!listed.contains("refused") && listed.contains("accepted") == (kind == "policy"), listed)?;
        }
        let audited = async || {
            let text = std::fs::read_to_string(&audit).unwrap_or_default();
            let count = |words: [&str; 2]| text.lines().filter(|it| words.iter().all(|word| it.contains(word))).count();
            let refusals = count(["add-canned-policy", r#""result":"refused""#]);
            let changes = count(["mc admin policy create", r#""resource":"accepted","result":"done""#]);
            if (refusals, changes) == (6, 1) { Ok(()) } else { Err(text) }
        };
        Ok(wait::until("the audit records", Duration::from_secs(20), audited).await?)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_calls_name_the_holdfast_command_unless_a_bucket_has_the_path() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let (mut root, mut s3) = (mc(cluster, cluster.keys()), client(cluster));
        let calls = [
            ("admin/v3/get-bucket-quota", "holdfast bucket quota"),
            ("admin/v3/groups", "holdfast group"),
            ("admin/v3/nonsense", "holdfast --help"),
            ("v2/metrics/cluster", "/metrics"),
            ("metrics/v3", "/metrics"),
        ];
        for (path, advice) in calls {
            let call = Call { signing: Signing::Anonymous, ..admin(Method::GET, path) };
            let message = fails(&mut root, call, 501, "NotImplemented").await?;
            must(message.contains(advice), message)?;
        }
        fails(&mut root, admin(Method::GET, "admin/v4/info"), 426, "XMinioAdminVersionMismatch").await?;

        done(&mut s3, Call::bucket(Method::PUT, "minio")).await?;
        for path in calls.map(|(path, _)| path).into_iter().chain(["admin/v3/info"]) {
            done(&mut s3, admin(Method::PUT, path).body(path)).await?;
            must(done(&mut s3, admin(Method::GET, path)).await?.text() == path, path)?;
        }
        done(&mut root, create_policy("despite-bucket")).await?;
        let listed = works(cluster, &["policy", "list"], "").await?.to_string();
        must(listed.contains("despite-bucket"), listed)?;
        refused(&mut s3, admin(Method::GET, "admin/v3/add-canned-policy"), 404, "NoSuchKey").await
    })
    .await;
}
