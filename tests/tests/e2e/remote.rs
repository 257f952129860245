//! Buckets in another store behind the same endpoint: a second Holdfast, and moto, which is an S3 of others.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use holdfast_tests::client::raw::{Call, Raw, Reply};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::client::xml;
use holdfast_tests::cluster::ports::Ports;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::rng::Rng;
use holdfast_tests::wait;
use http::{Method, StatusCode};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

pub type Test = Result<(), Failure>;

pub const MIB: usize = 1 << 20;
const SECRET: &str = "a-secret-of-the-other-store";

pub fn must(holds: bool, what: impl Into<String>) -> Test {
    if holds { Ok(()) } else { Err(Failure::new(what)) }
}

pub fn one() -> Options {
    Options { nodes: 1, shards: 2, ..Options::default() }
}

pub fn client(cluster: &Cluster) -> Raw {
    Raw::new(cluster.gateways()[0].clone(), cluster.keys().clone(), Duration::from_secs(60))
}

pub async fn done(client: &mut Raw, call: Call) -> Result<Reply, Failure> {
    let what = format!("{} {}", call.method, call.path);
    let reply = client.call(call).await?;
    must(reply.status.is_success(), format!("{what}: {} {}", reply.status, reply.text()))?;
    Ok(reply)
}

pub async fn refused(client: &mut Raw, call: Call, status: u16, code: &str) -> Test {
    let what = format!("{} {}", call.method, call.path);
    let reply = client.call(call).await?;
    let found = xml::text(&reply.text(), "Code").unwrap_or_default();
    must(reply.status == status && found == code, format!("{what}: {} {}", reply.status, reply.text()))
}

/// Runs `holdfast` against the cluster's admin API; its output, or what it complained of.
pub async fn holdfast(
    cluster: &mut Cluster,
    arguments: &[&str],
    input: &str,
) -> Result<Result<Value, String>, Failure> {
    let admin = cluster.node(0).ports.admin;
    let mut child = Command::new(cluster.binary())
        .args(arguments)
        .args(["-o", "json", "--admin", &format!("http://127.0.0.1:{admin}")])
        .env("HOLDFAST_ADMIN_TOKEN", "an-admin-token-for-tests")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut stdin = child.stdin.take().ok_or_else(|| Failure::harness("no standard input"))?;
    tokio::io::AsyncWriteExt::write_all(&mut stdin, input.as_bytes()).await?;
    drop(stdin);
    let output = child.wait_with_output().await?;
    Ok(match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout)?),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    })
}

pub async fn works(cluster: &mut Cluster, arguments: &[&str], input: &str) -> Result<Value, Failure> {
    holdfast(cluster, arguments, input).await?.map_err(|said| Failure::new(format!("{arguments:?}: {said}")))
}

/// Names the store at `endpoint` with these keys.
pub async fn add(cluster: &mut Cluster, endpoint: &str, keys: &Keys) -> Test {
    let arguments =
        ["remote", "add", "old", "--endpoint", endpoint, "--access-key", &keys.access, "--secret-key-file", "-"];
    works(cluster, &arguments, &keys.secret).await.map(drop)
}

/// In parts of these lengths; the bytes.
pub async fn put_in_parts(client: &mut Raw, bucket: &str, key: &str, lengths: &[usize]) -> Result<Bytes, Failure> {
    let (mut rng, mut whole) = (Rng::new(3), Vec::new());
    let begin = done(client, Call::object(Method::POST, bucket, key).query("uploads", "")).await?.text();
    must(xml::text(&begin, "Bucket").as_deref() == Some(bucket), &begin)?;
    let upload = xml::text(&begin, "UploadId").unwrap_or_default();
    let mut parts = String::new();
    for (at, length) in lengths.iter().enumerate() {
        let body = rng.bytes(*length);
        whole.extend_from_slice(&body);
        let part = Call::object(Method::PUT, bucket, key).query("partNumber", at + 1).query("uploadId", &upload);
        let etag = done(client, part.body(body)).await?.header("etag").unwrap_or_default().to_owned();
        parts += &format!("<Part><PartNumber>{}</PartNumber><ETag>{etag}</ETag></Part>", at + 1);
    }
    let open = done(client, Call::bucket(Method::GET, bucket).query("uploads", "")).await?.text();
    must(open.contains(&upload), open)?;
    let listed = done(client, Call::object(Method::GET, bucket, key).query("uploadId", &upload)).await?.text();
    must(xml::texts(&listed, "PartNumber").len() >= lengths.len(), listed)?;
    let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    let made =
        done(client, Call::object(Method::POST, bucket, key).query("uploadId", &upload).body(body)).await?.text();
    must(xml::text(&made, "Bucket").as_deref() == Some(bucket), made)?;
    Ok(whole.into())
}

