//! Measures replication to a standby: the lag, the speed of large objects, and a planned switch. Both clusters, the
//! clients and the relay between the sites share this machine's cores.

use std::cell::Cell;
use std::collections::HashMap;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use http::{Method, StatusCode};
use serde_json::Value;
use tokio::time::sleep;

use super::Measured;
use super::paced::{PacedPuts, RATE, TOTAL, client};
use crate::client::checked::{self, DeleteTarget};
use crate::client::raw::{Call, Raw};
use crate::cluster::Options;
use crate::sites::{SETTLES_WITHIN, Site, Sites};
use crate::{body, wait};

/// The interval at which the replication status is read.
const STATUS_INTERVAL: Duration = Duration::from_millis(230);
/// The delay in each direction between distant sites.
const LATENCY: Duration = Duration::from_millis(25);

const LARGE_SIZE: usize = 24 << 20;
const LARGE_OBJECTS: usize = 36;
/// The number of large transfers that three gateways run at most.
const COPIERS: usize = 12;

const SWITCH_CLIENTS: usize = 8;
/// The pause of each of these clients after a request.
const SWITCH_PAUSE: Duration = Duration::from_millis(30);
/// How long they write before and after the switch.
const SWITCH_MARGIN: Duration = Duration::from_secs(3);
/// The size of a page of versions.
const LISTED_MAX: u32 = 1000;

/// Prints a table of the measurements whose name is `asked` for: `lag`, `distant`, `large` and `switch`.
pub async fn table(options: &Options, asked: impl Fn(&str) -> bool) -> Measured<()> {
    let sites = Sites::start(options.clone(), options.clone()).await?;
    sites.connect("lag,distant,large,switch").await?;
    println!("| Replication to a standby | Result |\n|---|---|");
    for (bucket, latency) in [("lag", Duration::ZERO), ("distant", LATENCY)] {
        if asked(bucket) {
            lag(&sites, bucket, latency).await?;
        }
    }
    if asked("large") {
        large(&sites, "large").await?;
    }
    if asked("switch") {
        switch(&sites, "switch").await?;
    }
    println!(
        "\nThe lag runs from a PUT's 200 until a client that pulls the standby's change feed sees the object. The \
         reported lag and\nthe backlog are samples of `replicate status`. The direct copy goes through the same relay \
         as replication."
    );
    Ok(())
}

async fn create(site: &Site, bucket: &str) -> Measured<()> {
    checked::send(&mut site.client(), Call::bucket(Method::PUT, bucket)).await.map(drop)
}

async fn lag(sites: &Sites, bucket: &str, latency: Duration) -> Measured<()> {
    let Sites { east, west } = sites;
    create(east, bucket).await?;
    sites.pair(bucket, bucket).await?;
    east.drained(bucket).await?;
    west.run(&format!("bucket changes {bucket} --keep 1h")).await?;
    let mut listener = west.client();
    let (cursor, _) = pull(&mut listener, bucket, String::new()).await?;
    sites.delay(latency);

    let mut samples = Vec::new();
    let write = async {
        tokio::select! {
            puts = PacedPuts::run(&east.cluster, bucket) => puts,
            error = sample_status(east, bucket, &mut samples) => Err(error.into()),
        }
    };
    let (puts, arrivals) = tokio::try_join!(write, arrivals(listener, bucket, cursor))?;
    sites.heal();

    let ([p50, p99, max], rate, round_trip) = (puts.delays(&arrivals)?, puts.rate, latency * 2);
    let highest =
        |samples: &[Value], field: &str| samples.iter().filter_map(|it| it[field].as_f64()).fold(0.0, f64::max);
    let (early, late) = samples.split_at(samples.len() / 2);
    let (reported, early, late) =
        (highest(&samples, "lag_seconds"), highest(early, "backlog"), highest(late, "backlog"));
    // The cursors move twice a second, so the backlog varies by that many writes even if it is steady.
    let trend = if late > early + f64::from(RATE / 2) { "grows" } else { "is steady" };
    let case = format!("{rate:.0} PUTs of 4 KiB a second, round trip +{} ms", round_trip.as_millis());
    println!("| {case}: lag | p50 {p50:.0} ms, p99 {p99:.0} ms, max {max:.0} ms |");
    println!("| {case}: highest reported lag | {reported:.2} s |");
    println!("| {case}: backlog | {trend}: at most {early:.0} in the first half, {late:.0} in the second |");
    Ok(())
}

