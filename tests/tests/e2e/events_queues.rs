//! Bucket notifications against other people's software: Redis, NATS JetStream, librdkafka's mock of a Kafka cluster,
//! and the reference verifier of Standard Webhooks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Stdio;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::ports::Ports;
use holdfast_tests::cluster::{Cluster, tool};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::nats::{self, NatsServer};
use holdfast_tests::redis::RedisServer;
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::wait;
use holdfast_tests::webhook::{ARRIVES_WITHIN, Arrival, Record, Webhook, all_writes};
use http::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::remote::{Test, client, done, must, one, works};
use crate::tools::python;

const BUCKET: &str = "photos";
const KEYS: usize = 12;
const PASSWORD: &str = "the-right-passw0rd";
const WRONG_PASSWORD: &str = "a-wrong-passw0rd";

/// A stored message.
struct Entry {
    id: String,
    /// `BUCKET/KEY`, if the protocol has a place for it.
    key: Option<String>,
    event: Value,
}

trait Queue {
    async fn stop(&mut self) -> Test;
    async fn start_again(&mut self) -> Test;
    /// All messages, in order for each key.
    async fn entries(&mut self) -> Result<Vec<Entry>, Failure>;
}

/// The flags of `holdfast remote add`, and its standard input.
type Settings<'a> = (&'a [&'a str], &'a str);

