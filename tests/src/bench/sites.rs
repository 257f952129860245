//! Measures what a pair of sites costs with few and with many buckets: idle, for one change, and for a planned switch.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use http::Method;
use serde_json::json;
use tokio::time::sleep;

use super::{Measured, meter};
use crate::client::checked;
use crate::client::raw::Call;
use crate::cluster::Options;
use crate::cluster::node::Node;
use crate::sites::{Site, Sites};
use crate::wait;

const BUCKETS: [usize; 2] = [10, 10_000];
const IDLE: Duration = Duration::from_secs(60);
/// How often the sites switch there and back. The kernel counts CPU time in steps of 10 ms, which is coarse for one.
const ROUND_TRIPS: u32 = 10;
/// The metrics learn of applied entries from heartbeats, which can be further apart than an operation takes.
const METRICS_LAG: Duration = Duration::from_secs(1);
/// The pause before each measurement, in which the background work of the previous step ends.
const SETTLE: Duration = Duration::from_secs(10);
/// The nodes keep the ID of each request that has created a bucket for a minute, and then evict it with log entries.
const REQUEST_IDS_EVICTED_AFTER: Duration = Duration::from_secs(65);
/// The interval at which the chart's monitors read the metrics.
const SCRAPE_INTERVAL: Duration = Duration::from_secs(30);
/// The clients that create buckets. Their requests share the syncs of the logs.
const CREATORS: usize = 32;
/// The standby may still be creating the copies of thousands of buckets.
const SYNC_TIMEOUT: Duration = Duration::from_secs(600);

/// What both sites have spent together.
#[derive(Clone, Copy, Debug, Default)]
pub struct PairCost {
    pub cpu_ms: u64,
    /// The log entries of all groups.
    pub entries: u64,
    /// The bytes between the sites, in both directions.
    pub bytes: u64,
}

/// Two single nodes, of which east is the primary between measurements.
pub struct MeasuredPair {
    sites: Sites,
    buckets: usize,
}

/// How long and how often the operations are measured.
#[derive(Clone, Copy, Debug)]
pub struct PairSchedule {
    pub settle: Duration,
    pub idle: Duration,
    pub round_trips: u32,
}

pub async fn table(options: &Options) -> Measured<()> {
    let schedule = PairSchedule { settle: SETTLE, idle: IDLE, round_trips: ROUND_TRIPS };
    let mut pair = MeasuredPair::start(options.shards).await?;
    let mut costs = Vec::new();
    for buckets in BUCKETS {
        let began = Instant::now();
        pair.grow_to(buckets).await?;
        eprintln!("{buckets} buckets were created and paired in {:.0} s", began.elapsed().as_secs_f64());

        sleep(REQUEST_IDS_EVICTED_AFTER).await;
        costs.push(pair.costs(schedule).await?);
    }

    println!("| Operation | Buckets | CPU time in ms | Log entries | Bytes between the sites |\n|---|---|---|---|---|");
    for ((operation, few), (_, many)) in costs[0].into_iter().zip(costs[1]) {
        for (buckets, PairCost { cpu_ms, entries, bytes }) in BUCKETS.into_iter().zip([few, many]) {
            println!("| {operation} | {buckets} | {cpu_ms} | {entries} | {bytes} |");
        }
        let pairs = [(many.cpu_ms, few.cpu_ms), (many.entries, few.entries), (many.bytes, few.bytes)];
        let [cpu, entries, bytes] = pairs.map(|(many, few)| many as f64 / few.max(1) as f64);
        println!("| {operation} | ratio | {cpu:.2} | {entries:.2} | {bytes:.2} |");
    }
    println!(
        "\nThe pair is idle for {} s, while its metrics are read every {} s. It switches there and back {ROUND_TRIPS} \
         times. Each bucket has 2 KB of tags and no objects.",
        IDLE.as_secs(),
        SCRAPE_INTERVAL.as_secs()
    );
    Ok(())
}

impl MeasuredPair {
    pub async fn start(shards: u32) -> Measured<Self> {
        let single = || Options { nodes: 1, shards, ..Options::default() };
        let sites = Sites::start_empty(single(), single()).await?;
        let Sites { east, west } = &sites;
        let secret = format!("--secret-file {}", west.cluster.dir().join("site.secret").display());
        west.run(&format!("site accept east --endpoint {} {secret}", east.relay.endpoint())).await?;
        east.run(&format!("site start --to west --endpoint {} {secret}", west.relay.endpoint())).await?;
        Ok(Self { sites, buckets: 0 })
    }

