//! Measures erasure coding against copies, on two clusters with the same objects that take turns. The clients run in
//! this process, on the same cores as the nodes; only the nodes' CPU time is counted.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::compare::quartiles;
use super::load::{Case, Kind};
use super::subject::Subject;
use super::{Measured, meter};
use crate::client::meanwhile::{RequestTimings, meanwhile};
use crate::cluster::erasure::BlobOnDisk;
use crate::cluster::{Cluster, Options};
use crate::history::gap::percentile;
use crate::plot::{self, Line, Panel};
use crate::wait;

const SIZE: u64 = 8 << 20;
/// The number of objects on three nodes. Six nodes get a quarter of them, since nothing that they show needs more.
const OBJECTS: u64 = 96;
const GET_TURNS: usize = 5;
const PUT_TURNS: usize = 3;
const PUTS_PER_TURN: u64 = 12;
/// How long small requests are measured before the coding begins, and again after it.
const CALM: Duration = Duration::from_secs(4);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
const WITHIN: Duration = Duration::from_secs(120);
/// The node that fails. Its seat keeps data, so that the others have to use the parity.
const VICTIM: usize = 1;

/// Prints a table of the measurements whose name is `asked` for: `disk`, `get`, `down`, `put`, `latency` and `refill`.
/// `span` is the length of one turn of GETs. Disk use and latency during the coding are drawn into `plot`.
pub async fn table(
    options: &Options,
    span: Duration,
    plot: Option<&Path>,
    asked: impl Fn(&str) -> bool,
) -> Measured<()> {
    println!("| Erasure coding, objects of 8 MiB | Measured | Ratio | Aim |\n|---|---|---|---|");
    let get = Case { kind: Kind::Get, size: SIZE, clients: 3, objects: OBJECTS, span, operations: None };
    three_nodes(options, &get, plot, &asked).await?;
    if asked("disk") || asked("get") {
        let get = Case { clients: 6, objects: OBJECTS / 4, ..get };
        let mut coded = FilledCluster::start(options, 6, &get).await?;
        coded.code().await?;
        if asked("disk") {
            coded.print_disk();
        }
        if asked("get") {
            get_cpu([&mut coded, &mut FilledCluster::start(options, 6, &get).await?], &get, 2.4).await?;
        }
    }
    println!(
        "\nDisk use counts the files of blobs, without logs and indexes. Encoding lasts from the first file that \
         shrinks to the last,\nand a refill from the first file that arrives to the last. CPU times are medians of \
         turns."
    );
    Ok(())
}

async fn three_nodes(options: &Options, get: &Case, plot: Option<&Path>, asked: impl Fn(&str) -> bool) -> Measured<()> {
    let mut coded = FilledCluster::start(options, 3, get).await?;
    match asked("latency") || plot.is_some() {
        true => code_under_load(&mut coded, plot).await?,
        false => coded.code().await?,
    }
    if asked("disk") {
        coded.print_disk();
    }
    if asked("get") || asked("put") || asked("refill") {
        let mut copies = FilledCluster::start(options, 3, get).await?;
        if asked("get") {
            get_cpu([&mut coded, &mut copies], get, 2.0).await?;
        }
        if asked("put") {
            put_cost([&mut coded, &mut copies]).await?;
        }
        if asked("refill") {
            let seconds = [coded.refill().await?, copies.refill().await?];
            print_row("Time to refill a wiped node, fragments ÷ copies", seconds, "s", 1.2);
        }
    }
    if asked("down") {
        let get = Case { clients: 1, ..get.clone() };
        let well = coded.get_ms(&get).await?;
        coded.cluster.node(VICTIM).kill();
        coded.subject.pids.remove(VICTIM);
        print_row("Time of a GET, a node down ÷ all well", [coded.get_ms(&get).await?, well], "ms", 1.25);
    }
    Ok(())
}

fn print_row(what: &str, [own, other]: [f64; 2], unit: &str, aim: f64) {
    let verdict = if own / other <= aim { "met" } else { "MISSED" };
    println!("| {what} | {own:.1} ÷ {other:.1} {unit} | {:.3} | at most {aim:.2}: {verdict} |", own / other);
}

fn median(figures: Vec<f64>) -> f64 {
    quartiles(figures)[1]
}

/// A cluster in which every node votes in every shard.
struct FilledCluster {
    cluster: Cluster,
    /// The next object that it creates has the number of those that exist.
    subject: Subject,
    is_coded: bool,
}

