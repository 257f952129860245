//! Clients that pull changes with a cursor or listen to them, and their permissions.

use std::fs::File;

use holdfast_tests::client::raw::{Call, Raw, Reply, Signing};
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use holdfast_tests::webhook::{ARRIVES_WITHIN, Record};
use http::Method;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::{delete, lines, put, run, single, user};
use crate::identities::{allow, policy};
use crate::remote::{Test, client, done, refused, works};

const B: &str = "pulled";

/// A client that keeps its cursor.
pub struct Puller {
    s3: Raw,
    call: Call,
    cursor: String,
    /// Whether the test has begun to inject faults. Until then, each request is sent once.
    pub expects_faults: bool,
}

impl Puller {
    pub async fn from_now(cluster: &Cluster, bucket: &str, prefix: &str) -> Result<Self, Failure> {
        let mut puller =
            Self { s3: client(cluster), call: pull(bucket, prefix), cursor: String::new(), expects_faults: false };
        assert_eq!(puller.next().await?, []);
        Ok(puller)
    }

    /// Sends the cursor, without moving it.
    pub async fn request(&mut self) -> Result<Reply, Failure> {
        Ok(self.s3.call(self.call.clone().body(self.cursor.clone())).await?)
    }

    /// Pulls until a page is empty.
    pub async fn catch_up(&mut self) -> Result<Vec<Record>, Failure> {
        let mut records = Vec::new();
        loop {
            match self.next().await? {
                page if page.is_empty() => return Ok(records),
                page => records.extend(page),
            }
        }
    }

    /// Repeats the request while the cluster is unavailable, and prints how often.
    async fn request_until_available(&mut self) -> Result<Reply, Failure> {
        let mut retries = 0_u32;
        let probe = async || match self.request().await {
            Ok(reply) if reply.status != 503 => Ok(reply),
            other => {
                retries += 1;
                Err(format!("{other:?}"))
            }
        };
        let reply = wait::until("a page of changes", ARRIVES_WITHIN, probe).await?;

        if retries > 0 {
            println!("a page of changes needed {retries} retries");
        }
        Ok(reply)
    }

    /// The next page.
    async fn next(&mut self) -> Result<Vec<Record>, Failure> {
        let reply = if self.expects_faults { self.request_until_available().await? } else { self.request().await? };
        assert_eq!(reply.status, 200, "{}", reply.text());
        let page: Value = serde_json::from_slice(&reply.body)?;
        page["cursor"].as_str().expect("a cursor").clone_into(&mut self.cursor);
        Ok(records(&page))
    }
}

fn records(message: &Value) -> Vec<Record> {
    message["Records"].as_array().expect("records").iter().cloned().map(Record).collect()
}

fn pull(bucket: &str, prefix: &str) -> Call {
    Call::bucket(Method::POST, bucket).query("changes", "").query("prefix", prefix)
}

fn listen(prefix: &str) -> Call {
    Call::bucket(Method::GET, B).query("events", "s3:ObjectCreated:*").query("prefix", prefix)
}

/// `holdfast watch` with a cursor file. Every run appends to the same output.
struct Watcher(Child);

impl Watcher {
    /// Returns once the cursor file exists, so that no later write can be missed.
    async fn start(cluster: &Cluster) -> Result<Self, Failure> {
        let (cursor, keys) = (cluster.dir().join("cursor"), cluster.keys());
        let mut command = Command::new(cluster.binary());
        command.args(["watch", B, "--endpoint", &cluster.endpoint(0), "--cursor-file"]).arg(&cursor).env_clear();
        // A first run and a resumed one cover both ways to pass the key.
        if std::fs::metadata(&cursor).is_ok() {
            command.env("HOLDFAST_ROOT_ACCESS_KEY", &keys.access).env("HOLDFAST_ROOT_SECRET_KEY", &keys.secret);
        } else {
            command.env("AWS_ACCESS_KEY_ID", &keys.access).env("AWS_SECRET_ACCESS_KEY", &keys.secret);
        }
        command.stdout(File::options().create(true).append(true).open(cluster.dir().join("watched"))?);
        let child = command.kill_on_drop(true).spawn()?;
        let saved = async || std::fs::metadata(&cursor).map(drop).map_err(|error| error.to_string());
        wait::until("the cursor file", ARRIVES_WITHIN, saved).await?;
        Ok(Self(child))
    }