    pub async fn grow_to(&mut self, buckets: usize) -> Measured<()> {
        let east = &self.sites.east;
        let first = self.buckets;
        let create = async |creator: usize| -> Measured<()> {
            let mut s3 = east.client();
            for number in (first + creator..buckets).step_by(CREATORS) {
                checked::send(&mut s3, Call::bucket(Method::PUT, &name(number))).await?;
                checked::send(&mut s3, tagging(number, 'a')).await?;
            }
            Ok(())
        };
        try_join_all((0..CREATORS).map(create)).await?;

        in_sync(east).await?;
        self.buckets = buckets;
        Ok(())
    }

    /// Adds policies of 5 KB each, which make the identities large enough to show among the bytes of the requests.
    pub async fn add_policies(&self, count: usize) -> Measured<()> {
        let east = &self.sites.east;
        let resources = Vec::from_iter((0..10).map(|number| format!("arn:aws:s3:::bucket/{number:0500}")));
        let policy = json!({ "Statement": { "Effect": "Allow", "Action": "s3:GetObject", "Resource": resources } });
        std::fs::write(east.cluster.dir().join("large.json"), policy.to_string())?;

        for number in 0..count {
            east.run(&format!("policy set large-{number} large.json")).await?;
        }
        in_sync(east).await
    }

    /// The name and the cost of each operation.
    pub async fn costs(&self, schedule: PairSchedule) -> Measured<[(&'static str, PairCost); 3]> {
        let Sites { east, west } = &self.sites;
        let change = async {
            checked::send(&mut east.client(), tagging(self.buckets - 1, 'b')).await?;
            in_sync(east).await
        };
        let there_and_back = async {
            for _ in 0..schedule.round_trips {
                for (primary, standby) in [(east, west), (west, east)] {
                    primary.run("site demote").await?;
                    standby.run("site promote").await?;
                    in_sync(standby).await?;
                }
            }
            Ok(())
        };
        Ok([
            ("Idle", self.measure(schedule.settle, self.rest(schedule.idle)).await?),
            ("Change one bucket", self.measure(Duration::ZERO, change).await?),
            ("Switch there and back", self.measure(schedule.settle, there_and_back).await?),
        ])
    }

    /// Does nothing but read the metrics.
    async fn rest(&self, mut left: Duration) -> Measured<()> {
        while left >= SCRAPE_INTERVAL {
            sleep(SCRAPE_INTERVAL).await;
            self.entries().await?;
            left -= SCRAPE_INTERVAL;
        }
        sleep(left).await;
        Ok(())
    }

    async fn measure(&self, settle: Duration, work: impl Future<Output = Measured<()>>) -> Measured<PairCost> {
        sleep(settle.max(METRICS_LAG)).await;

        // The CPU time of these two readings of the metrics is left out.
        let entries = self.entries().await?;
        let cpu_ms = self.cpu_ms()?;
        let bytes = self.bytes();
        work.await?;

        let cpu_ms = self.cpu_ms()?.saturating_sub(cpu_ms);
        let bytes = self.bytes() - bytes;
        sleep(METRICS_LAG).await;
        Ok(PairCost { cpu_ms, bytes, entries: self.entries().await? - entries })
    }

    fn both(&self) -> [&Site; 2] {
        [&self.sites.east, &self.sites.west]
    }

    fn bytes(&self) -> u64 {
        self.both().iter().map(|site| site.relay.counts().moved()).sum()
    }

    fn cpu_ms(&self) -> Measured<u64> {
        let pids = self.both().into_iter().flat_map(|site| site.cluster.nodes()).filter_map(Node::pid);
        pids.map(|pid| Ok(meter::read(pid)?.cpu_ms)).sum()
    }

    async fn entries(&self) -> Measured<u64> {
        let mut sum = 0;
        for site in self.both() {
            sum += site.cluster.metric(0, "holdfast_group_applied_index").await?.ok_or("no group has an index")? as u64;
        }
        Ok(sum)
    }
}

fn name(number: usize) -> String {
    format!("bucket-{number:05}")
}

/// The tags make a bucket's settings large enough to show among the bytes of the requests.
fn tagging(number: usize, letter: char) -> Call {
    let value = letter.to_string().repeat(250);
    let tags: Vec<String> = (0..8).map(|key| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>")).collect();
    let body = format!("<Tagging><TagSet>{}</TagSet></Tagging>", tags.concat());
    checked::document(Method::PUT, &name(number), "tagging", body)
}

async fn in_sync(primary: &Site) -> Measured<()> {
    let probe = async || {
        let status = primary.admin("/v1/site").await?;
        let has_no_lag = status["complete"] == true && status["settings_lag_seconds"].as_f64() == Some(0.0);
        if has_no_lag { Ok(()) } else { Err(status.to_string()) }
    };
    Ok(wait::until("a settings lag of zero", SYNC_TIMEOUT, probe).await?)
}