/// Adds the target with a mistake that `cause` describes, corrects it under a backlog, and then restarts the server
/// under another backlog. No event may be lost or out of order.
async fn deliver(
    cluster: &mut Cluster,
    queue: &mut impl Queue,
    [wrong, right]: [Settings<'_>; 2],
    cause: &str,
) -> Test {
    let mut s3 = client(cluster);
    done(&mut s3, Call::bucket(Method::PUT, BUCKET)).await?;
    add(cluster, wrong).await?;
    let refusal = s3.call(all_writes(BUCKET, "queue")).await?;
    must(refusal.status == 400 && !refusal.text().contains(cause), refusal.text())?;
    done(&mut s3, all_writes(BUCKET, "queue").header("x-amz-skip-destination-validation", "true")).await?;
    write(&mut s3, 1).await?;
    until_status(cluster, cause).await?;
    must(queue.entries().await?.is_empty(), "an event arrived despite the mistake")?;

    add(cluster, right).await?;
    until_delivered(queue, 1).await?;
    queue.stop().await?;
    write(&mut s3, 2).await?;
    write(&mut s3, 3).await?;
    until_status(cluster, "Connection refused").await?;
    queue.start_again().await?;
    until_delivered(queue, 3).await?;

    let log = cluster.node(0).log_tail(usize::MAX);
    must(!log.contains("passw0rd"), format!("the log has a password: {log}"))
}

async fn add(cluster: &mut Cluster, (flags, input): Settings<'_>) -> Test {
    let arguments = [&["remote", "add", "queue", "--for", BUCKET], flags].concat();
    works(cluster, &arguments, input).await.map(drop)
}

/// Writes every key. The size of the objects is the number of the round.
async fn write(s3: &mut Raw, round: usize) -> Test {
    for key in 0..KEYS {
        done(s3, Call::object(Method::PUT, BUCKET, &format!("ü {key}")).body(vec![0; round])).await?;
    }
    Ok(())
}

async fn until_status(cluster: &Cluster, error: &str) -> Test {
    let probe = async || {
        let (_, status) =
            cluster.holdfast(0, &["cluster", "status", "-o", "json"]).await.map_err(|it| it.to_string())?;
        if status.contains(error) { Ok(status) } else { Err(status) }
    };
    let status = wait::until(error, ARRIVES_WITHIN, probe).await?;
    must(!status.contains("passw0rd"), format!("the status has a password: {status}"))
}

/// Waits for the events of `rounds` rounds, and checks their order. Repeats are recognized by their IDs.
async fn until_delivered(queue: &mut impl Queue, rounds: usize) -> Test {
    let probe = async || {
        let (mut entries, mut ids) = (queue.entries().await.map_err(|it| it.to_string())?, BTreeSet::new());
        entries.retain(|entry| ids.insert(entry.id.clone()));
        if entries.len() >= rounds * KEYS { Ok(entries) } else { Err(format!("{} events", entries.len())) }
    };
    let mut sizes: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for entry in wait::until("the events", ARRIVES_WITHIN, probe).await? {
        let record = Record(entry.event["Records"][0].clone());
        must(entry.key.is_none_or(|key| key == format!("{BUCKET}/{}", record.key())), record.key())?;
        sizes.entry(record.key()).or_default().push(record.0["s3"]["object"]["size"].clone());
    }
    let expected: Vec<Value> = (1..=rounds).map(Value::from).collect();
    must(sizes.len() == KEYS && sizes.values().all(|sizes| *sizes == expected), format!("{sizes:?}"))
}

/// Creates a certificate for 127.0.0.1. Returns the paths of the CA, the certificate and the key.
async fn certificates(cluster: &Cluster) -> Result<[String; 3], Failure> {
    let (code, said) = cluster.holdfast(0, &["certs", "init", "certs", "--name", "queue"]).await?;
    must(code == Some(0), said)?;
    Ok(["ca.crt", "queue.crt", "queue.key"].map(|name| cluster.dir().join("certs").join(name).display().to_string()))
}

async fn output(command: &mut Command) -> Result<String, Failure> {
    let output = command.kill_on_drop(true).output().await?;
    must(output.status.success(), String::from_utf8_lossy(&output.stderr))?;
    Ok(String::from_utf8(output.stdout)?)
}

impl Queue for RedisServer {
    async fn stop(&mut self) -> Test {
        self.kill();
        Ok(())
    }

    async fn start_again(&mut self) -> Test {
        self.restart();
        Ok(())
    }

    async fn entries(&mut self) -> Result<Vec<Entry>, Failure> {
        let url = format!("{}/2", self.url());
        let mut cli = Command::from(tool::command("redis-cli"));
        let text = output(cli.args(["-u", &url, "--raw", "XRANGE", "s3", "-", "+"])).await?;
        let lines: Vec<_> = text.trim().lines().collect();
        let entry = |lines: &[&str]| match *lines {
            [_, "id", id, "key", key, "event", event] => {
                Ok(Entry { id: id.to_owned(), key: Some(key.to_owned()), event: serde_json::from_str(event)? })
            }
            _ => Err(Failure::new(format!("unexpected entry: {lines:?}"))),
        };
        lines.chunks(7).map(entry).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redis_stream_gets_every_event_over_tls() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let ([ca, certificate, key], ports) = (certificates(cluster).await?, Ports::take()?);
        let (port, password) = (ports.of(0).peer.to_string(), format!(">{PASSWORD}"));
        let tls = ["--tls-port", &port, "--tls-cert-file", &certificate, "--tls-key-file", &key];
        let settings = ["--tls-auth-clients", "no", "--appendonly", "yes", "--appendfsync", "always"];
        // These are all the permissions that a target needs.
        let user = ["--user", "ann", "on", &password, "~s3", "+xadd", "+select"];
        let mut redis = RedisServer::start_with(&[&tls[..], &settings, &user].concat());
        let url = format!("rediss://ann@127.0.0.1:{port}/2");
        let flags = ["--redis", &url, "--topic", "s3", "--endpoint-ca", &ca, "--password-file", "-"];
        deliver(cluster, &mut redis, [(&flags, WRONG_PASSWORD), (&flags, PASSWORD)], "WRONGPASS").await
    })
    .await;
}

impl Queue for NatsServer {
    async fn stop(&mut self) -> Test {
        self.kill();
        Ok(())
    }

    async fn start_again(&mut self) -> Test {
        Ok(self.restart().await?)
    }

