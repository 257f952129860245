//! Compares the CPU time of small requests with SSE-KMS and with SSE-S3, on one cluster with a real Vault. Only the
//! nodes' CPU time is counted.

use std::process::Stdio;
use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::Measured;
use super::compare::quartiles;
use super::load::{Case, Kind};
use super::subject::Subject;
use crate::client::raw::{Call, Raw};
use crate::client::sign::Keys;
use crate::client::{checked, plain};
use crate::cluster::ports::Ports;
use crate::cluster::{Cluster, Options, READY_WITHIN};
use crate::wait;

/// The object size in bytes.
const SIZE: u64 = 4096;
const CLIENTS: u32 = 32;
const OBJECTS: u64 = 2000;
const TOKEN: &str = "bench-root-token";
const KEY: &str = "bench";
const KEY_RING: &str = "ring:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const ALGORITHM: &str = "x-amz-server-side-encryption";

/// A Vault in development mode, with the transit key [`KEY`]. Dropping it kills the process.
struct Vault {
    _process: Child,
    _ports: Ports,
    home: TempDir,
    address: String,
}

impl Vault {
    async fn start() -> Measured<Self> {
        let (home, ports) = (tempfile::tempdir()?, Ports::take()?);
        // Vault also listens on the next port.
        let address = format!("127.0.0.1:{}", ports.of(0).peer);
        let mut command = Command::new("vault");
        command.args(["server", "-dev", "-dev-no-store-token", "-dev-root-token-id", TOKEN]);
        command.args(["-dev-listen-address", &address]).current_dir(home.path());
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("HOME", home.path());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        let process = command.spawn().map_err(|error| format!("cannot run `vault` from PATH: {error}"))?;
        let vault = Self { _process: process, _ports: ports, home, address };
        let mount = async || vault.post("sys/mounts/transit", r#"{"type":"transit"}"#).await;
        wait::until("Vault", READY_WITHIN, mount).await?;
        vault.post(&format!("transit/keys/{KEY}"), "{}").await?;
        std::fs::write(vault.home.path().join("token"), TOKEN)?;
        Ok(vault)
    }

    async fn post(&self, path: &str, body: &'static str) -> Result<(), String> {
        let response = plain::request(Method::POST, &self.address, &format!("/v1/{path}"), Some(TOKEN), body).await;
        let (status, text) = response.map_err(|error| error.to_string())?;
        if status.is_success() { Ok(()) } else { Err(format!("{path}: {status} {text}")) }
    }
}

/// Prints the CPU time of a PUT and a GET with each method. The methods take turns.
pub async fn table(options: &Options, span: Duration, turns: usize) -> Measured<()> {
    let vault = Vault::start().await?;
    let mut options = options.clone();
    options.env.extend([
        ("HOLDFAST_ENCRYPTION_KEYS".to_owned(), KEY_RING.to_owned()),
        ("HOLDFAST_KMS_URL".to_owned(), format!("http://{}", vault.address)),
        ("HOLDFAST_KMS_TOKEN_FILE".to_owned(), vault.home.path().join("token").display().to_string()),
    ]);
    let cluster = Cluster::start_with(options).await?;
    let user = create_user(&cluster).await?;
    let mut sides = [side(&cluster, &user, "sse-s3", None).await?, side(&cluster, &user, "sse-kms", Some(KEY)).await?];

    println!("| case | SSE-S3, µs of CPU | SSE-KMS, µs of CPU | ratio (quartiles) | SSE-KMS requests | to Vault |");
    println!("|---|---|---|---|---|---|");
    for kind in [Kind::Put, Kind::Get] {
        let case = Case { kind, size: SIZE, clients: CLIENTS, objects: OBJECTS, span, operations: None };
        if kind == Kind::Get {
            for side in &mut sides {
                side.fill(&case).await?;
                // S3 rejects the encryption headers on a GET.
                side.target.headers.clear();
            }
        }
        let before = kms_requests(&cluster).await?;
        let (mut costs, mut operations) = ([Vec::new(), Vec::new()], [0; 2]);
        // The first turn is a warm-up, and each turn begins with the other method.
        for turn in 0..=turns {
            for at in [turn % 2, (turn + 1) % 2] {
                let began = cpu_ms(&sides[at])?;
                let row = sides[at].run(&case).await?;
                operations[at] += row.operations;
                if turn > 0 {
                    costs[at].push((cpu_ms(&sides[at])? - began) as f64 * 1e3 / row.operations as f64);
                }
            }
        }
        let to_vault = kms_requests(&cluster).await? - before;
        let [low, ratio, high] = quartiles(costs[1].iter().zip(&costs[0]).map(|(kms, s3)| kms / s3).collect());
        let ([s3, kms], name, requests) = (costs.map(|costs| quartiles(costs)[1]), case.name(), operations[1]);
        println!("| {name} | {s3:.0} | {kms:.0} | {ratio:.3} ({low:.3}-{high:.3}) | {requests} | {to_vault:.0} |");
    }
    Ok(())
}

/// Creates a user who may use [`KEY`]. The root user would skip the evaluation of policies.
async fn create_user(cluster: &Cluster) -> Measured<Keys> {
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::sse-*"},
        {
            "Effect": "Allow",
            "Action": ["kms:GenerateDataKey", "kms:Decrypt"],
            "Resource": format!("arn:aws:kms:*:*:key/{KEY}"),
        },
    ]});
    std::fs::write(cluster.dir().join("policy.json"), policy.to_string())?;
    holdfast(cluster, &["policy", "set", "bench", "policy.json"]).await?;
    holdfast(cluster, &["user", "set", "ann", "--policies", "bench"]).await?;
    let created: Value = serde_json::from_str(&holdfast(cluster, &["key", "create", "ann", "-o", "json"]).await?)?;
    let text = |name: &str| created[name].as_str().map(str::to_owned).ok_or("the new access key is incomplete");
    Ok(Keys { access: text("access_key")?, secret: text("secret_key")? })
}

