//! Measures whether routine work costs more on a node with many blobs than on one with a thousand.
//!
//! [`fill`] makes the two data directories, and [`traced`] runs a node on each and counts what it uses.

mod fill;
mod traced;

use std::path::PathBuf;
use std::time::Duration;

use futures::future::try_join;
use tempfile::TempDir;

use self::traced::{Cost, TracedNode};
use super::Measured;
use super::compare::quartiles;
use crate::cluster::Options;

/// The number of blobs on the smaller node.
const FEW: u64 = 1000;
/// The highest ratio that passes.
const RATIO_MAX: f64 = 1.5;

/// What to compare, and for how long.
pub struct Plan {
    /// The number of blobs on the larger node.
    pub blobs: u64,
    /// How many of them are uploaded through S3. The others are written into the stopped node's directory.
    pub uploads: u64,
    pub idle: Duration,
    /// Every figure but that of the idle time is the median of this many turns.
    pub turns: usize,
    /// Where the data directories are kept for later runs.
    pub keep: Option<PathBuf>,
}

/// Routine work that is repeated on request.
#[derive(Clone, Copy)]
enum Routine {
    Startup,
    Recovery,
    Heartbeat,
    Status,
    Scrape,
}

impl Routine {
    async fn measure(self, node: &mut TracedNode) -> Measured<Cost> {
        match self {
            Self::Startup => {
                node.stop().await?;
                node.start_traced().await
            }
            Self::Recovery => {
                node.kill();
                node.start_traced().await
            }
            Self::Heartbeat => node.repeat(1000, TracedNode::heartbeat).await,
            Self::Status => node.repeat(20, TracedNode::status).await,
            Self::Scrape => node.repeat(100, TracedNode::scrape).await,
        }
    }
}

/// Prints the table. Fails if a ratio is above [`RATIO_MAX`].
pub async fn table(plan: &Plan, options: &Options) -> Measured<()> {
    std::process::Command::new("strace").arg("-V").output().map_err(|error| format!("cannot run strace: {error}"))?;
    let temporary = TempDir::with_prefix("holdfast-blobs-")?;
    let root = std::path::absolute(plan.keep.as_deref().unwrap_or(temporary.path()))?;
    let few = fill::node(&root.join("few"), FEW, FEW, options).await?;
    let many = fill::node(&root.join("many"), plan.blobs, plan.uploads.min(plan.blobs), options).await?;
    let mut nodes = [few, many];

    println!("\nRoutine work of one node: {FEW} blobs → {} blobs (ratio)\n", plan.blobs);
    println!("| | file operations | CPU, ms | peak memory, MiB |\n|---|---|---|---|");
    let mut excessive = Vec::new();
    for (name, routine) in [
        ("startup", Routine::Startup),
        ("startup after a kill", Routine::Recovery),
        ("a heartbeat", Routine::Heartbeat),
        ("`cluster status`", Routine::Status),
        ("a metrics scrape", Routine::Scrape),
    ] {
        let mut costs = [Vec::new(), Vec::new()];
        for at in [0, 1, 1, 0].into_iter().cycle().take(2 * plan.turns.max(1)) {
            costs[at].push(routine.measure(&mut nodes[at]).await?);
        }
        excessive.extend(print_row(name, costs.map(|costs| median(&costs))));
    }
    let wait = async |_: &TracedNode| {
        tokio::time::sleep(plan.idle).await;
        Ok(())
    };
    let (few, many) = try_join(nodes[0].repeat(1, &wait), nodes[1].repeat(1, &wait)).await?;
    excessive.extend(print_row(&format!("idle for {} s", plan.idle.as_secs()), [few, many]));
    for node in &mut nodes {
        node.stop().await?;
    }
    match excessive.is_empty() {
        true => Ok(()),
        false => Err(format!("routine work grows more than {RATIO_MAX} times: {}", excessive.join("; ")).into()),
    }
}

fn median(costs: &[Cost]) -> Cost {
    let of = |figure: fn(&Cost) -> f64| quartiles(costs.iter().map(figure).collect::<Vec<_>>())[1];
    Cost { file_operations: of(|it| it.file_operations), cpu_ms: of(|it| it.cpu_ms), peak_mib: of(|it| it.peak_mib) }
}

/// Returns the figures whose ratio is too high.
fn print_row(name: &str, [few, many]: [Cost; 2]) -> Vec<String> {
    // A request that touches no file still coincides with the odd check of the free space. Less than one operation
    // therefore counts as one.
    let figures = [
        ("file operations", few.file_operations, many.file_operations, 1.0),
        ("CPU", few.cpu_ms, many.cpu_ms, f64::MIN_POSITIVE),
        ("memory", few.peak_mib, many.peak_mib, f64::MIN_POSITIVE),
    ]
    .map(|(what, few, many, least)| (what, few, many, many.max(least) / few.max(least)));
    let cells = figures.map(|(_, few, many, ratio)| {
        let digits = if few < 10.0 { 2 } else { 0 };
        format!("{few:.digits$} → {many:.digits$} ({ratio:.2})")
    });
    println!("| {name} | {} |", cells.join(" | "));
    figures.iter().filter(|(.., ratio)| *ratio > RATIO_MAX).map(|(what, ..)| format!("{what} of {name}")).collect()
}
