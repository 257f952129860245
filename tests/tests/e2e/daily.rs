//! Tests everyday use: files as editors save them, misspelt names, and commands instead of policies.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use futures::future::try_join_all;
use holdfast_tests::client::plain;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::node::Node;
use holdfast_tests::cluster::ports::Ports;
use holdfast_tests::cluster::{Cluster, Options, binary};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::Method;
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

type Test = Result<(), Failure>;

/// How long a change may take to reach a gateway, on a busy machine.
const SPREAD: Duration = Duration::from_secs(10);

fn must(holds: bool, what: impl Into<String>) -> Test {
    if holds { Ok(()) } else { Err(Failure::new(what)) }
}

fn one() -> Options {
    Options { nodes: 1, shards: 1, ..Options::default() }
}

fn save(cluster: &Cluster, name: &str, bytes: &[u8]) -> Result<String, Failure> {
    std::fs::write(cluster.dir().join(name), bytes)?;
    Ok(name.to_owned())
}

/// Runs a command that must succeed; what it printed.
async fn done(cluster: &Cluster, args: &[&str]) -> Result<String, Failure> {
    match cluster.holdfast(0, args).await? {
        (Some(0), printed) => Ok(printed),
        (code, printed) => Err(Failure::new(format!("{args:?}: {code:?}: {printed}"))),
    }
}

/// Runs a command that must fail, and say this.
async fn refused(cluster: &Cluster, args: &[&str], said: &str) -> Test {
    let (code, printed) = cluster.holdfast(0, args).await?;
    must(matches!(code, Some(1 | 2)) && printed.contains(said), format!("{args:?}: {code:?}: {printed}\nnot: {said}"))
}

