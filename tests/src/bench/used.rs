//! Whether an operation costs more after many rows were deleted: a used and a fresh node with the same contents, in
//! turns.
//!
//! Each side is a single node, because every replica has the same index and replication would only dilute the ratios.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use http::Method;

use super::Measured;
use super::scale::medians;
use super::subject::Subject;
use crate::client::checked::{self, DeleteTarget, send};
use crate::client::raw::{Call, Raw};
use crate::client::xml;
use crate::cluster::{Cluster, Options};

const BUCKET: &str = "bench";
/// All keys are in one folder, and so in one shard. The deleted ones sort first, so that every listing has to get past
/// them.
const DELETED: &str = "d/a";
const LIVE: &str = "d/b";
const LIVE_OBJECTS: u64 = 1000;
/// How long after the last deletion the costs must be back to normal.
const SETTLE: Duration = Duration::from_secs(60);
const APPLY: &str = "holdfast_apply_duration_seconds";

/// The kind of row that was created and deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum History {
    /// Objects under a lifecycle rule, each of which has an expiry row.
    Keys,
    /// Versions of one key, deleted newest first.
    Versions,
    /// Delete markers, each of another key.
    Markers,
    /// Multipart uploads, aborted after all have begun.
    Uploads,
}

/// The rows of the table.
pub const HISTORIES: [(&str, History); 4] = [
    ("deleted keys and expiry rows", History::Keys),
    ("deleted versions of one key", History::Versions),
    ("deleted markers", History::Markers),
    ("aborted uploads", History::Uploads),
];

pub const HEAD: &str = "µs of CPU an operation, a minute after the deletions: fresh → used (ratio)\n\n\
    | | index, KiB: before, after a minute, later | idle, per second | list one key | list one version | list uploads | get | put | delete | commands over 50 ms |\n\
    |---|---|---|---|---|---|---|---|---|---|";

/// Prints the row of a history of `rows` rows.
pub async fn print((name, history): (&str, History), rows: u64, turns: usize, options: &Options) -> Measured<()> {
    let mut options = Options { nodes: 1, ..options.clone() };
    // Deleted objects can otherwise be restored for an hour, and are still there.
    options.env.push(("HOLDFAST_UNDELETE_MINUTES".to_owned(), "0".to_owned()));
    let clusters = [Cluster::start_with(options.clone()).await?, Cluster::start_with(options).await?];
    for cluster in &clusters {
        prepare(cluster, history).await?;
    }
    let peak = create_and_delete(&clusters[1], history, rows).await?;
    tokio::time::sleep(SETTLE).await;
    let (settled, settled_kib, mut cells) = (Instant::now(), index_kib(&clusters[1]).await?, Vec::new());

    let cell = |[fresh, used]: [f64; 2]| format!("{fresh:.0} → {used:.0} ({:.1})", used / fresh);
    let idle = async |at: usize| {
        let seconds = async {
            tokio::time::sleep(Duration::from_secs(5)).await;
            Ok(5)
        };
        cpu_us(&clusters[at], seconds).await
    };
    cells.push(cell(medians(turns, idle).await?));
    // Request IDs are kept for a minute, so their space can only be reclaimed after it.
    tokio::time::sleep((SETTLE / 2).saturating_sub(settled.elapsed())).await;
    let (seconds, later_kib) = ((SETTLE + settled.elapsed()).as_secs(), index_kib(&clusters[1]).await?);
    cells.insert(0, format!("{peak:.0}, {settled_kib:.0}, {later_kib:.0} after {seconds} s"));
    let list = |name: &str, value: &str| Call::bucket(Method::GET, BUCKET).query(name, value).query("prefix", "d/");
    let live = |method: Method, number: u64| Call::object(method, BUCKET, &key(LIVE, number % LIVE_OBJECTS));
    let operations: [&dyn Fn(u64) -> Call; 6] = [
        &|_| list("list-type", "2").query("max-keys", 1),
        &|_| list("versions", "").query("max-keys", 1),
        &|_| list("uploads", ""),
        &|number| live(Method::GET, number),
        &|number| live(Method::PUT, number).body("x"),
        &|number| Call::object(Method::DELETE, BUCKET, &key(DELETED, number)),
    ];
    for operation in operations {
        let cost = async |at: usize| {
            let count = 5 * LIVE_OBJECTS;
            let run = each(&clusters[at], count, 8, async |raw, number| send(raw, operation(number)).await.map(drop));
            cpu_us(&clusters[at], async { run.await.map(|()| count) }).await
        };
        cells.push(cell(medians(turns, cost).await?));
    }
    cells.push(slow_commands(&clusters[1]).await?);
    println!("| {rows} {name} | {} |", cells.join(" | "));
    Ok(())
}

