//! The soak test: whether a cluster under steady traffic needs more at the end of a long run than near its start.
//!
//! The run has six equal periods. The first is the warm-up, in which caches, the trash and the Raft log fill. The last
//! is compared with the second.

mod traffic;

use std::fmt::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::bench::meter;
use crate::client::checked::Failed;
use crate::cluster::{Cluster, Options};
use crate::plot::{self, Line, Panel};
use traffic::{Latencies, OPERATIONS, Traffic};

/// By how much a figure of the last period may exceed that of the second.
const LIMIT: f64 = 1.2;
/// By how much the numbers of requests in those periods may differ. Disk use and latency depend on the recent rate.
const RATE_TOLERANCE: f64 = 0.05;
const SAMPLES_PER_PERIOD: usize = 30;
const RESOURCES: [&str; 3] = ["Memory, MiB", "Open files", "Disk use, MiB"];
const QUANTILES: [(&str, f64); 2] = [("Median", 0.5), ("p99", 0.99)];

struct Sample {
    seconds: f64,
    latencies: Latencies,
    /// Each of [`RESOURCES`], for each node.
    nodes: Vec<[f64; 3]>,
}

/// The samples of a run in which every request succeeded.
pub struct Soak(Vec<Sample>);

/// Runs three nodes under traffic for `length`.
pub async fn run(length: Duration) -> Result<Soak, Failed> {
    // With the default of an hour, the deleted objects that can be restored would pile up during the whole run.
    let env = vec![("HOLDFAST_UNDELETE_MINUTES".to_owned(), "2".to_owned())];
    let cluster = Cluster::start_with(Options { env, ..Options::default() }).await?;
    let traffic = Traffic::new(&cluster).await?;
    let sampling = async {
        let (began, count, mut samples) = (Instant::now(), 6 * SAMPLES_PER_PERIOD as u32, Vec::new());
        for number in 1..=count {
            sleep_until(began + length * number / count).await;
            let nodes = cluster.nodes().map(|node| Some((node.pid()?, node.data.clone())));
            let nodes: Vec<_> = nodes.collect::<Option<_>>().ok_or("a node has ended")?;
            let read = move || nodes.iter().map(|(pid, data)| resources(*pid, data)).collect::<Result<_, _>>();
            let nodes = tokio::task::spawn_blocking(read).await??;
            samples.push(Sample { seconds: began.elapsed().as_secs_f64(), latencies: traffic.take_latencies(), nodes });
        }
        Ok(Soak(samples))
    };
    tokio::select! {
        Err(error) = traffic.run() => Err(error),
        soak = sampling => soak,
    }
}

fn resources(pid: u32, data: &Path) -> std::io::Result<[f64; 3]> {
    let files = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count();
    Ok([(meter::read(pid)?.rss >> 20) as f64, files as f64, (disk_use(data) >> 20) as f64])
}

/// Allocated bytes under `path`. Files that vanish meanwhile count as empty.
fn disk_use(path: &Path) -> u64 {
    let Ok(metadata) = path.symlink_metadata() else { return 0 };
    let children = metadata.is_dir().then(|| std::fs::read_dir(path).ok()).flatten().into_iter().flatten();
    metadata.blocks() * 512 + children.flatten().map(|child| disk_use(&child.path())).sum::<u64>()
}

/// NaN if there are no values, which fails every comparison.
fn quantile(mut values: Vec<f64>, quantile: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get((values.len() as f64 * quantile) as usize).copied().unwrap_or(f64::NAN)
}

fn request_count(samples: &[Sample]) -> usize {
    samples.iter().flat_map(|sample| &sample.latencies).map(Vec::len).sum()
}

impl Soak {
    /// The second and the last period.
    fn compared_periods(&self) -> [&[Sample]; 2] {
        [1, 5].map(|period| &self.0[period * SAMPLES_PER_PERIOD..][..SAMPLES_PER_PERIOD])
    }

    /// A workload that falls behind its rate catches up later, which distorts both periods.
    fn has_kept_rate(&self) -> bool {
        let [early, late] = self.compared_periods().map(request_count);
        early.abs_diff(late) as f64 <= early as f64 * RATE_TOLERANCE
    }

