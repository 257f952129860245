//! Tests the fault injection API. A "crashed" node fails every request, changes nothing, stays visible, and recovers
//! without loss. Writes wait for a quorum until their deadline. The API works only if it is enabled.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use holdfast_tests::client::plain;
use holdfast_tests::client::raw::{Call, expect, raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::{fault, wait};
use http::{Method, StatusCode};

type Test = Result<(), Failure>;

fn options() -> Options {
    Options { env: vec![("HOLDFAST_ENABLE_FAULTS".to_owned(), "true".to_owned())], ..Options::default() }
}

async fn order(cluster: &Cluster, through: usize, args: &[&str]) -> Result<String, Failure> {
    let args = [&["fault"], args].concat();
    match cluster.holdfast(through, &args).await? {
        (Some(0), printed) => Ok(printed),
        (code, printed) => Err(Failure::new(format!("holdfast {args:?}: {code:?}: {printed}"))),
    }
}

async fn status(cluster: &Cluster, through: usize) -> Result<serde_json::Value, Failure> {
    match cluster.holdfast(through, &["cluster", "status", "-o", "json"]).await? {
        // The exit codes for ok, degraded and unavailable.
        (Some(0 | 3 | 4), printed) => {
            serde_json::from_str(&printed).map_err(|error| Failure::new(format!("{error}: {printed}")))
        }
        (code, printed) => Err(Failure::new(format!("holdfast cluster status: {code:?}: {printed}"))),
    }
}

/// Every file of a node, with its bytes.
fn everything(cluster: &mut Cluster, at: usize) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = cluster.node(at).files();
    files.into_iter().map(|(path, _)| (path.clone(), std::fs::read(&path).unwrap_or_default())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_injection_is_disabled_by_default() {
    on_cluster(Options::default(), async |cluster| -> Test {
        for fault in [&["crash", "n2"][..], &["partition", "n2"], &["slow-disk", "n2"]] {
            let (code, printed) = cluster.holdfast(0, &[&["fault"], fault].concat()).await?;
            assert_eq!(code, Some(1), "{printed}");
            assert!(printed.contains("started without --enable-faults"), "{printed}");
        }
        let shown = order(cluster, 0, &["status"]).await?;
        assert_eq!(shown.matches("fault injection is disabled").count(), 3, "{shown}");
        cluster.ready().await?;
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crashed_node_changes_nothing_stays_visible_and_comes_back_whole() {
    on_cluster(options(), async |cluster| -> Test {
        assert!(cluster.node(1).log_tail(1000).contains("FAULT INJECTION IS ENABLED"), "nobody was warned");
        let mut s3 = raw(cluster, 0);
        expect(&mut s3, Call::bucket(Method::PUT, "bkt"), StatusCode::OK).await?;
        let body = |number: usize| vec![number as u8; if number.is_multiple_of(2) { 100 } else { 70_000 }];
        let put = |number: usize| Call::object(Method::PUT, "bkt", &format!("d{number}/k")).body(body(number));
        let mut written = Vec::new();
        for number in 0..10 {
            written.push(expect(&mut s3, put(number), StatusCode::OK).await?);
        }
        cluster.everywhere(&written).await?;
        // It stops both leading and following.
        order(cluster, 0, &["crash", "n2"]).await?;
        assert!(cluster.node(1).log_tail(1000).contains("FAULT INJECTION: executing"), "nobody was told");
        let before = everything(cluster, 1);
        for number in 10..20 {
            expect(&mut s3, put(number), StatusCode::OK).await?;
        }
        let (mut to_crashed, mut refusals) = (raw(cluster, 1), 0);
        for call in [put(1), Call::object(Method::GET, "bkt", "d1/k"), Call::bucket(Method::GET, "bkt")] {
            let refused = expect(&mut to_crashed, call, StatusCode::SERVICE_UNAVAILABLE).await?;
            assert!(refused.text().contains("injected through the fault API"), "{}", refused.text());
            refusals += 1;
        }
        fault::counted("other", "a node crashed by order", refusals, "requests refused by it")?;
        let visible = || async {
            let (_, status) =
                cluster.holdfast(0, &["cluster", "status", "-o", "json"]).await.map_err(|e| e.to_string())?;
            let status: serde_json::Value = serde_json::from_str(&status).map_err(|error| error.to_string())?;
            let (well, crashed) = (&status["nodes"][0], &status["nodes"][1]);
            let reason = crashed["not_ready"].as_str().unwrap_or_default();
            let told = crashed["version"] == well["version"] && crashed["alive"] == true;
            if told && reason.contains("crashed through the fault") { Ok(()) } else { Err(status.to_string()) }
        };
        wait::until("the crashed node to be seen as such", Duration::from_secs(10), visible).await?;
        let shown = order(cluster, 2, &["status"]).await?;
        assert!(shown.contains("n1: no faults") && shown.contains("n2: crashed, logs end at 0-"), "{shown}");
        // It still reports its versions, even of objects that were overwritten since.
        let first = expect(&mut s3, Call::object(Method::GET, "bkt", "d2/k"), StatusCode::OK).await?;
        expect(&mut s3, Call::object(Method::PUT, "bkt", "d2/k").body("other"), StatusCode::OK).await?;
        let shown = order(cluster, 0, &["version", "n2", "s3://bkt/d2/k"]).await?;
        let etag = first.header("etag").unwrap_or_default().trim_matches('"').to_owned();
        assert!(shown.contains("s3://bkt/d2/k on n2: version ") && shown.contains(&etag), "{shown}");
        expect(&mut s3, put(2), StatusCode::OK).await?;
        let shown = order(cluster, 0, &["version", "n2", "s3://bkt/d15/k"]).await?;
        assert!(shown.contains("not found\nas of "), "written after the crash: {shown}");
        let (code, said) = cluster.holdfast(0, &["fault", "version", "n3", "s3://bkt/d2/k"]).await?;
        assert!(code == Some(1) && said.contains("is not crashed"), "{said}");
        assert!(everything(cluster, 1) == before, "a crashed node has changed something on its disk");
        assert!(cluster.node(1).is_running());

        order(cluster, 0, &["restore", "n2"]).await?;
        cluster.ready().await?;
        for number in 0..20 {
            let call = Call::object(Method::GET, "bkt", &format!("d{number}/k"));
            let got = expect(&mut to_crashed, call, StatusCode::OK).await?;
            assert!(got.body == body(number), "d{number}/k");
        }
        // It takes part again: with another node gone, its vote and its disk are needed.
        cluster.node(2).kill();
        for number in 20..24 {
            expect(&mut s3, put(number), StatusCode::OK).await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_waits_for_its_majority_until_its_deadline() {
    on_cluster(options(), async |cluster| -> Test {
        let mut s3 = raw(cluster, 0);
        expect(&mut s3, Call::bucket(Method::PUT, "bkt"), StatusCode::OK).await?;
        expect(&mut s3, Call::object(Method::PUT, "bkt", "k").body("before"), StatusCode::OK).await?;
        order(cluster, 0, &["crash", "n2"]).await?;
        order(cluster, 0, &["crash", "n3"]).await?;
        let mut writer = raw(cluster, 0);
        let writing = async {
            expect(&mut writer, Call::object(Method::PUT, "bkt", "k").body("during"), StatusCode::OK).await?;
            Ok::<_, Failure>(Instant::now())
        };
        let healing = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let began = Instant::now();
            order(cluster, 0, &["restore", "n2"]).await?;
            Ok(began)
        };
        let (written, healed) = tokio::try_join!(writing, healing)?;
        assert!(written > healed, "it was acknowledged without a majority");
        let got = expect(&mut s3, Call::object(Method::GET, "bkt", "k"), StatusCode::OK).await?;
        assert_eq!(got.body, "during");

        order(cluster, 0, &["crash", "n2"]).await?;
        let told = || async {
            let (code, said) = cluster.holdfast(0, &["cluster", "status"]).await.map_err(|error| error.to_string())?;
            let ops = format!("127.0.0.1:{}", cluster.nodes().next().ok_or("no node")?.ports.ops);
            let (health, body) = plain::get(&ops, "/health/cluster", None).await.map_err(|error| error.to_string())?;
            let lost = said.contains("has lost quorum (1 of 3 voters alive)");
            if lost && code == Some(4) && health == StatusCode::SERVICE_UNAVAILABLE {
                return Ok(());
            }
            Err(format!("{code:?} {said} {health} {body}"))
        };
        wait::until("everybody to be told that a majority is gone", Duration::from_secs(10), told).await?;
        let began = Instant::now();
        let in_vain = Call::object(Method::PUT, "bkt", "other").body("after");
        expect(&mut s3, in_vain, StatusCode::SERVICE_UNAVAILABLE).await?;
        assert!(began.elapsed() > Duration::from_secs(5) && began.elapsed() < Duration::from_secs(12));
        order(cluster, 0, &["restore", "n2"]).await?;
        order(cluster, 0, &["restore", "n3"]).await?;
        cluster.ready().await?;
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_node_serves_nothing_strong_and_a_slow_disk_stops_nobody() {
    on_cluster(options(), async |cluster| -> Test {
        let mut s3 = raw(cluster, 0);
        expect(&mut s3, Call::bucket(Method::PUT, "bkt"), StatusCode::OK).await?;
        expect(&mut s3, Call::object(Method::PUT, "bkt", "k").body("before"), StatusCode::OK).await?;
        order(cluster, 0, &["partition", "n2"]).await?;
        expect(&mut s3, Call::object(Method::PUT, "bkt", "k").body("after"), StatusCode::OK).await?;
        let mut cut_off = raw(cluster, 1);
        expect(&mut cut_off, Call::object(Method::GET, "bkt", "k"), StatusCode::SERVICE_UNAVAILABLE).await?;
        fault::counted("partition", "a node cut off by order", 1, "read refused by it")?;
        order(cluster, 0, &["restore", "n2"]).await?;
        cluster.ready().await?;
        let got = expect(&mut cut_off, Call::object(Method::GET, "bkt", "k"), StatusCode::OK).await?;
        assert_eq!(got.body, "after");

        order(cluster, 0, &["slow-disk", "n3", "--ms", "300"]).await?;
        let shown = order(cluster, 0, &["status"]).await?;
        assert!(shown.contains("n3: fsync is delayed by 300 ms"), "{shown}");
        for number in 0..10 {
            let call = Call::object(Method::PUT, "bkt", &format!("d{number}/k")).body("slow");
            expect(&mut s3, call, StatusCode::OK).await?;
        }
        order(cluster, 0, &["restore", "n3"]).await?;
        cluster.ready().await?;
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_slow_disk_hands_over_and_gets_nothing_back_while_it_is_slow() {
    on_cluster(options(), async |cluster| -> Test {
        let mut s3 = raw(cluster, 0);
        expect(&mut s3, Call::bucket(Method::PUT, "bkt"), StatusCode::OK).await?;
        let first = status(cluster, 0).await?;
        let led = |status: &serde_json::Value, node: u64| {
            let groups = status["groups"].as_array().cloned().unwrap_or_default();
            groups.iter().filter(|group| group["leader"] == node).count()
        };
        let terms = |status: &serde_json::Value| {
            let groups = status["groups"].as_array().cloned().unwrap_or_default();
            groups.iter().map(|group| group["term"].as_u64().unwrap_or(0)).sum::<u64>()
        };
        let slow = (1..=3).max_by_key(|node| led(&first, *node)).unwrap_or(1);
        let (had, before) = (led(&first, slow), terms(&first));
        assert!(had > 0, "{first}");
        let name = format!("n{slow}");
        let asked = (slow as usize) % 3;
        order(cluster, asked, &["slow-disk", &name, "--ms", "300"]).await?;
        let began = Instant::now();
        let mut number = 0;
        loop {
            let call = Call::object(Method::PUT, "bkt", &format!("d{}/k{number}", number % 16)).body("slow");
            number += 1;
            expect(&mut s3, call, StatusCode::OK).await?;
            let now = status(cluster, asked).await?;
            // The reason arrives in a heartbeat, which may be slightly later.
            if led(&now, slow) == 0 && now["doing"].to_string().contains("slow") {
                break;
            }
            assert!(began.elapsed() < Duration::from_secs(30), "a slow disk still leads, or nobody says why: {now}");
        }
        let sync = cluster.metric(slow as usize - 1, "holdfast_disk_slow_microseconds").await?.unwrap_or(0.0);
        fault::counted("slow-disk", "a leader's disk slow by order", (sync / 1000.0) as u64, "ms for a sync")?;
        // Leadership must not flap. Write latency depends on the machine, so it is reported but not checked.
        let quick = Instant::now();
        for number in 0..20 {
            let call = Call::object(Method::PUT, "bkt", &format!("d{}/quick", number % 16)).body("quick");
            expect(&mut s3, call, StatusCode::OK).await?;
        }
        println!("a write beside a slow follower: {:?}", quick.elapsed() / 20);
        let last = status(cluster, asked).await?;
        assert_eq!(led(&last, slow), 0, "it got something back: {last}");
        let elections = terms(&last) - before;
        assert!(elections <= 2 * had as u64, "{elections} elections for {had} leaderships");
        order(cluster, asked, &["restore", &name]).await?;
        cluster.ready().await?;
        Ok(())
    })
    .await;
}