const DENY: &str = "{\"Version\": \"2012-10-17\",\n \"Statement\": {\"Effect\": \"Deny\", \"Action\": \"s3:GetObject\", \"Resource\": \"arn:aws:s3:::b/K\u{f6}ln/*\"}}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policies_count_as_they_were_written_whatever_saved_them() {
    on_cluster(one(), async |cluster| -> Test {
        let latin: Vec<u8> = DENY.chars().map(|c| u8::try_from(u32::from(c)).unwrap_or(b'?')).collect();
        let file = save(cluster, "latin.json", &latin)?;
        let place = "latin.json, line 2, character 89: byte F6 ('ö' in Windows-1252) is not UTF-8";
        refused(cluster, &["policy", "set", "p", &file], place).await?;

        let utf16: Vec<u8> = [0xfeff].into_iter().chain(DENY.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        for (name, bytes) in [("mark.json", format!("\u{feff}{DENY}").into_bytes()), ("utf16.json", utf16)] {
            let file = save(cluster, name, &bytes)?;
            done(cluster, &["policy", "set", "p", &file]).await?;
            let shown: Value = serde_json::from_str(&done(cluster, &["policy", "show", "p"]).await?)?;
            must(shown == serde_json::from_str::<Value>(DENY)?, format!("{name}: {shown}"))?;
        }

        let file = save(cluster, "typo.json", DENY.replace("GetObject", "GetObjct").as_bytes())?;
        let place =
            "typo.json: policy \"p\": Policy has invalid action: \"s3:GetObjct\" (did you mean s3:GetObject?), line 2";
        refused(cluster, &["policy", "set", "p", &file], place).await?;
        refused(cluster, &["policy", "show", "q"], "policy \"q\" does not exist").await?;

        let dated = DENY.replace("}}", r#", "Condition": {"DateLessThan": {"aws:CurrentTime": "31.01.2027"}}}}"#);
        let file = save(cluster, "dated.json", dated.as_bytes())?;
        refused(cluster, &["policy", "set", "p", &file], "expected a time like").await?;

        save(cluster, "users.json", "\u{feff}{\"ann\":\u{a0}{\"secretKey\": \"12345678\"}}".as_bytes())?;
        let moved = done(cluster, &["provision", "--from-minio", ".", "moved.toml"]).await?;
        must(moved.contains("1 users"), moved)?;

        // Over S3 nothing is repaired either.
        done(cluster, &["bucket", "create", "bkt"]).await?;
        let mut s3 = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), SPREAD);
        let reply = s3.call(Call::bucket(Method::PUT, "bkt").query("policy", "").body(latin)).await?;
        must(reply.status == 400 && reply.text().contains("MalformedPolicy"), reply.text())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_are_let_in_without_a_policy_to_write() {
    on_cluster(one(), async |cluster| -> Test {
        done(cluster, &["bucket", "create", "reports"]).await?;
        done(cluster, &["user", "set", "ann"]).await?;
        let made: Value = serde_json::from_str(&done(cluster, &["key", "create", "ann", "-o", "json"]).await?)?;
        let text = |name: &str| made[name].as_str().unwrap_or_default().to_owned();
        let ann = Keys { access: text("access_key"), secret: text("secret_key") };
        let gateway = cluster.gateways()[0].clone();
        let until = async |method: Method, key: &str, status: u16| -> Test {
            let probe = || async {
                let mut s3 = Raw::new(&gateway, ann.clone(), SPREAD);
                match s3.call(Call::object(method.clone(), "reports", key).body("x")).await {
                    Ok(reply) if reply.status == status => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            };
            Ok(wait::until(&format!("{method} {key}: {status}"), SPREAD, probe).await?)
        };
        until(Method::PUT, "q1", 403).await?;
        done(cluster, &["bucket", "allow", "reports", "--key", &ann.access, "--write"]).await?;
        until(Method::PUT, "q1", 200).await?;
        until(Method::GET, "q1", 403).await?;
        done(cluster, &["bucket", "allow", "reports", "--key", &ann.access, "--read"]).await?;
        until(Method::GET, "q1", 200).await?;
        let listed = done(cluster, &["bucket", "list"]).await?;
        must(listed.contains("by policy") && !listed.contains("Statement"), listed)?;

        let anonymous = async |status: u16| -> Test {
            let probe = || async {
                match plain::get(&gateway, "/reports/q1", None).await {
                    Ok((found, _)) if found == status => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            };
            Ok(wait::until(&format!("{status} for everybody"), SPREAD, probe).await?)
        };
        anonymous(403).await?;
        done(cluster, &["bucket", "publish", "reports", "--prefix", "q"]).await?;
        anonymous(200).await?;
        must(done(cluster, &["bucket", "list"]).await?.contains("public"), "the list says so")?;
        done(cluster, &["bucket", "publish", "reports", "--prefix", "q", "--undo"]).await?;
        anonymous(403).await?;
        // Concurrent changes to a policy are not lost.
        let prefixes: Vec<String> = (0..8).map(|at| format!("p{at}/")).collect();
        let publish =
            async |prefix: &String| done(cluster, &["bucket", "publish", "reports", "--prefix", prefix]).await;
        try_join_all(prefixes.iter().map(publish)).await?;
        let policy = done(cluster, &["bucket", "policy", "reports"]).await?;
        must(prefixes.iter().all(|prefix| policy.contains(&format!("reports/{prefix}*"))), policy)?;
        for prefix in &prefixes {
            done(cluster, &["bucket", "publish", "reports", "--prefix", prefix, "--undo"]).await?;
        }
        done(cluster, &["bucket", "allow", "reports", "--key", &ann.access, "--read", "--write", "--undo"]).await?;
        until(Method::GET, "q1", 403).await?;
        refused(cluster, &["bucket", "policy", "reports"], "bucket \"reports\" has no policy").await?;
        refused(cluster, &["bucket", "allow", "reports", "--key", &cluster.keys().access, "--read"], "root key")
            .await?;
        refused(
            cluster,
            &["bucket", "allow", "reports", "--key", "AKIANOBODY", "--read"],
            "key \"AKIANOBODY\" does not exist",
        )
        .await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_action_that_had_no_effect_is_an_error() {
    on_cluster(one(), async |cluster| -> Test {
        done(cluster, &["bucket", "create", "bkt"]).await?;
        refused(cluster, &["undelete", "bkt", "never-there"], "1 of 1 objects were not restored").await?;
        refused(cluster, &["undelete", "bkt", "--prefix", "never"], "nothing was restored").await?;

        // A mistake in the last line keeps the first from being carried out.
        let bucket = |line: &str| format!("[[buckets]]\nname = 'second'\n{line}\n");
        let remote = |lines: &str| format!("[[remotes]]\nname = 'far'\naccess_key = 'key'\n{lines}\n");
        for (mistake, said) in [
            (bucket("quota = { bytes = 'much' }"), "bytes cannot be \"much\": expected a whole number"),
            (bucket("tags = { 'holdfast.ack' = 'al' }"), "expected majority, all or leader"),
            (bucket("tags = { 'holdfast.akc' = 'all' }"), "expected holdfast.ack"),
            (bucket("on = 'far'"), "remote \"far\" does not exist"),
            (bucket("existing = 'theirs'"), "name the remote"),
            (remote("endpoint = 'http://127.0.0.1:1'"), "needs secret_key"),
            (remote("endpoint = 'no URL'\nsecret_key = 'secret'"), "remote \"far\""),
        ] {
            let file = format!("[[users]]\nname = 'ann'\n[[buckets]]\nname = 'first'\n{mistake}");
            refused(cluster, &["provision", &save(cluster, "p.toml", file.as_bytes())?], said).await?;
            let there = done(cluster, &["user", "list"]).await? + &done(cluster, &["bucket", "list"]).await?;
            must(!there.contains("ann") && !there.contains("first"), mistake + &there)?;
        }

        // A file that is too long for one request reports how much was applied.
        let long = DENY.replace("/*", &"x".repeat(900));
        let policies = (0..80).map(|at| format!("[[policies]]\nname = 'p{at}'\ndocument = '''{long}'''\n"));
        let file = policies.collect::<String>() + &bucket("on = 'far'");
        refused(cluster, &["provision", &save(cluster, "p.toml", file.as_bytes())?], "were applied: policy p0, ").await
    })
    .await;
}

/// The commands that `dev` prints must work in a shell that has other AWS settings.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_dev_prints_works_in_any_shell() {
    let test = async || -> Test {
        let (dir, ports) = (TempDir::new()?, Ports::take()?);
        let ports = ports.of(0);
        let mut dev = Node::new(&binary::find()?, "dev", dir.path().join("data"), ports);
        dev.log = dir.path().join("dev.log");
        dev.args = ["dev", "--nodes", "1", "--data", "data", "--listen"].map(str::to_owned).to_vec();
        dev.args.extend([dev.at(ports.s3), "--admin-listen".into(), dev.at(ports.admin)]);
        dev.args.extend(["--ops-listen".into(), dev.at(ports.ops)]);
        dev.start()?;
        let printed = || async {
            let text = std::fs::read_to_string(&dev.log).map_err(|error| error.to_string())?;
            let (_, pasted) = text.split_once("Copy and paste:").ok_or("nothing to paste yet")?;
            pasted
                .split_once("Press Ctrl-C")
                .map(|(pasted, _)| pasted.to_owned())
                .ok_or_else(|| "not all of it yet".to_owned())
        };
        let script = wait::until("dev to say what to paste", Duration::from_secs(20), printed).await?;
        let output = shell(dir.path(), &script).await?;
        must(
            output.contains("make_bucket: demo") && output.trim_end().ends_with("hello"),
            format!("{script}\n{output}"),
        )
    };
    if let Err(failure) = test().await {
        panic!("{failure}");
    }
}

/// Runs a script with an unrelated AWS profile and session in its environment.
async fn shell(dir: &Path, script: &str) -> Result<String, Failure> {
    let output = Command::new("bash")
        .args(["-e", "-c", script])
        .current_dir(dir)
        .env("HOME", dir)
        .env("AWS_PROFILE", "elsewhere")
        .env("AWS_SESSION_TOKEN", "of-somebody-else")
        .env("AWS_MAX_ATTEMPTS", "1")
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    must(output.status.success(), format!("{said}{}", String::from_utf8_lossy(&output.stderr)))?;
    Ok(said)
}