    /// Each figure's name, and its values in the second and the last period.
    fn figures(&self) -> Vec<(String, [f64; 2])> {
        let periods = self.compared_periods();
        let mut figures = Vec::new();
        for (name, at) in QUANTILES {
            for (kind, operation) in OPERATIONS.iter().enumerate() {
                let all = |period: &[Sample]| period.iter().flat_map(|it| it.latencies[kind].clone()).collect();
                figures.push((format!("{name} {operation}, ms"), periods.map(|period| quantile(all(period), at))));
            }
        }
        for (kind, name) in RESOURCES.iter().enumerate() {
            let mean = |period: &[Sample]| {
                let values: Vec<f64> = period.iter().flat_map(|it| &it.nodes).map(|node| node[kind]).collect();
                values.iter().sum::<f64>() / values.len() as f64
            };
            figures.push((format!("{name} (mean per node)"), periods.map(mean)));
        }
        figures
    }

    /// Whether both periods had the same load, and no figure has grown beyond the limit.
    pub fn is_steady(&self) -> bool {
        self.has_kept_rate() && self.figures().iter().all(|(_, [early, late])| *late <= early * LIMIT)
    }

    /// The comparison as a Markdown table.
    pub fn table(&self) -> String {
        let requests = request_count(&self.0);
        let minutes = self.0.last().map_or(0.0, |sample| sample.seconds / 60.0);
        let mut text = format!(
            "None of {requests} requests failed in {minutes:.0} minutes.\n\n\
             | | Second sixth | Last sixth | Ratio |\n|---|---|---|---|\n"
        );
        for (name, [early, late]) in self.figures() {
            let emphasis = if late <= early * LIMIT { "" } else { "**" };
            let _ = writeln!(text, "| {name} | {early:.2} | {late:.2} | {emphasis}{:.2}{emphasis} |", late / early);
        }

        if !self.has_kept_rate() {
            let [early, late] = self.compared_periods().map(request_count);
            let _ = writeln!(
                text,
                "\n**The workload did not keep its rate:** the periods had {early} and {late} requests."
            );
        }
        text
    }

    /// All samples as an SVG picture.
    pub fn plot(&self) -> String {
        let line = |name: String, value: &dyn Fn(&Sample) -> f64| {
            let points = self.0.iter().map(|sample| (sample.seconds, value(sample)));
            Line { name, points: points.filter(|(_, value)| value.is_finite()).collect() }
        };
        let latencies = QUANTILES.map(|(name, at)| {
            let of = |kind: usize| line(OPERATIONS[kind].to_owned(), &|it| quantile(it.latencies[kind].clone(), at));
            Panel { title: format!("{name} latency, ms"), lines: (0..OPERATIONS.len()).map(of).collect() }
        });
        let resources = RESOURCES.iter().enumerate().map(|(kind, name)| {
            let of = |node: usize| line(format!("n{}", node + 1), &|it| it.nodes[node][kind]);
            Panel { title: (*name).to_owned(), lines: (0..self.0[0].nodes.len()).map(of).collect() }
        });
        plot::svg(&latencies.into_iter().chain(resources).collect::<Vec<_>>(), &[])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A run in which `change` alters the samples of one period.
    fn soak(period: usize, change: impl Fn(&mut Sample)) -> Soak {
        let sample = |number: usize| {
            let latencies = [(); 4].map(|()| vec![1.0; 10]);
            let mut sample = Sample { seconds: number as f64, latencies, nodes: vec![[100.0; 3]; 3] };
            if number / SAMPLES_PER_PERIOD == period {
                change(&mut sample);
            }
            sample
        };
        Soak((0..6 * SAMPLES_PER_PERIOD).map(sample).collect())
    }

    #[test]
    fn growth_of_any_figure_fails_but_the_warm_up_does_not_count() {
        assert!(soak(0, |sample| sample.nodes = vec![[1.0; 3]; 3]).is_steady());
        assert!(soak(5, |sample| sample.nodes = vec![[119.0; 3]; 3]).is_steady());
        for kind in 0..RESOURCES.len() {
            let grown = soak(5, |sample| sample.nodes[2][kind] = 190.0);
            assert!(!grown.is_steady() && grown.table().contains("| **1.30** |"), "{}", grown.table());
        }
        assert!(!soak(5, |sample| sample.latencies[2][0] = 5.0).is_steady(), "the p99 of listings has grown");
    }

    #[test]
    fn periods_with_different_rates_fail_and_the_table_says_so() {
        for period in [1, 5] {
            let slowed = soak(period, |sample| sample.latencies[0].truncate(5));
            assert!(!slowed.is_steady() && slowed.table().contains("did not keep its rate"), "{}", slowed.table());
        }
        assert!(!soak(0, |sample| sample.latencies[0].truncate(5)).table().contains("did not keep its rate"));
    }

    #[test]
    fn a_workload_that_has_stopped_fails_and_can_still_be_drawn() {
        let stopped = soak(5, |sample| sample.latencies[3].clear());
        assert!(!stopped.is_steady() && !stopped.plot().contains("NaN"));
    }
}
