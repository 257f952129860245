//! Kills at both sites and a broken link under load. Afterwards the standby has exactly what the primary has.

use std::time::{Duration, Instant};

use holdfast_tests::check::replicas::{agreement, sound};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::Failure;
use holdfast_tests::fault;
use holdfast_tests::sites::{SETTLES_WITHIN, Sites};
use holdfast_tests::storm::{BUCKET, Storm, line, rounds};

use super::{equal_versions, get, on_sites};
use crate::remote::{Test, done, must};

const SHARDS: u32 = 2;
const NODES: usize = 3;

/// Kills nodes at once, lets the load go on if it can, and starts them again. Returns the longest write outage.
async fn kill(cluster: &mut Cluster, storm: &Storm, victims: &[usize], can_go_on: bool) -> Result<Duration, Failure> {
    let began = Instant::now();
    victims.iter().for_each(|&at| cluster.node(at).kill());
    if can_go_on {
        storm.goes_on(began + Duration::from_millis(100), 100).await?;
    }
    for &at in victims {
        cluster.node(at).start()?;
    }
    for &at in victims {
        cluster.node_ready(at).await?;
    }
    storm.goes_on(Instant::now(), 100).await?;
    Ok(storm.longest_gap(began))
}

/// Waits until the standby is receiving again, so that the next fault interrupts a transfer.
async fn until_sending(sites: &Sites) -> Test {
    let is_sending = |status: &serde_json::Value| status["error"].is_null() && status["backlog"].is_u64();
    sites.east.until(BUCKET, "a working link", is_sending).await.map(drop)
}

/// Checks that both sites list the same versions and return the same bytes for each. Returns their number.
async fn compare(sites: &Sites, bucket: &str) -> Result<usize, Failure> {
    sites.east.drained(bucket).await?;
    let (listed, mut east, mut west) =
        (equal_versions(sites, bucket, bucket).await?, sites.east.client(), sites.west.client());
    for entry in listed.iter().filter(|entry| entry.etag.is_some()) {
        let read = || get(bucket, &entry.key).query("versionId", &entry.id);
        let is_same = done(&mut east, read()).await?.body == done(&mut west, read()).await?.body;
        must(is_same, format!("the sites have different bytes for {entry:?}"))?;
    }
    must(!listed.is_empty(), format!("{bucket} is empty"))?;
    Ok(listed.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: `make prove` runs it"]
async fn the_standby_catches_up_after_kills_at_both_sites_and_a_broken_link() {
    let options = Options { nodes: NODES, shards: SHARDS, ..Options::default() };
    on_sites(options.clone(), options, async |sites| -> Test {
        let (buckets, everyone) = ([BUCKET.to_owned(), format!("{BUCKET}-versions")], Vec::from_iter(0..NODES));
        let storm = Storm::start(&sites.east.cluster, SHARDS as usize, |plan| plan.seed = 73).await?;
        sites.connect(&buckets.join(",")).await?;
        for bucket in &buckets {
            sites.pair(bucket, bucket).await?;
        }
        let (mut primary, mut standby, mut link) = (Vec::new(), Vec::new(), Vec::new());
        for round in 0..rounds(2) {
            let group = 1 + round as u32 % SHARDS;
            for is_primary in [true, false] {
                until_sending(sites).await?;
                let cluster = if is_primary { &mut sites.east.cluster } else { &mut sites.west.cluster };
                let leader = cluster.leader(group, SETTLES_WITHIN).await?;
                let gap = kill(cluster, &storm, &[leader], true).await?;
                if is_primary { &mut primary } else { &mut standby }.push(gap);
                kill(cluster, &storm, &everyone, !is_primary).await?;
            }
            until_sending(sites).await?;
            let began = Instant::now();
            sites.cut();
            sites.east.until(BUCKET, "a failure of the link", |status| status["error"].is_string()).await?;
            storm.goes_on(Instant::now(), 100).await?;
            sites.heal();
            link.push(storm.longest_gap(began));
        }
        fault::counted("leader-kill", "leaders killed at both sites", 2 * primary.len() as u64, "nodes killed")?;
        fault::counted("cluster-kill", "each site killed", (2 * NODES * primary.len()) as u64, "nodes killed")?;
        fault::counted("partition", "the link between the sites cut", link.len() as u64, "failures reported")?;
        for (what, gaps) in
            [("primary's leader killed", primary), ("standby's leader killed", standby), ("link cut", link)]
        {
            println!("{}", line(what, &gaps));
        }

        // This stops the primary, perhaps with a backlog.
        storm.judge(&mut sites.east.cluster).await?;
        everyone.iter().try_for_each(|&at| sites.east.cluster.node(at).start())?;
        sites.east.cluster.ready().await?;
        for bucket in &buckets {
            println!("FIGURE both sites have the same {} versions in {bucket}", compare(sites, bucket).await?);
        }
        let replicas = sites.west.cluster.verified(true).await?;
        let checks = [agreement(&replicas), sound(&replicas)];
        must(checks.iter().all(|check| check.passed()), format!("the standby's replicas: {checks:?}"))
    })
    .await;
}