async fn holdfast(cluster: &Cluster, arguments: &[&str]) -> Measured<String> {
    let (code, printed) = cluster.holdfast(0, arguments).await?;
    if code == Some(0) { Ok(printed) } else { Err(printed.into()) }
}

/// The load of one method on a new bucket, once every gateway encrypts the user's objects with that method.
async fn side(cluster: &Cluster, user: &Keys, bucket: &str, kms_key: Option<&str>) -> Measured<Subject> {
    let mut subject = Subject::of(cluster, SIZE);
    bucket.clone_into(&mut subject.target.bucket);
    subject.make_buckets().await?;
    let algorithm = if kms_key.is_some() { "aws:kms" } else { "AES256" };
    let target = &mut subject.target;
    target.keys = user.clone();
    target.headers.push((ALGORITHM, algorithm.to_owned()));
    target.headers.extend(kms_key.map(|key| ("x-amz-server-side-encryption-aws-kms-key-id", key.to_owned())));
    for gateway in &target.gateways {
        let mut raw = Raw::new(gateway, user.clone(), READY_WITHIN);
        let put = async || {
            let call = Call::object(Method::PUT, bucket, "probe");
            let call = target.headers.iter().fold(call, |call, (name, value)| call.header(name, value));
            checked::send(&mut raw, call).await.map_err(|error| error.to_string())
        };
        let reply = wait::until("the user's first PUT", READY_WITHIN, put).await?;
        if reply.header(ALGORITHM) != Some(algorithm) {
            return Err(format!("{gateway} did not encrypt with {algorithm}").into());
        }
    }
    Ok(subject)
}

fn cpu_ms(subject: &Subject) -> Measured<u64> {
    Ok(subject.usage()?.iter().map(|usage| usage.cpu_ms).sum())
}

/// The requests that all gateways have sent to Vault.
async fn kms_requests(cluster: &Cluster) -> Measured<f64> {
    let mut sum = 0.0;
    for at in 0..cluster.len() {
        sum += cluster.metric(at, "holdfast_kms_requests_total").await?.ok_or("a gateway reports no KMS requests")?;
    }
    Ok(sum)
}