impl FilledCluster {
    async fn start(options: &Options, nodes: usize, case: &Case) -> Measured<Self> {
        let mut options = Options { nodes, ..options.clone() };
        options.env.push(("HOLDFAST_REPLICAS".to_owned(), nodes.to_string()));
        options.env.push(("HOLDFAST_ERASURE_DELAY".to_owned(), "0".to_owned()));
        let cluster = Cluster::start_with(options).await?;
        let mut subject = Subject::of(&cluster, SIZE);
        subject.make_buckets().await?;
        subject.target.first = subject.fill(case).await?.operations;
        let filled = Self { cluster, subject, is_coded: false };
        filled.until_stored().await?;
        Ok(filled)
    }

    fn code_name(&self) -> &'static str {
        if self.cluster.len() == 3 { "2+1" } else { "4+2" }
    }

    async fn code(&mut self) -> Measured<()> {
        let (code, said) = self.cluster.holdfast(0, &["cluster", "erasure", "on", "--yes"]).await?;
        if code != Some(0) {
            return Err(said.into());
        }
        self.is_coded = true;
        self.until_stored().await
    }

    /// Waits until every node has its file of every object. It reads the directories, which costs the nodes nothing,
    /// and does so in another thread, which delays no client.
    async fn until_stored(&self) -> Measured<()> {
        let probe = || async {
            let stored = |blobs: &Vec<BlobOnDisk>| blobs.iter().filter(|it| it.is_fragment == self.is_coded).count();
            let counts: Vec<usize> = list(self.directories()).await.iter().map(stored).collect();
            let is_complete = counts.iter().all(|count| *count as u64 == self.subject.target.first);
            if is_complete { Ok(()) } else { Err(format!("{counts:?} files")) }
        };
        Ok(wait::until("every node to store every object", WITHIN, probe).await?)
    }

    fn directories(&self) -> Vec<PathBuf> {
        self.cluster.nodes().map(|node| node.data.clone()).collect()
    }

    fn print_disk(&self) {
        let disk: f64 = (0..self.cluster.len()).map(|at| mib(&self.cluster.blobs(at))).sum();
        let bytes = ((self.subject.target.first * SIZE) >> 20) as f64;
        print_row(&format!("Disk ÷ bytes, {}", self.code_name()), [disk, bytes], "MiB", 1.52);
    }

    fn cpu_ms(&self) -> Measured<u64> {
        Ok(self.subject.usage()?.iter().map(|usage| usage.cpu_ms).sum())
    }

    /// The bytes written to the disk so far, after a sync.
    fn device_written(&self) -> Option<u64> {
        rustix::fs::sync();
        meter::device_written(self.cluster.dir())
    }

    /// The mean time of a GET in the median turn. The first turn, which includes any election, does not count.
    async fn get_ms(&mut self, get: &Case) -> Measured<f64> {
        let mut times = Vec::new();
        for _ in 0..=GET_TURNS {
            times.push(1e3 / self.subject.run(get).await?.ops_per_s);
        }
        Ok(median(times.split_off(1)))
    }

    /// Wipes a node, and returns the seconds that its files take to arrive.
    async fn refill(&mut self) -> Measured<f64> {
        let old = self.cluster.id_of("n2", 0).await?;
        let node = self.cluster.node(VICTIM);
        node.kill();
        node.wipe()?;
        node.start()?;
        self.subject.pids[VICTIM] = node.pid().ok_or("the node does not run")?;
        let has_begun = async || match self.cluster.blobs(VICTIM).is_empty() {
            true => Err("no file".to_owned()),
            false => Ok(Instant::now()),
        };
        let began = wait::until("the first file", WITHIN, has_begun).await?;
        self.until_stored().await?;
        let took = began.elapsed();
        self.cluster.joined("n2", old, 0).await?;
        self.cluster.ready().await?;
        Ok(took.as_secs_f64())
    }
}

pub(super) async fn list(directories: Vec<PathBuf>) -> Vec<Vec<BlobOnDisk>> {
    let list = move || directories.iter().map(|data| BlobOnDisk::all_in(data)).collect();
    tokio::task::spawn_blocking(list).await.expect("listing does not panic")
}

fn mib(blobs: &[BlobOnDisk]) -> f64 {
    blobs.iter().map(|blob| blob.size).sum::<u64>() as f64 / f64::from(1 << 20)
}

/// `sides` are the cluster with fragments and the one with copies. The first turn is a warm-up.
async fn get_cpu(sides: [&mut FilledCluster; 2], get: &Case, aim: f64) -> Measured<()> {
    let mut costs = [Vec::new(), Vec::new()];
    for turn in 0..=GET_TURNS {
        for at in [turn % 2, 1 - turn % 2] {
            let cost = sides[at].subject.run(get).await?.cpu_us_per_op / 1e3;
            costs[at].extend((turn > 0).then_some(cost));
        }
    }
    print_row(&format!("CPU of a GET, fragments ÷ copies, {}", sides[0].code_name()), costs.map(median), "ms", aim);
    Ok(())
}