/// Collects the replication status until it cannot be read, and returns the reason.
async fn sample_status(site: &Site, bucket: &str, samples: &mut Vec<Value>) -> String {
    loop {
        sleep(STATUS_INTERVAL).await;
        match site.replication(bucket).await {
            Ok(status) => samples.push(status),
            Err(error) => return error,
        }
    }
}

/// Returns the next cursor, and the keys that have changed since this one.
async fn pull(raw: &mut Raw, bucket: &str, cursor: String) -> Measured<(String, Vec<String>)> {
    let call = Call::bucket(Method::POST, bucket).query("changes", "").query("wait", 5).body(cursor);
    let page: Value = serde_json::from_slice(&checked::send(raw, call).await?.body)?;
    let records = page["Records"].as_array().into_iter().flatten();
    let keys = records.filter_map(|record| Some(record["s3"]["object"]["key"].as_str()?.to_owned()));
    Ok((page["cursor"].as_str().ok_or("the response has no cursor")?.to_owned(), keys.collect()))
}

/// Follows a feed until it has shown all keys of the load, and returns when each was first seen.
async fn arrivals(mut raw: Raw, bucket: &str, mut cursor: String) -> Measured<HashMap<String, Instant>> {
    let (mut arrivals, began) = (HashMap::new(), Instant::now());
    while arrivals.len() < TOTAL as usize {
        if began.elapsed() > SETTLES_WITHIN {
            return Err(format!("{} of {TOTAL} objects arrived", arrivals.len()).into());
        }
        let (next, keys) = pull(&mut raw, bucket, cursor).await?;
        let now = Instant::now();
        for key in keys {
            arrivals.entry(key).or_insert(now);
        }
        cursor = next;
    }
    Ok(arrivals)
}

/// Compares the replication of existing objects with a client that gets each one and puts it at the other site.
async fn large(sites: &Sites, bucket: &str) -> Measured<()> {
    let (Sites { east, west }, copies) = (sites, "copies");
    create(east, bucket).await?;
    create(west, copies).await?;
    let keys = |first: usize| (first..LARGE_OBJECTS).step_by(COPIERS).map(|number| format!("object-{number}"));
    let data = body::make(1, LARGE_SIZE);
    let fill = async |first: usize| -> Measured<()> {
        let mut raw = client(&east.cluster, first);
        for key in keys(first) {
            checked::send(&mut raw, Call::object(Method::PUT, bucket, &key).body(data.clone())).await?;
        }
        Ok(())
    };
    try_join_all((0..COPIERS).map(fill)).await?;

    let copy = async |first: usize| -> Measured<()> {
        let (mut from, mut to) = (client(&east.cluster, first), west.client());
        to.turn_to(west.relay.endpoint().trim_start_matches("http://"));
        for key in keys(first) {
            let object = checked::send(&mut from, Call::object(Method::GET, bucket, &key)).await?;
            checked::send(&mut to, Call::object(Method::PUT, copies, &key).body(object.body)).await?;
        }
        Ok(())
    };
    let began = Instant::now();
    try_join_all((0..COPIERS).map(copy)).await?;
    let direct = began.elapsed();

    // The time counts from the first data on the wire, because starting the pass is not part of a transfer.
    let (before, mut lister) = (west.relay.counts().moved(), west.client());
    let replicate = async {
        let flows = async || match west.relay.counts().moved() - before {
            moved if moved > 256 << 10 => Ok(Instant::now()),
            moved => Err(format!("{moved} bytes")),
        };
        let began = wait::until("the first transfer", SETTLES_WITHIN, flows).await?;
        let has_all = async || match checked::versions(&mut lister, bucket, "", LISTED_MAX).await {
            Ok(versions) if versions.len() == LARGE_OBJECTS => Ok(()),
            other => Err(format!("{:?}", other.map(|versions| versions.len()))),
        };
        wait::until("all large objects", SETTLES_WITHIN, has_all).await?;
        Ok(began.elapsed())
    };
    let ((), replicated) = tokio::try_join!(sites.pair(bucket, bucket), replicate)?;
    east.drained(bucket).await?;

    let [direct, replicated] =
        [direct, replicated].map(|it| ((LARGE_OBJECTS * LARGE_SIZE) >> 20) as f64 / it.as_secs_f64());
    println!(
        "| {LARGE_OBJECTS} objects of {} MiB | {replicated:.0} MiB/s, which is {:.0} % of a direct copy by {COPIERS} \
         clients ({direct:.0} MiB/s) |",
        LARGE_SIZE >> 20,
        replicated / direct * 100.0,
    );
    Ok(())
}