    async fn entries(&mut self) -> Result<Vec<Entry>, Failure> {
        let mut entries = Vec::new();
        loop {
            let response = self.jetstream("STREAM.MSG.GET.S3", &json!({ "seq": entries.len() + 1 }).to_string())?;
            let field = |name: &str| response["message"][name].as_str().map(|text| STANDARD.decode(text));
            let (Some(headers), Some(data)) = (field("hdrs"), field("data")) else { return Ok(entries) };
            let headers = String::from_utf8(headers?)?;
            let id = headers.lines().find_map(|line| line.strip_prefix("Nats-Msg-Id: ")).unwrap_or_default();
            entries.push(Entry { id: id.to_owned(), key: None, event: serde_json::from_slice(&data?)? });
        }
    }
}

/// Runs [`deliver`] against NATS. `wrong` is a topic and a password.
async fn deliver_to_nats(scheme: &str, wrong: (&str, &str), cause: &str) {
    if tool::find(nats::PROGRAM).is_none() {
        return skip(Need::Package("nats-server"), "delivery to NATS", &"it is not installed");
    }
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let [ca, certificate, key] = certificates(cluster).await?;
        let tls = format!("allow_non_tls: true\ntls {{ cert_file: {certificate:?}, key_file: {key:?}, timeout: 30 }}");
        let mut server = NatsServer::start(PASSWORD, if scheme == "tls" { &tls } else { "" }).await?;
        let created = server.jetstream("STREAM.CREATE.S3", r#"{"name":"S3","subjects":["s3.>"]}"#)?;
        must(created.get("error").is_none(), created.to_string())?;
        let url = format!("{scheme}://{}", server.address());
        let mut flags = vec!["--nats", &url, "--user", nats::USER, "--password-file", "-"];
        if scheme == "tls" {
            flags.extend(["--endpoint-ca", &ca]);
        }
        let [mistaken, right] = [wrong.0, "s3.events"].map(|topic| [&flags[..], &["--topic", topic]].concat());
        deliver(cluster, &mut server, [(&mistaken, wrong.1), (&right, PASSWORD)], cause).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_jetstream_stream_gets_every_event_over_tls() {
    deliver_to_nats("tls", ("s3.events", WRONG_PASSWORD), "Authorization Violation").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_wait_while_no_stream_listens_on_the_subject() {
    deliver_to_nats("nats", ("typo", PASSWORD), "no responders").await;
}

/// `tests/queues/mock_kafka.py`.
struct MockKafka {
    commands: ChildStdin,
    responses: Lines<BufReader<ChildStdout>>,
    _child: Child,
}

impl MockKafka {
    fn start() -> Result<Self, Failure> {
        let mut command = Command::new(python());
        command.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("queues/mock_kafka.py"));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (commands, responses) = pipes.ok_or_else(|| Failure::harness("the mock cluster has no pipes"))?;
        Ok(Self { commands, responses: BufReader::new(responses).lines(), _child: child })
    }

    async fn response(&mut self) -> Result<Value, Failure> {
        let line = self.responses.next_line().await?;
        Ok(serde_json::from_str(&line.ok_or_else(|| Failure::harness("the mock cluster has ended (`make tools`)"))?)?)
    }

    async fn run(&mut self, command: &str) -> Result<Value, Failure> {
        self.commands.write_all(format!("{command}\n").as_bytes()).await?;
        self.response().await
    }
}

impl Queue for MockKafka {
    async fn stop(&mut self) -> Test {
        self.run("down").await.map(drop)
    }

    async fn start_again(&mut self) -> Test {
        self.run("up").await.map(drop)
    }

    async fn entries(&mut self) -> Result<Vec<Entry>, Failure> {
        let (mut entries, mut partitions) = (Vec::new(), BTreeMap::new());
        for record in self.run("read").await?.as_array().into_iter().flatten() {
            let [id, key, event] = ["id", "key", "event"].map(|name| record[name].as_str().unwrap_or_default());
            let first = partitions.entry(key.to_owned()).or_insert_with(|| record["partition"].clone());
            must(*first == record["partition"], format!("{key} is in two partitions"))?;
            entries.push(Entry { id: id.to_owned(), key: Some(key.to_owned()), event: serde_json::from_str(event)? });
        }
        Ok(entries)
    }
}

/// The mock has neither SASL nor TLS.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kafka_topic_gets_every_event_of_a_key_in_one_partition() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let mut kafka = MockKafka::start()?;
        let url = format!("kafka://{}", kafka.response().await?.as_str().unwrap_or_default());
        let [wrong, right] = ["typo", "s3"].map(|topic| ["--kafka", &url, "--topic", topic]);
        deliver(cluster, &mut kafka, [(&wrong, ""), (&right, "")], "does not exist").await?;
        let records = kafka.run("read").await?;
        let partitions = records.as_array().into_iter().flatten().map(|record| record["partition"].as_u64());
        must(partitions.collect::<BTreeSet<_>>().len() > 1, "all keys are in one partition")
    })
    .await;
}