/// A turn ends when every node has its copy or its fragment of the new objects. A PUT writes fragments at once, which
/// is half as many bytes as copies. One that falls back to copies and is coded later writes more than they do.
async fn put_cost(sides: [&mut FilledCluster; 2]) -> Measured<()> {
    let operations = Some(PUTS_PER_TURN);
    let put = Case { kind: Kind::Create, size: SIZE, clients: 3, objects: PUTS_PER_TURN, span: WITHIN, operations };
    let [mut costs, mut times, mut written] = [(); 3].map(|()| [Vec::new(), Vec::new()]);
    for turn in 0..PUT_TURNS {
        for at in [turn % 2, 1 - turn % 2] {
            let (device, before) = (sides[at].device_written(), sides[at].cpu_ms()?);
            let row = sides[at].subject.run(&put).await?;
            sides[at].until_stored().await?;
            costs[at].push((sides[at].cpu_ms()? - before) as f64 / row.operations as f64);
            times[at].push(row.p50_ms);
            let bytes = sides[at].device_written().zip(device).map(|(after, before)| after - before);
            written[at].extend(bytes.map(|bytes| bytes as f64 / row.uploaded as f64));
        }
    }
    print_row("CPU of a PUT, fragments ÷ copies", costs.map(median), "ms", 1.0);
    print_row("Time of a PUT, fragments ÷ copies", times.map(median), "ms", 1.0);
    if !written[0].is_empty() {
        print_row("Written for a byte of a PUT, fragments ÷ copies", written.map(median), "bytes", 0.55);
    }
    Ok(())
}

/// Codes the whole cluster while clients send small requests, and compares their latency with that before and after.
async fn code_under_load(filled: &mut FilledCluster, plot: Option<&Path>) -> Measured<()> {
    let (target, directories, began) = (filled.subject.target.clone(), filled.directories(), Instant::now());
    // The time of each sample, and the MiB on each node.
    let mut samples: Vec<(Instant, Vec<f64>)> = Vec::new();
    let watch = async {
        loop {
            let sizes = list(directories.clone()).await.iter().map(|blobs| mib(blobs)).collect();
            samples.push((Instant::now(), sizes));
            sleep(SAMPLE_INTERVAL).await;
        }
    };
    let story = async {
        sleep(CALM).await;
        filled.code().await?;
        sleep(CALM).await;
        Measured::Ok(())
    };
    let (coded, requests) = tokio::select! {
        ended = meanwhile(&target.gateways, &target.keys, &target.bucket, story) => ended,
        never = watch => never,
    };
    coded?;
    if let Some(failed) = requests.failed.first() {
        return Err(format!("{} small requests failed, such as {failed}", requests.failed.len()).into());
    }

    let changes = || samples.windows(2).filter(|pair| pair[0].1 != pair[1].1);
    let (first, last) = changes().next().zip(changes().next_back()).ok_or("the disk use did not change")?;
    let encoding = first[0].0..last[1].0;
    let busy = p99_ms(&requests, |at| encoding.contains(&at));
    // Before the first file shrinks, the voters already read their copies.
    let calm = p99_ms(&requests, |at| at < began + CALM || at >= encoding.end);
    print_row("p99 of small requests, encoding ÷ not", [busy, calm], "ms", 1.5);

    if let Some(path) = plot {
        let line = |at: usize| Line {
            name: format!("n{}", at + 1),
            points: samples.iter().map(|(time, sizes)| ((*time - began).as_secs_f64(), sizes[at])).collect(),
        };
        let disks = Panel { title: "Blobs on disk, MiB".to_owned(), lines: (0..directories.len()).map(line).collect() };
        let marks = [(CALM.as_secs_f64(), "erasure on".to_owned())];
        std::fs::write(path, plot::svg(&[disks, requests.panel(began)], &marks))?;
    }
    Ok(())
}

/// Of the requests whose start is `chosen`.
fn p99_ms(requests: &RequestTimings, chosen: impl Fn(Instant) -> bool) -> f64 {
    let all = requests.began.iter().zip(&requests.took);
    let took: Vec<Duration> = all.filter(|(at, _)| chosen(**at)).map(|(_, took)| *took).collect();
    percentile(&took, 99).as_secs_f64() * 1e3
}