/// What every S3 does with objects, through the gateway.
async fn objects(client: &mut Raw, bucket: &str) -> Test {
    let mut rng = Rng::new(5);
    let mut bodies = BTreeMap::new();
    for (key, length) in [("empty", 0), ("a dir/ünïcode +&%.txt", 100), ("a dir/b", 70_000), ("large", 3 * MIB + 7)] {
        let body = rng.bytes(length);
        let put = Call::object(Method::PUT, bucket, key)
            .header("content-type", "text/x-log")
            .header("x-amz-meta-owner", "ann")
            .header("x-amz-tagging", "team=a%2Bb");
        done(client, put.body(body.clone())).await?;
        bodies.insert(key, body);
    }
    for (key, body) in &bodies {
        let got = done(client, Call::object(Method::GET, bucket, key)).await?;
        must(got.body == *body, format!("{key}: {} bytes of {}", got.body.len(), body.len()))?;
        must(got.header("content-type") == Some("text/x-log"), format!("{key}: its type"))?;
        let head = done(client, Call::object(Method::HEAD, bucket, key)).await?;
        must(head.header("content-length") == Some(&body.len().to_string()), format!("{key}: {:?}", head.headers))?;
        must(head.header("x-amz-meta-owner") == Some("ann"), format!("{key}: {:?}", head.headers))?;
    }
    let range = Call::object(Method::GET, bucket, "large").header("range", "bytes=1048576-2097151");
    let part = done(client, range).await?;
    must(part.status == StatusCode::PARTIAL_CONTENT && part.body == bodies["large"][MIB..2 * MIB], "a range")?;
    let etag = part.header("etag").unwrap_or_default().to_owned();
    let again = client.call(Call::object(Method::GET, bucket, "large").header("if-none-match", &etag)).await?;
    must(again.status == StatusCode::NOT_MODIFIED, format!("{}", again.status))?;
    let other = Call::object(Method::GET, bucket, "large").header("if-match", "\"other\"");
    refused(client, other, 412, "PreconditionFailed").await?;
    let tags = done(client, Call::object(Method::GET, bucket, "a dir/b").query("tagging", "")).await?.text();
    must(tags.contains("<Value>a+b</Value>"), tags)?;
    refused(client, Call::object(Method::GET, bucket, "nothing"), 404, "NoSuchKey").await?;
    let head = client.call(Call::object(Method::HEAD, bucket, "nothing")).await?;
    must(head.status == StatusCode::NOT_FOUND, format!("{}", head.status))?;

    let copy = Call::object(Method::PUT, bucket, "copied").header("x-amz-copy-source", format!("{bucket}/a%20dir/b"));
    done(client, copy).await?;
    must(done(client, Call::object(Method::GET, bucket, "copied")).await?.body == bodies["a dir/b"], "a copy")?;
    let whole = put_in_parts(client, bucket, "in parts", &[5 * MIB, 17]).await?;
    must(done(client, Call::object(Method::GET, bucket, "in parts")).await?.body == whole, "an object of parts")?;

    let listing =
        Call::bucket(Method::GET, bucket).query("list-type", "2").query("delimiter", "/").query("max-keys", 3);
    let first = done(client, listing).await?.text();
    must(xml::text(&first, "Name").as_deref() == Some(bucket), &first)?;
    must(first.contains("<Prefix>a dir/</Prefix>"), &first)?;
    let token = xml::text(&first, "NextContinuationToken").ok_or_else(|| Failure::new("no token"))?;
    let rest = Call::bucket(Method::GET, bucket).query("list-type", "2").query("delimiter", "/");
    let rest = done(client, rest.query("continuation-token", token)).await?.text();
    let keys = [xml::texts(&first, "Key"), xml::texts(&rest, "Key")].concat();
    must(keys == ["copied", "empty", "in parts", "large"], format!("{keys:?}"))?;

    done(client, Call::object(Method::DELETE, bucket, "copied")).await?;
    refused(client, Call::object(Method::GET, bucket, "copied"), 404, "NoSuchKey").await?;
    let all = ["empty", "in parts", "large", "a dir/b", "a dir/ünïcode +&amp;%.txt"];
    let all: String = all.iter().map(|key| format!("<Object><Key>{key}</Key></Object>")).collect();
    let delete = Call::bucket(Method::POST, bucket).query("delete", "").body(format!("<Delete>{all}</Delete>"));
    let deleted = done(client, delete).await?.text();
    must(deleted.matches("<Deleted>").count() == 5 && !deleted.contains("<Error>"), deleted)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_of_another_cluster_is_used_like_one_of_this() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let there = Cluster::start_with(one()).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        let (endpoint, keys) = (there.endpoint(0), there.keys().clone());
        let wrong = Keys { secret: SECRET.to_owned(), ..keys.clone() };
        let said = add(here, &endpoint, &wrong).await.err().map(|failure| failure.to_string()).unwrap_or_default();
        must(said.contains("rejected the credentials: SignatureDoesNotMatch"), said)?;
        must(works(here, &["remote", "list"], "").await? == Value::Array(Vec::new()), "a wrong key changes nothing")?;
        add(here, &endpoint, &keys).await?;

        works(here, &["bucket", "create", "new", "--on", "old"], "").await?;
        done(&mut theirs, Call::bucket(Method::HEAD, "new")).await?;
        objects(&mut ours, "new").await?;

        // One that is there already, under a name of its own.
        done(&mut theirs, Call::bucket(Method::PUT, "archive")).await?;
        done(&mut theirs, Call::object(Method::PUT, "archive", "k").body("from there")).await?;
        let taken = holdfast(here, &["bucket", "create", "archive", "--on", "old"], "").await?.unwrap_err();
        must(taken.contains("attach it with --existing archive"), taken)?;
        works(here, &["bucket", "create", "reports", "--on", "old", "--existing", "archive"], "").await?;
        must(done(&mut ours, Call::object(Method::GET, "reports", "k")).await?.body == "from there", "its bytes")?;
        let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        done(&mut ours, Call::bucket(Method::PUT, "reports").query("versioning", "").body(enabled)).await?;
        let versioning = done(&mut theirs, Call::bucket(Method::GET, "archive").query("versioning", "")).await?.text();
        must(versioning.contains("Enabled"), versioning)?;
        let second = done(&mut ours, Call::object(Method::PUT, "reports", "k").body("second")).await?;
        let version = second.header("x-amz-version-id").unwrap_or_default().to_owned();
        done(&mut ours, Call::object(Method::DELETE, "reports", "k")).await?;
        refused(&mut ours, Call::object(Method::GET, "reports", "k"), 404, "NoSuchKey").await?;
        let old = done(&mut ours, Call::object(Method::GET, "reports", "k").query("versionId", &version)).await?;
        must(old.body == "second", "a version")?;
        let versions = done(&mut ours, Call::bucket(Method::GET, "reports").query("versions", "")).await?.text();
        must(versions.contains(&version) && versions.contains("<DeleteMarker>"), versions)?;

        let check = works(here, &["remote", "check", "old"], "").await?;
        must(check["state"] == "ok" && check["buckets"]["reports"] == "ok", check.to_string())?;
        let used = holdfast(here, &["remote", "remove", "old"], "").await?.unwrap_err();
        must(used.contains("delete or release the bucket first"), used)?;
        let quota = holdfast(here, &["bucket", "quota", "reports", "--objects", "5"], "").await?.unwrap_err();
        must(quota.contains("this is a remote bucket"), quota)?;
        works(here, &["bucket", "release", "reports"], "").await?;
        done(&mut theirs, Call::bucket(Method::HEAD, "archive")).await?;
        done(&mut ours, Call::bucket(Method::DELETE, "new")).await?;
        must(
            theirs.call(Call::bucket(Method::HEAD, "new")).await?.status == StatusCode::NOT_FOUND,
            "it is gone there",
        )?;
        works(here, &["remote", "remove", "old"], "").await?;
        Ok(())
    })
    .await;
}