    /// Stops the process once the output has `count` lines, and returns all of them.
    async fn stop_after(mut self, cluster: &Cluster, count: usize) -> Result<Vec<Record>, Failure> {
        let output = || std::fs::read_to_string(cluster.dir().join("watched")).unwrap_or_default();
        let printed = async || match output().lines().count() {
            lines if lines >= count => Ok(()),
            lines => Err(format!("{lines} of {count} lines")),
        };
        wait::until("the output of `holdfast watch`", ARRIVES_WITHIN, printed).await?;
        let pid = self.0.id().and_then(|id| Pid::from_raw(id as i32)).expect("the process is running");
        kill_process(pid, Signal::TERM)?;
        assert!(timeout(ARRIVES_WITHIN, self.0.wait()).await??.success());
        output().lines().map(|line| Ok(Record(serde_json::from_str(line)?))).collect()
    }
}

/// Sends a request for each of 20 keys in different directories, and adds their events to `expected`.
async fn change_all(cluster: &Cluster, method: Method, expected: &mut Vec<String>) -> Test {
    let name = if method == Method::PUT { "ObjectCreated:Put" } else { "ObjectRemoved:Delete" };
    let mut s3 = client(cluster);
    for key in (0..20).map(|number| format!("d{number:02}/k")) {
        done(&mut s3, Call::object(method.clone(), B, &key)).await?;
        expected.push(format!("{key} {name}"));
    }
    expected.sort_by_key(|line| line.split(' ').next().map(str::to_owned));
    Ok(())
}