fn key(prefix: &str, number: u64) -> String {
    format!("{prefix}{number:08}")
}

fn client(cluster: &Cluster) -> Raw {
    Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(120))
}

async fn put(raw: &mut Raw, key: &str) -> Measured<()> {
    send(raw, Call::object(Method::PUT, BUCKET, key).body("x")).await.map(drop)
}

/// Runs `work` for the numbers below `count`, on `clients` connections.
async fn each(
    cluster: &Cluster,
    count: u64,
    clients: usize,
    work: impl AsyncFn(&mut Raw, u64) -> Measured<()>,
) -> Measured<()> {
    let next = Cell::new(0);
    let run = async |_| -> Measured<()> {
        let mut raw = client(cluster);
        while next.get() < count {
            work(&mut raw, next.replace(next.get() + 1)).await?;
        }
        Ok(())
    };
    try_join_all((0..clients).map(run)).await.map(drop)
}

async fn prepare(cluster: &Cluster, history: History) -> Measured<()> {
    let raw = &mut client(cluster);
    send(raw, Call::bucket(Method::PUT, BUCKET)).await?;
    match history {
        History::Keys => checked::expire(raw, BUCKET, "<Days>30</Days>").await?,
        History::Versions | History::Markers => checked::enable_versioning(raw, BUCKET).await?,
        History::Uploads => {}
    }
    each(cluster, LIVE_OBJECTS, 32, async |raw, number| put(raw, &key(LIVE, number)).await).await
}

/// Returns the size of the index before the deletions, in KiB.
async fn create_and_delete(cluster: &Cluster, history: History, rows: u64) -> Measured<f64> {
    let delete_keys = async |raw: &mut Raw, page: u64| {
        let numbers = page * 1000..rows.min((page + 1) * 1000);
        checked::delete_all(raw, BUCKET, &numbers.map(|at| (key(DELETED, at), None)).collect::<Vec<DeleteTarget>>())
            .await
    };
    let upload = |method: Method, number: u64| Call::object(method, BUCKET, &key(DELETED, number));
    let uploads: Vec<Cell<Option<String>>> = (0..rows).map(|_| Cell::default()).collect();
    match history {
        History::Keys => each(cluster, rows, 192, async |raw, at| put(raw, &key(DELETED, at)).await).await?,
        History::Versions => each(cluster, rows, 192, async |raw, _| put(raw, DELETED).await).await?,
        History::Markers => each(cluster, rows.div_ceil(1000), 1, delete_keys).await?,
        History::Uploads => {
            let begin = async |raw: &mut Raw, at: u64| {
                let reply = send(raw, upload(Method::POST, at).query("uploads", "")).await?;
                uploads[at as usize].set(xml::text(&reply.text(), "UploadId"));
                Ok(())
            };
            each(cluster, rows, 192, begin).await?;
        }
    }
    let (peak, began) = (index_kib(cluster).await?, Instant::now());
    match history {
        History::Keys => each(cluster, rows.div_ceil(1000), 1, delete_keys).await?,
        History::Versions | History::Markers => loop {
            let raw = &mut client(cluster);
            match &checked::versions(raw, BUCKET, DELETED, 1000).await?[..] {
                [] => break,
                page => checked::delete_all(raw, BUCKET, page).await?,
            }
        },
        History::Uploads => {
            let abort = async |raw: &mut Raw, at: u64| {
                let id = uploads[at as usize].take().ok_or("an upload has no id")?;
                send(raw, upload(Method::DELETE, at).query("uploadId", id)).await.map(drop)
            };
            each(cluster, rows, 192, abort).await?;
        }
    }
    eprintln!("deleted {rows} rows in {:.0?}", began.elapsed());
    Ok(peak)
}

async fn index_kib(cluster: &Cluster) -> Measured<f64> {
    Ok(cluster.metric(0, "holdfast_index_disk_bytes").await?.ok_or("the node reports no index size")? / 1024.0)
}

/// The node's CPU time for each of the operations that `work` counts.
async fn cpu_us(cluster: &Cluster, work: impl Future<Output = Measured<u64>>) -> Measured<f64> {
    let subject = Subject::of(cluster, 0);
    let (before, count) = (subject.usage()?[0].cpu_us, work.await?);
    Ok((subject.usage()?[0].cpu_us - before) as f64 / count as f64)
}

async fn slow_commands(cluster: &Cluster) -> Measured<String> {
    let all = cluster.metric(0, &format!("{APPLY}_count")).await?.ok_or("the node reports no apply times")?;
    let quick = cluster.samples(0, |sample| sample.starts_with(APPLY) && sample.contains("le=\"0.05\"")).await?;
    Ok(format!("{} of {all}", all - quick.ok_or("the apply times have no bucket for 50 ms")?))
}