/// Demotes east and promotes west while clients write. Lost or differing versions are an error.
async fn switch(sites: &Sites, bucket: &str) -> Measured<()> {
    let Sites { east, west } = sites;
    create(east, bucket).await?;
    checked::enable_versioning(&mut east.client(), bucket).await?;
    sites.pair(bucket, bucket).await?;
    east.drained(bucket).await?;
    let over = Cell::new(false);
    let operate = async {
        sleep(SWITCH_MARGIN).await;
        east.run(&format!("replicate demote {bucket}")).await?;
        west.run(&format!("replicate promote {bucket}")).await?;
        sleep(SWITCH_MARGIN).await;
        over.set(true);
        Measured::Ok(())
    };
    let clients = try_join_all((0..SWITCH_CLIENTS).map(|number| follow(sites, bucket, number, &over)));
    let ((), clients) = tokio::try_join!(operate, clients)?;
    west.drained(bucket).await?;

    let (mut versions, mut longest) = (0, Duration::ZERO);
    for (number, (written, pause)) in clients.into_iter().enumerate() {
        let prefix = format!("c{number}/");
        let at_east = checked::versions(&mut east.client(), bucket, &prefix, LISTED_MAX).await?;
        let at_west = checked::versions(&mut west.client(), bucket, &prefix, LISTED_MAX).await?;
        if at_east != at_west {
            return Err(format!("the listings of {prefix} differ: {at_east:?} and {at_west:?}").into());
        }
        if let Some(lost) = written.iter().find(|version| !at_west.contains(version)) {
            return Err(format!("the acknowledged version {lost:?} is not listed").into());
        }
        (versions, longest) = (versions + at_west.len(), longest.max(pause));
    }
    println!("| Planned switch under {SWITCH_CLIENTS} clients: longest write pause | {:.2} s |", longest.as_secs_f64());
    println!("| Planned switch: listings | equal, with all acknowledged writes among their {versions} versions |");
    Ok(())
}

/// Writes until it is `over`, and turns to the other site after every refusal. Returns the acknowledged versions, and
/// the longest time that one write took, including its retries.
async fn follow(
    sites: &Sites,
    bucket: &str,
    number: usize,
    over: &Cell<bool>,
) -> Measured<(Vec<DeleteTarget>, Duration)> {
    let mut clients = [client(&sites.east.cluster, number), client(&sites.west.cluster, number)];
    let (mut written, mut longest, mut refused_since) = (Vec::new(), Duration::ZERO, None);
    while !over.get() || refused_since.is_some() {
        let (key, began) = (format!("c{number}/{}", written.len() % 20), refused_since.unwrap_or_else(Instant::now));
        let reply = clients[0].call(Call::object(Method::PUT, bucket, &key).body(vec![7; 4096])).await?;
        match reply.status {
            StatusCode::OK => {
                written.push((key, reply.header("x-amz-version-id").map(str::to_owned)));
                (longest, refused_since) = (longest.max(began.elapsed()), None);
            }
            StatusCode::FORBIDDEN | StatusCode::SERVICE_UNAVAILABLE if began.elapsed() < SETTLES_WITHIN => {
                refused_since = Some(began);
                clients.swap(0, 1);
            }
            status => return Err(format!("a write failed: {status} {}", reply.text()).into()),
        }
        sleep(SWITCH_PAUSE).await;
    }
    Ok((written, longest))
}