fn by_key(mut records: Vec<Record>) -> Vec<String> {
    records.sort_by_cached_key(Record::key);
    lines(&records)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cursor_shows_each_change_once_across_a_split_and_a_restart() {
    on_cluster(single(1, &[]), async |cluster| -> Test {
        let mut s3 = client(cluster);
        done(&mut s3, Call::bucket(Method::PUT, B)).await?;
        refused(&mut s3, pull(B, ""), 404, "NoSuchChangeFeed").await?;
        run(cluster, "bucket changes pulled --keep 7d").await?;
        done(&mut s3, put(B, "earlier")).await?;
        let mut eager = Puller::from_now(cluster, B, "").await?;
        let mut late = Puller::from_now(cluster, B, "").await?;
        let mut narrow = Puller::from_now(cluster, B, "d1").await?;
        let (watcher, mut expected) = (Watcher::start(cluster).await?, Vec::new());

        change_all(cluster, Method::PUT, &mut expected).await?;
        let mut pulled = eager.catch_up().await?;
        assert_eq!(by_key(watcher.stop_after(cluster, expected.len()).await?), expected);
        change_all(cluster, Method::DELETE, &mut expected).await?;
        change_all(cluster, Method::PUT, &mut expected).await?;
        for puller in [&mut eager, &mut late, &mut narrow] {
            puller.expects_faults = true;
        }
        run(cluster, "cluster split 1").await?;
        change_all(cluster, Method::PUT, &mut expected).await?;
        pulled.extend(eager.catch_up().await?);

        // The watcher has missed the split, and outlives the restart.
        let watcher = Watcher::start(cluster).await?;
        cluster.node(0).kill();
        cluster.node(0).start()?;
        cluster.ready().await?;
        change_all(cluster, Method::DELETE, &mut expected).await?;
        pulled.extend(eager.catch_up().await?);
        assert_eq!(by_key(pulled), expected);
        assert_eq!(by_key(late.catch_up().await?), expected);
        assert_eq!(by_key(watcher.stop_after(cluster, expected.len()).await?), expected);
        expected.retain(|line| line.starts_with("d1"));
        assert_eq!(by_key(narrow.catch_up().await?), expected);

        // A long poll ends with the next change.
        let mut s3 = client(cluster);
        eager.call = pull(B, "").query("wait", 20);
        let (page, _) = tokio::try_join!(eager.next(), done(&mut s3, delete(B, "earlier")))?;
        assert_eq!(lines(&page), ["earlier ObjectRemoved:Delete"]);

        refused(&mut s3, pull(B, "").body("nonsense"), 400, "InvalidCursor").await?;
        refused(&mut s3, pull(B, "d2").body(narrow.cursor), 400, "InvalidCursor").await?;
        refused(&mut s3, pull(B, "").query("wait", 21), 400, "InvalidArgument").await?;
        run(cluster, "bucket changes pulled --off").await?;
        refused(&mut s3, pull(B, "").body(late.cursor), 410, "CursorExpired").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pulling_and_listening_need_both_permissions_for_as_long_as_they_last() {
    on_cluster(single(2, &[]), async |cluster| -> Test {
        let mut root = client(cluster);
        done(&mut root, Call::bucket(Method::PUT, B)).await?;
        let may_listen = allow("s3:ListenBucketNotification", "arn:aws:s3:::pulled");
        let mut may_list = allow("s3:ListBucket", "arn:aws:s3:::pulled");
        may_list["Condition"] = json!({ "StringLike": { "s3:prefix": "ann/*" } });
        let mut lister = user(cluster, "lister", std::slice::from_ref(&may_list)).await?;
        let mut listener = user(cluster, "listener", std::slice::from_ref(&may_listen)).await?;
        let mut ann = user(cluster, "ann", &[may_listen, may_list.clone()]).await?;
        for call in [pull(B, "ann/"), listen("ann/")] {
            refused(&mut lister, call.clone(), 403, "AccessDenied").await?;
            refused(&mut listener, call.clone(), 403, "AccessDenied").await?;
            refused(&mut root, Call { signing: Signing::Anonymous, ..call }, 403, "AccessDenied").await?;
        }
        for call in [pull(B, ""), pull(B, "bob/"), listen(""), listen("bob/")] {
            refused(&mut ann, call, 403, "AccessDenied").await?;
        }
        // No refused listener has enabled a feed.
        refused(&mut ann, pull(B, "ann/"), 404, "NoSuchChangeFeed").await?;

        let received = Mutex::new(Vec::new());
        let text = || String::from_utf8_lossy(&received.lock()).into_owned();
        let until_received = async |wanted: &str| {
            let probe = async || if text().contains(wanted) { Ok(()) } else { Err(text()) };
            wait::until(&format!("{wanted} in the stream"), ARRIVES_WITHIN, probe).await
        };
        let stream = async { Ok(ann.stream(listen("ann/"), |chunk| received.lock().extend_from_slice(chunk)).await?) };
        let revoke = async {
            until_received("Records").await?;
            for call in [put(B, "bob/secret"), put(B, "ann/a b"), delete(B, "ann/a b"), put(B, "ann/last")] {
                done(&mut root, call).await?;
            }
            until_received("ann/a b").await?;
            until_received("ann/last").await?;
            works(cluster, &["policy", "set", "ann", "-"], &policy(&[may_list])).await
        };
        // The stream must end before the client's timeout.
        let ((status, _), _) = tokio::try_join!(stream, revoke)?;
        assert_eq!(status, 200);
        let messages = text().lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        let events = by_key(messages.iter().flat_map(records).collect());
        assert_eq!(events, ["ann/a b s3:ObjectCreated:Put", "ann/last s3:ObjectCreated:Put"]);
        refused(&mut ann, pull(B, "ann/"), 403, "AccessDenied").await
    })
    .await;
}