/// Whether the `standardwebhooks` package accepts a request.
async fn verifies(secret: &str, arrival: &Arrival) -> Result<bool, Failure> {
    const SCRIPT: &str = "
import json, sys, standardwebhooks
try:
    standardwebhooks.Webhook(sys.argv[1]).verify(sys.argv[2], json.loads(sys.argv[3]))
    print('valid')
except standardwebhooks.WebhookVerificationError as error:
    print(error)";
    let headers: BTreeMap<_, _> = arrival.headers.iter().map(|(name, it)| (name.as_str(), it.to_str().ok())).collect();
    let (body, headers) = (std::str::from_utf8(&arrival.body)?, serde_json::to_string(&headers)?);
    Ok(output(Command::new(python()).args(["-c", SCRIPT, secret, body, &headers])).await?.trim() == "valid")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reference_library_verifies_signatures_before_and_during_a_rotation() {
    on_cluster(one(), async |cluster: &mut Cluster| -> Test {
        let (webhook, mut s3) = (Webhook::start().await?, client(cluster));
        let added = works(cluster, &["remote", "add", "hook", "--webhook", &webhook.url(), "--for", "*"], "").await?;
        let old = added["signing_secret"].as_str().ok_or_else(|| Failure::new(added.to_string()))?;
        let new = format!("whsec_{}", STANDARD.encode([7; 32]));
        done(&mut s3, Call::bucket(Method::PUT, BUCKET)).await?;
        done(&mut s3, all_writes(BUCKET, "hook")).await?;
        done(&mut s3, Call::object(Method::PUT, BUCKET, "ü")).await?;
        webhook.until_key(BUCKET, "ü").await?;
        for arrival in webhook.arrivals() {
            must(verifies(old, &arrival).await? && !verifies(&new, &arrival).await?, format!("{arrival:?}"))?;
        }

        std::fs::write(cluster.dir().join("old"), old)?;
        std::fs::write(cluster.dir().join("new"), &new)?;
        webhook.add_to(cluster, "hook", "*", &["--signing-secret-file", "new", "--signing-secret-file", "old"]).await?;
        let probe = async || {
            done(&mut s3, Call::object(Method::PUT, BUCKET, "later")).await.map_err(|it| it.to_string())?;
            let twice = |arrival: &Arrival| arrival.headers["webhook-signature"].as_bytes().contains(&b' ');
            webhook.arrivals().into_iter().find(twice).ok_or_else(|| "one signature".to_owned())
        };
        let arrival = wait::until("two signatures", ARRIVES_WITHIN, probe).await?;
        must(verifies(old, &arrival).await? && verifies(&new, &arrival).await?, format!("{arrival:?}"))
    })
    .await;
}