/// Policies of here say who may touch what there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remote_buckets_are_authorized_locally() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let there = Cluster::start_with(one()).await?;
        add(here, &there.endpoint(0), &there.keys().clone()).await?;
        works(here, &["bucket", "create", "shared", "--on", "old"], "").await?;
        works(here, &["user", "set", "ann"], "").await?;
        let key = works(here, &["key", "create", "ann"], "").await?;
        let half = |name: &str| key[name].as_str().unwrap_or_default().to_owned();
        let keys = Keys { access: half("access_key"), secret: half("secret_key") };
        let mut ours = client(here);
        let mut ann = Raw::new(here.gateways()[0].clone(), keys, Duration::from_secs(30));
        for name in ["open/a", "open/b", "closed/c"] {
            done(&mut ours, Call::object(Method::PUT, "shared", name).body(name)).await?;
        }
        refused(&mut ann, Call::object(Method::GET, "shared", "open/a"), 403, "AccessDenied").await?;
        let policy = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::user/ann"},"Action":["s3:GetObject","s3:DeleteObject"],"Resource":"arn:aws:s3:::shared/open/*"}}"#;
        done(&mut ours, Call::bucket(Method::PUT, "shared").query("policy", "").body(policy)).await?;
        let allowed = async || match client_get(&mut ann).await {
            Ok(StatusCode::OK) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until("the policy to count", Duration::from_secs(10), allowed).await?;
        refused(&mut ann, Call::object(Method::GET, "shared", "closed/c"), 403, "AccessDenied").await?;
        let unversioned = "<Delete><Object><Key>closed/c</Key><VersionId></VersionId></Object></Delete>";
        let delete = Call::bucket(Method::POST, "shared").query("delete", "").body(unversioned);
        let told = done(&mut ann, delete).await?.text();
        must(told.contains("<Code>AccessDenied</Code>") && !told.contains("<Deleted>"), &told)?;
        let both = "<Delete><Object><Key>open/b</Key></Object><Object><Key>closed/c</Key></Object></Delete>";
        let told = done(&mut ann, Call::bucket(Method::POST, "shared").query("delete", "").body(both)).await?.text();
        must(told.contains("<Deleted><Key>open/b</Key>") && told.contains("<Code>AccessDenied</Code>"), &told)?;
        must(done(&mut ours, Call::object(Method::GET, "shared", "closed/c")).await?.body == "closed/c", "it is there")?;
        refused(&mut ours, Call::object(Method::GET, "shared", "open/b"), 404, "NoSuchKey").await
    })
    .await;
}

async fn client_get(client: &mut Raw) -> Result<StatusCode, Failure> {
    Ok(client.call(Call::object(Method::GET, "shared", "open/a")).await?.status)
}

/// The other store goes: its bucket answers 503, others notice nothing, and it works again when it is back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_remote_affects_only_its_buckets() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let mut there = Cluster::start_with(one()).await?;
        add(here, &there.endpoint(0), &there.keys().clone()).await?;
        works(here, &["bucket", "create", "away", "--on", "old"], "").await?;
        let mut ours = client(here);
        done(&mut ours, Call::bucket(Method::PUT, "home")).await?;
        done(&mut ours, Call::object(Method::PUT, "away", "k").body("away")).await?;
        there.node(0).kill();
        for _ in 0..3 {
            refused(&mut ours, Call::object(Method::GET, "away", "k"), 503, "ServiceUnavailable").await?;
            done(&mut ours, Call::object(Method::PUT, "home", "k").body("home")).await?;
        }
        let status = here.status(0).await?;
        must(
            status.problems.iter().any(|problem| problem.starts_with("remote old: ")),
            format!("{:?}", status.problems),
        )?;
        there.node(0).start()?;
        there.ready().await?;
        let back = async || match ours.call(Call::object(Method::GET, "away", "k")).await {
            Ok(reply) if reply.body == "away" => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until("the bucket to be back", Duration::from_secs(40), back).await?;
        must(here.status(0).await?.problems.is_empty(), "all is well again")
    })
    .await;
}

/// moto's server, which runs until this is dropped.
pub struct Moto {
    _process: Child,
    _ports: Ports,
}

/// Starts moto, and returns its endpoint once it is ready to answer promptly.
pub async fn moto() -> Result<(Moto, String), Failure> {
    let tools = std::env::var_os("TOOLS").map(PathBuf::from);
    let tools = tools.or_else(|| std::env::home_dir().map(|home| home.join(".cache/holdfast-tools")));
    let program = tools.ok_or_else(|| Failure::harness("no home directory"))?.join("moto/bin/moto_server");
    let ports = Ports::take()?;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports.of(0).s3));
    let server = Command::new(&program)
        .args(["-H", "127.0.0.1", "-p", &address.port().to_string()])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| Failure::harness(format!("{}: {error} (`make tools`)", program.display())))?;
    let listens = async || TcpStream::connect(address).await.map(drop).map_err(|error| error.to_string());
    wait::until("moto to listen", Duration::from_secs(60), listens).await?;
    // moto listens first and imports its S3 backend during the first request. That takes a second of CPU time, which on
    // a busy machine is longer than `remote add` waits.
    let keys = Keys { access: "anybody".to_owned(), secret: SECRET.to_owned() };
    done(&mut Raw::new(address.to_string(), keys, Duration::from_secs(60)), Call::bucket(Method::GET, "")).await?;
    Ok((Moto { _process: server, _ports: ports }, format!("http://{address}")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_third_party_remote_behaves_like_local_storage() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (_server, endpoint) = moto().await?;
        let keys = Keys { access: "anybody".to_owned(), secret: SECRET.to_owned() };
        add(here, &endpoint, &keys).await?;
        works(here, &["bucket", "create", "new", "--on", "old"], "").await?;
        objects(&mut client(here), "new").await
    })
    .await;
}

/// A new bucket goes where there is the most to spare, and whoever asks for the status sees why.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_goes_to_the_least_busy_cluster() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let mut there = Cluster::start_with(one()).await?;
        let ops = format!("http://127.0.0.1:{}", there.node(0).ports.ops);
        let (endpoint, keys) = (there.endpoint(0), there.keys().clone());
        let arguments = ["remote", "add", "old", "--endpoint", &endpoint, "--access-key", &keys.access, "--ops", &ops];
        works(here, &[&arguments[..], &["--secret-key-file", "-"]].concat(), &keys.secret).await?;
        let seen = works(here, &["cluster", "status"], "").await?["clusters"].clone();
        must(seen[0]["remote"].is_null() && seen[1]["remote"] == "old", seen.to_string())?;
        must(seen[1]["answers_ms"].is_f64() && seen[1]["used"]["disk"].is_u64(), seen.to_string())?;
        if seen[0]["used"]["disk"].as_u64() >= Some(80) {
            // So are those of all clusters on this machine.
            let refused = holdfast(here, &["bucket", "create", "none", "--on", "least-busy"], "").await?.unwrap_err();
            return must(refused.contains("unreachable or nearly full"), refused);
        }
        // Each new bucket counts as 5 %. These outweigh any utilization of the other cluster, also an unknown one.
        for number in 0..24 {
            done(&mut client(here), Call::bucket(Method::PUT, &format!("here-{number}"))).await?;
        }
        works(here, &["bucket", "create", "chosen", "--on", "least-busy"], "").await?;
        let remotes = works(here, &["remote", "list"], "").await?;
        must(remotes[0]["buckets"][0] == "chosen", remotes.to_string())?;
        there.node(0).kill();
        works(here, &["bucket", "create", "second", "--on", "least-busy"], "").await?;
        let remotes = works(here, &["remote", "list"], "").await?;
        must(remotes[0]["buckets"].as_array().is_some_and(|buckets| buckets.len() == 1), remotes.to_string())
    })
    .await;
}

/// Other stores and buckets there, as a file has them that is applied again and again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_provision_file_names_other_stores() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let there = Cluster::start_with(one()).await?;
        let (endpoint, keys, dir) = (there.endpoint(0), there.keys().clone(), here.dir().to_owned());
        done(&mut client(&there), Call::bucket(Method::PUT, "archive-2")).await?;
        std::fs::write(dir.join("old.secret"), &keys.secret)?;
        let file = format!(
            "[[remotes]]\nname = \"old\"\nendpoint = \"{endpoint}\"\naccess_key = \"{}\"\nsecret_key_file = \"old.secret\"\n\
             [[buckets]]\nname = \"archive\"\non = \"old\"\nexisting = \"archive-2\"\n\
             [[buckets]]\nname = \"fresh\"\non = \"old\"\n",
            keys.access
        );
        let path = dir.join("provision.toml");
        std::fs::write(&path, file)?;
        let path = path.display().to_string();
        let first = works(here, &["provision", &path], "").await?;
        must(first["changed"].as_array().is_some_and(|changed| changed.len() == 3), first.to_string())?;
        let again = works(here, &["provision", &path], "").await?;
        must(again["changed"].as_array().is_some_and(Vec::is_empty), again.to_string())?;
        done(&mut client(here), Call::object(Method::PUT, "archive", "k").body("there")).await?;
        let theirs = done(&mut client(&there), Call::object(Method::GET, "archive-2", "k")).await?;
        must(theirs.body == "there", "its object is there")
    })
    .await;
}

/// From here to one remote, on to another, and back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_are_copied_between_stores() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let there = Cluster::start_with(one()).await?;
        let (endpoint, keys, mut ours) = (there.endpoint(0), there.keys(), client(here));
        for name in ["first", "second"] {
            works(
                here,
                &[
                    "remote",
                    "add",
                    name,
                    "--endpoint",
                    &endpoint,
                    "--access-key",
                    &keys.access,
                    "--secret-key-file",
                    "-",
                ],
                &keys.secret,
            )
            .await?;
            works(here, &["bucket", "create", name, "--on", name], "").await?;
        }
        for name in ["home", "back"] {
            done(&mut ours, Call::bucket(Method::PUT, name)).await?;
        }
        let ways = [("home", "first"), ("first", "second"), ("second", "back")];
        let copy = |from, to| Call::object(Method::PUT, to, "k").header("x-amz-copy-source", format!("{from}/k"));
        let body = Rng::new(1).bytes(200_000);
        for body in [&[][..], &body] {
            let put = Call::object(Method::PUT, "home", "k")
                .header("x-amz-meta-owner", "ann")
                .header("x-amz-tagging", "team=a%2Bb");
            done(&mut ours, put.body(body.to_vec())).await?;
            for (from, to) in ways {
                refused(
                    &mut ours,
                    copy(from, to).header("x-amz-copy-source-if-match", "\"other\""),
                    412,
                    "PreconditionFailed",
                )
                .await?;
                let told = xml::text(&done(&mut ours, copy(from, to)).await?.text(), "ETag");
                let got = done(&mut ours, Call::object(Method::GET, to, "k")).await?;
                must(
                    got.body == body
                        && got.header("etag") == told.as_deref()
                        && got.header("x-amz-meta-owner") == Some("ann"),
                    to,
                )?;
                let tags = done(&mut ours, Call::object(Method::GET, to, "k").query("tagging", "")).await?.text();
                must(tags.contains("<Value>a+b</Value>"), tags)?;
            }
        }
        let wanted = done(&mut ours, Call::object(Method::PUT, "home", "part").body(body[5..10].to_vec())).await?;
        for (from, to) in ways {
            let begun = done(&mut ours, Call::object(Method::POST, to, "k").query("uploads", "")).await?.text();
            let part = copy(from, to).query("uploadId", xml::texts(&begun, "UploadId").concat()).query("partNumber", 1);
            let told = done(&mut ours, part.header("x-amz-copy-source-range", "bytes=5-9")).await?.text();
            must(xml::text(&told, "ETag").as_deref() == wanted.header("etag"), told)?;
        }
        for to in ["first", "home"] {
            refused(&mut ours, copy("first/../second", to), 400, "InvalidArgument").await?;
        }
        Ok(())
    })
    .await;
}
