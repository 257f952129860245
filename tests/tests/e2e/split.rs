//! Shards that split under load: no client notices, and what was stored is listed once.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::try_join;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::storm::Storm;
use http::Method;

type Test = Result<(), Failure>;

const SPLITS: u32 = 10;
/// Objects that nobody changes, in directories of their own.
const KEPT: usize = 400;
/// Every so many of them is too large for a log entry.
const LARGE_EVERY: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(15);

fn key(number: usize) -> String {
    format!("kept-{}/{number:04}", number % 37)
}

fn content(number: usize) -> Vec<u8> {
    let size = if number.is_multiple_of(LARGE_EVERY) { 300_000 } else { 100 };
    (0..size).map(|at| (at + number) as u8).collect()
}

/// All keys below a prefix, page by page.
async fn list(raw: &mut Raw, prefix: &str) -> Result<Vec<String>, Failure> {
    let (mut found, mut after) = (Vec::new(), String::new());
    loop {
        let call =
            Call::bucket(Method::GET, "split").query("list-type", 2).query("prefix", prefix).query("max-keys", 150);
        let reply = raw.call(call.query("start-after", &after)).await?;
        if !reply.status.is_success() {
            return Err(Failure::new(format!("a listing: {} {}", reply.status, reply.text())));
        }
        let text = reply.text();
        let keys = text.split("<Key>").skip(1).filter_map(|rest| rest.split("</Key>").next());
        found.extend(keys.map(str::to_owned));
        after = found.last().cloned().unwrap_or_default();
        if !text.contains("<IsTruncated>true</IsTruncated>") {
            return Ok(found);
        }
    }
}

/// Repeatedly lists and reads the unchanging objects, and returns the number of rounds.
async fn look(gateway: &str, keys: Keys, over: &Cell<bool>) -> Result<usize, Failure> {
    let mut raw = Raw::new(gateway, keys, TIMEOUT);
    let all: Vec<String> = (0..KEPT).map(key).collect::<BTreeSet<_>>().into_iter().collect();
    let mut looks = 0;
    while !over.get() {
        let found = list(&mut raw, "kept-").await?;
        assert_eq!(found, all, "a listing shows each object once");
        let number = looks * 7 % KEPT;
        let read = raw.call(Call::object(Method::GET, "split", &key(number))).await?;
        assert_eq!((read.status.as_u16(), &read.body[..]), (200, &content(number)[..]), "{}", key(number));
        looks += 1;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(looks)
}

async fn command(cluster: &Cluster, args: &[&str]) -> Result<String, Failure> {
    let (code, said) = cluster.holdfast(0, args).await?;
    assert_eq!(code, Some(0), "{said}");
    Ok(said)
}

async fn bucket(cluster: &Cluster) -> Result<Raw, Failure> {
    let mut raw = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), TIMEOUT);
    let made = raw.call(Call::bucket(Method::PUT, "split")).await?;
    assert!(made.status.is_success(), "{} {}", made.status, made.text());
    Ok(raw)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_splits_under_load_are_noticed_by_nobody() {
    on_cluster(Options { nodes: 5, ..Options::default() }, async |cluster| -> Test {
        let mut raw = bucket(cluster).await?;
        for number in 0..KEPT {
            let put = raw.call(Call::object(Method::PUT, "split", &key(number)).body(content(number))).await?;
            assert!(put.status.is_success(), "{} {}", put.status, put.text());
        }
        let said = command(cluster, &["cluster", "split", "1", "--dry-run"]).await?;
        assert!(said.contains("shard 1 would keep about ") && said.contains("to a new shard 5"), "{said}");
        // Replicas are compared at the end, where they are.
        command(cluster, &["cluster", "rebalance", "pause"]).await?;
        let storm =
            Storm::start(cluster, 4, |plan| (plan.clients, plan.think) = (4, Duration::from_millis(20))).await?;
        let over = Cell::new(false);
        let splitting = async {
            for at in 0..SPLITS {
                // Split the initial shards, and then their children.
                command(cluster, &["cluster", "split", &(at % 7 + 1).to_string()]).await?;
            }
            over.set(true);
            Ok(())
        };
        let ((), looks) = try_join(splitting, look(&cluster.gateways()[1], cluster.keys().clone(), &over)).await?;
        assert!(looks > 0);
        assert_eq!(cluster.status(0).await?.groups.len(), 5 + SPLITS as usize);
        cluster.ready().await?;
        let mut counted = [0.0; 2];
        for at in 0..cluster.len() {
            counted[0] += cluster.metric(at, "holdfast_split_finished_total").await?.unwrap_or(0.0);
            counted[1] += cluster.metric(at, "holdfast_split_cancelled_total").await?.unwrap_or(0.0);
        }
        // A root leader that is replaced at the last step of a split does not count it.
        assert!((1.0..=SPLITS as f64).contains(&counted[0]) && counted[1] == 0.0, "{counted:?}");
        let answers = storm.judged_answers(cluster).await?;
        println!("FIGURE ten splits under load: answers {answers}, {looks} listings, cuts in ms {:?}", cluster.cuts());
        let failed: Vec<_> = answers
            .iter()
            .filter(|(told, _)| told.status >= 500 || told.status == 0 || told.code == "SlowDown")
            .collect();
        assert_eq!(failed, []);
        Ok(())
    })
    .await;
}
