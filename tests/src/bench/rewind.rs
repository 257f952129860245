//! Measures what a history adds to the CPU time of a PUT, and how fast keys are rewound.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::Measured;
use super::compare::quartiles;
use super::load::{Case, Kind};
use super::subject::Subject;
use crate::cluster::{Cluster, Options};

/// The object size in bytes.
const SIZE: u64 = 4096;
const CLIENTS: u32 = 32;
/// The number of objects that PUTs overwrite.
const OVERWRITTEN: u64 = 2000;

/// Prints both tables. `keys` objects are rewound.
pub async fn table(options: &Options, span: Duration, turns: usize, keys: u64) -> Measured<()> {
    let cluster = Cluster::start_with(options.clone()).await?;
    put_costs(&cluster, span, turns).await?;
    println!();
    rewind_rates(&cluster, keys).await
}

/// A bucket with a history and one without take turns.
async fn put_costs(cluster: &Cluster, span: Duration, turns: usize) -> Measured<()> {
    let mut sides = [bucket(cluster, "plain").await?, bucket(cluster, "recorded").await?];
    holdfast(cluster, &["bucket", "history", "recorded", "--days", "1"]).await?;

    println!("| case | without a history, µs of CPU | with one, µs of CPU | ratio (quartiles) |");
    println!("|---|---|---|---|");
    for kind in [Kind::Put, Kind::Create] {
        let objects = if kind == Kind::Put { OVERWRITTEN } else { 0 };
        let case = Case { kind, size: SIZE, clients: CLIENTS, objects, span, operations: None };
        let mut costs = [Vec::new(), Vec::new()];
        // The first turn is a warm-up, and each turn begins with the other bucket.
        for turn in 0..=turns {
            for at in [turn % 2, (turn + 1) % 2] {
                let began_ms = cpu_ms(&sides[at])?;
                let row = sides[at].run(&case).await?;
                if turn > 0 {
                    costs[at].push((cpu_ms(&sides[at])? - began_ms) as f64 * 1e3 / row.operations as f64);
                }
            }
        }

        let [low, ratio, high] = quartiles(costs[1].iter().zip(&costs[0]).map(|(with, plain)| with / plain).collect());
        let [plain, with] = costs.map(|costs| quartiles(costs)[1]);
        println!("| {} | {plain:.0} | {with:.0} | {ratio:.3} ({low:.3}-{high:.3}) |", case.name());
    }
    Ok(())
}

/// Rewinds a bucket to before it was filled, and undoes that. The first rewind follows changes to a hundredth of it.
async fn rewind_rates(cluster: &Cluster, keys: u64) -> Measured<()> {
    let subject = bucket(cluster, "rewound").await?;
    holdfast(cluster, &["bucket", "history", "rewound", "--days", "1"]).await?;
    let fill = |objects| Case {
        kind: Kind::Put,
        size: SIZE,
        clients: CLIENTS,
        objects,
        span: Duration::ZERO,
        operations: None,
    };

    let empty = quiet_moment().await;
    subject.fill(&fill(keys)).await?;
    let full = quiet_moment().await;
    subject.fill(&fill(keys / 100)).await?;

    println!(
        "| rewind of a bucket with {keys} objects | keys | seconds | keys per second | peak memory of a node, MiB |"
    );
    println!("|---|---|---|---|---|");
    for (name, to, changed, left) in
        [("replace", &full, keys / 100, keys), ("delete", &empty, keys, 0), ("restore", &full, keys, keys)]
    {
        let began = Instant::now();
        let printed = holdfast(cluster, &["rewind", "rewound", "--to", to, "--apply"]).await?;
        let seconds = began.elapsed().as_secs_f64();

        let usage: Value =
            serde_json::from_str(&holdfast(cluster, &["bucket", "usage", "rewound", "-o", "json"]).await?)?;
        if usage[0]["objects"] != left || !printed.contains(&format!(" {changed} ")) {
            return Err(format!("{name}: expected {changed} changes and {left} objects: {printed} {usage}").into());
        }
        let peak = subject.usage()?.iter().map(|usage| usage.peak_rss >> 20).max().unwrap_or(0);
        println!("| {name} | {changed} | {seconds:.2} | {:.0} | {peak} |", changed as f64 / seconds);
    }
    Ok(())
}

/// A time that no write is close to, in RFC 3339.
async fn quiet_moment() -> String {
    let margin = Duration::from_secs(1);
    tokio::time::sleep(margin).await;
    let moment = holdfast_text::timestamp::format_exact(holdfast_wire::seam::Seams::real().clock.unix_millis());
    tokio::time::sleep(margin).await;
    moment
}

async fn bucket(cluster: &Cluster, name: &str) -> Measured<Subject> {
    let mut subject = Subject::of(cluster, SIZE);
    name.clone_into(&mut subject.target.bucket);
    subject.make_buckets().await?;
    Ok(subject)
}

async fn holdfast(cluster: &Cluster, arguments: &[&str]) -> Measured<String> {
    let (code, printed) = cluster.holdfast(0, arguments).await?;
    if code == Some(0) { Ok(printed) } else { Err(printed.into()) }
}

fn cpu_ms(subject: &Subject) -> Measured<u64> {
    Ok(subject.usage()?.iter().map(|usage| usage.cpu_ms).sum())
}
