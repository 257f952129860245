//! What an operator sees of a running node: metrics as documented, live requests, the machine's health.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_tests::client::plain;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::Method;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;

type Test = Result<(), Failure>;

fn command(cluster: &mut Cluster, args: &[&str]) -> Command {
    let mut command = Command::new(cluster.binary());
    let node = cluster.node(0);
    let admin = format!("http://127.0.0.1:{}", node.ports.admin);
    command.args(args).env_clear().envs(node.env.iter().cloned()).env("HOLDFAST_ADMIN", admin).kill_on_drop(true);
    command
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_exposes_its_activity() {
    // Only a gateway with a KMS and a directory has their metrics. These never respond, which must not disturb anything
    // else.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let [url, ldap_url] = ["http", "ldap"].map(|scheme| format!("{scheme}://{}", silent.local_addr().unwrap()));
    let ldap_env = [("HOLDFAST_LDAP_URL", &ldap_url[..]), ("HOLDFAST_LDAP_USER_BASE", "dc=example,dc=org")];
    let kms_env = [("HOLDFAST_KMS_URL", &url[..]), ("HOLDFAST_KMS_ROLE_ID", "role"), ("HOLDFAST_KMS_SECRET_ID", "id")];
    let env = kms_env.iter().chain(&ldap_env).chain(&[("HOLDFAST_ACCESS_LOG", "all")]);
    let env = env.map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    let options = Options { nodes: 1, shards: 1, env, ..Options::default() };
    on_cluster(options, async |cluster| -> Test {
        // Metrics: exactly the documented ones. `tests/claims/test.py` checks those of the provisioner.
        let ops = format!("127.0.0.1:{}", cluster.node(0).ports.ops);
        let (_, page) = plain::get(&ops, "/metrics", None).await?;
        let exported: BTreeSet<_> =
            page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
        let documented: BTreeSet<_> = include_str!("../../../docs/metrics.md")
            .lines()
            .filter_map(|line| line.strip_prefix("| `")?.split('`').next())
            .filter(|name| !name.starts_with("holdfast_claims"))
            .collect();
        assert_eq!(exported, documented);

        assert_eq!(plain::get(&ops, "/debug/pprof/heap", None).await?.0, 404, "profiles are off");

        // Live requests: the trace names the ids that clients get.
        let mut trace = command(cluster, &["trace", "-o", "json"]);
        let mut trace = trace.stdout(std::process::Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(trace.stdout.take().expect("it is piped")).lines();
        let mut s3 = Raw::new(cluster.gateways()[0].clone(), cluster.keys().clone(), Duration::from_secs(30));
        // The trace begins when its command has connected: ask until a request is in it.
        let mut ids = Vec::new();
        let line = loop {
            let put = s3.call(Call::bucket(Method::PUT, "photos")).await?;
            ids.push(put.header("x-amz-request-id").map(str::to_owned));
            assert!(ids.len() < 120, "no request is in the trace");
            if let Ok(line) = tokio::time::timeout(Duration::from_millis(500), lines.next_line()).await {
                break serde_json::from_str::<serde_json::Value>(&line?.unwrap_or_default())?;
            }
        };
        let id = line["id"].as_str().unwrap_or_default();
        assert!(ids.contains(&Some(id.to_owned())), "{line} is none of {ids:?}");
        assert_eq!((&line["operation"], &line["method"]), (&"CreateBucket".into(), &"PUT".into()), "{line}");
        assert!(line["duration_us"].as_u64() >= line["first_byte_us"].as_u64(), "{line}");

        // A failed request names its cause.
        s3.call(Call::bucket(Method::GET, "missing")).await?;
        let failed = loop {
            let line = tokio::time::timeout(Duration::from_secs(30), lines.next_line()).await??;
            let line: serde_json::Value = serde_json::from_str(&line.unwrap_or_default())?;
            if line["path"].as_str().is_some_and(|path| path.starts_with("/missing")) {
                break line;
            }
        };
        assert_eq!(failed["code"], "NoSuchBucket", "{failed}");
        trace.kill().await?;
        let logged = async || {
            let log = cluster.node(0).log_tail(usize::MAX);
            let there = log.lines().any(|line| line.contains("gateway::access") && line.contains(id));
            if there { Ok(()) } else { Err(format!("{id} is not there")) }
        };
        wait::until("the request in the access log", Duration::from_secs(10), logged).await?;
        let (_, page) = plain::get(&ops, "/metrics", None).await?;
        assert!(page.contains("holdfast_s3_requests_total{operation=\"CreateBucket\",code=\"200\"}"), "{page}");

        // The machine, and the settings without their secrets.
        let data = cluster.node(0).data.display().to_string();
        let mut doctor = command(cluster, &["doctor", "-o", "json", "--role", "server", "--data", &data]);
        for (name, _) in kms_env {
            doctor.env_remove(name);
        }
        let doctor = doctor.output().await?;
        let checks = String::from_utf8_lossy(&doctor.stdout).into_owned();
        assert!(doctor.status.success() && checks.contains("\"fsync\""), "{checks}");
        let shown = command(cluster, &["config", "show", "--redact"]).env_remove("HOLDFAST_ADMIN").output().await?;
        let shown = String::from_utf8_lossy(&shown.stdout).into_owned();
        assert!(shown.contains("root_secret_key = \"(secret)\"  HOLDFAST_ROOT_SECRET_KEY"), "{shown}");
        assert!(!shown.contains(cluster.keys().secret.as_str()), "{shown}");
        Ok(())
    })
    .await;
}

/// Status line and bytes of an answer that may take a while.
async fn long(authority: &str, path: &str, token: &str) -> Result<(String, Vec<u8>), Failure> {
    let mut stream = TcpStream::connect(authority).await?;
    let request =
        format!("GET {path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {token}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(90), stream.read_to_end(&mut answer));
    read.await.map_err(|_| Failure::new(format!("{path}: no end")))??;
    let line = answer.split(|byte| *byte == b'\r').next().unwrap_or_default();
    Ok((String::from_utf8_lossy(line).into_owned(), answer))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn profiling_must_be_enabled_and_requires_the_token() {
    const TOKEN: &str = "an-admin-token-for-tests";
    let env = vec![("HOLDFAST_PROFILES".to_owned(), "true".to_owned())];
    on_cluster(Options { nodes: 1, shards: 1, env, ..Options::default() }, async |cluster| -> Test {
        let ops = format!("127.0.0.1:{}", cluster.node(0).ports.ops);
        assert_eq!(plain::get(&ops, "/debug/pprof/heap", None).await?.0, 401);
        let mut s3 = Raw::new(cluster.gateways()[0].clone(), cluster.keys().clone(), Duration::from_secs(30));
        s3.call(Call::bucket(Method::PUT, "busy")).await?;
        let busy = tokio::spawn(async move {
            loop {
                s3.call(Call::object(Method::PUT, "busy", "key").body(vec![7; 60_000])).await?;
            }
            #[expect(unreachable_code, reason = "says what the task's errors are")]
            Ok::<(), Failure>(())
        });
        let heap = match cfg!(feature = "jemalloc") {
            true => ("HTTP/1.1 200 OK", &["inuse_space", "bytes", "holdfast"][..]),
            false => ("HTTP/1.1 501 Not Implemented", &["build with --features jemalloc"][..]),
        };
        let cpu = ("HTTP/1.1 200 OK", &["cpu", "nanoseconds", "holdfast_gateway", "thread tokio"][..]);
        for (path, (expected, texts)) in [("/debug/pprof/profile?seconds=2", cpu), ("/debug/pprof/heap", heap)] {
            let (status, answer) = long(&ops, path, TOKEN).await?;
            assert_eq!(status, expected, "{path}: {}", String::from_utf8_lossy(&answer));
            for text in texts {
                let there = answer.windows(text.len()).any(|window| window == text.as_bytes());
                assert!(there, "{path}: {text} is not in {} bytes", answer.len());
            }
        }
        busy.abort();
        Ok(())
    })
    .await;
}
