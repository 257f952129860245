//! A cluster that grows under load: every node gets its share, and no client notices.

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use holdfast_tests::check::replicas::{agreement, sound};
use holdfast_tests::client::meanwhile::{RequestTimings, meanwhile};
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::disk::{Disk, Kind};
use holdfast_tests::cluster::status::GroupStatus;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::history::gap::percentile;
use holdfast_tests::plot::{self, Line, Panel};
use holdfast_tests::skip::Need;
use holdfast_tests::{fault, wait};
use http::Method;

type Test = Result<(), Failure>;

/// The planner runs every 10 seconds, and each node receives one replica at a time.
const EVEN_WITHIN: Duration = Duration::from_secs(180);
const NODES: usize = 6;
/// The size of a node's disk, and its usage before other nodes join.
const DISK: u64 = 640 << 20;
const OBJECTS: usize = 96;
const OBJECT: usize = 2 << 20;
/// The allowed deviation from the mean disk usage, in percentage points.
const CLOSE: f64 = 10.0;

/// The measurements taken while the cluster grew.
#[derive(Default)]
struct GrowthSamples {
    /// By node: seconds and percent of its disk.
    disks: Vec<Line>,
    joined: Vec<(f64, String)>,
}

/// With `PLOT=FILE` the figures are drawn, too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_become_four_and_six_and_each_takes_its_share() {
    let home = tempfile::TempDir::with_prefix("holdfast-growth-").expect("a folder for disks");
    let made = (0..NODES).map(|at| Disk::make(home.path(), &format!("disk{at}"), Kind::Ext4, DISK));
    let disks: Vec<Disk> = match made.collect() {
        Ok(disks) => disks,
        Err(error) => {
            fault::skipped(Need::Loop("ext4"), "membership", "disks of their own", &error);
            Vec::new()
        }
    };
    let data: Vec<(usize, PathBuf)> =
        disks.iter().enumerate().map(|(at, disk)| (at, disk.path().join("data"))).collect();
    let env = vec![("HOLDFAST_REBALANCE_REST_SECONDS".to_owned(), "10".to_owned())];
    on_cluster(Options { env, data, ..Options::default() }, async |cluster| -> Test {
        let mut raw = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(15));
        let made = raw.call(Call::bucket(Method::PUT, "asked")).await?;
        assert!(made.status.is_success(), "{} {}", made.status, made.text());
        for at in 0..OBJECTS {
            let key = format!("{at}/large");
            let put = raw.call(Call::object(Method::PUT, "asked", &key).body(vec![at as u8; OBJECT])).await?;
            assert!(put.status.is_success(), "{} {}", put.status, put.text());
        }
        let began = Instant::now();
        let (gateways, keys) = (cluster.gateways(), cluster.keys().clone());
        let seen = Mutex::new(GrowthSamples::default());
        let joins = |names: &str| {
            let mark = (began.elapsed().as_secs_f64(), names.to_owned());
            seen.lock().expect("nobody panics").joined.push(mark);
        };
        let growing = async {
            let (_, before) = meanwhile(&gateways, &keys, "asked", tokio::time::sleep(Duration::from_secs(10))).await;
            let growing = async {
                joins("n4 joins");
                cluster.add("n4").await?;
                even(cluster, 4).await?;
                joins("n5 and n6 join");
                cluster.add("n5").await?;
                cluster.add("n6").await?;
                even(cluster, NODES).await
            };
            let (moved, after) = meanwhile(&gateways, &keys, "asked", growing).await;
            (before, moved, after)
        };
        let (before, moved, after) = tokio::select! {
            grown = growing => grown,
            never = watch(&disks, began, &seen) => never,
        };
        fault::counted("membership", "nodes added under load", moved?, "replicas on new nodes")?;
        let p99 = [&before, &after].map(|asked| percentile(&asked.puts(), 99));
        println!(
            "FIGURE three nodes become six: {} of {} requests failed, p99 of a PUT {:.1?} (before {:.1?})",
            after.failed.len(),
            after.took.len(),
            p99[1],
            p99[0]
        );
        assert_eq!(after.failed, Vec::<String>::new());
        cluster.ready().await?;
        if !disks.is_empty() {
            let close = || async {
                let used: Vec<f64> = disks.iter().map(used).collect();
                let mean = used.iter().sum::<f64>() / used.len() as f64;
                let far = used.iter().any(|used| (used - mean).abs() > CLOSE);
                if far { Err(format!("disks are used to {used:.0?} %")) } else { Ok(used) }
            };
            // A node deletes a moved replica gradually.
            let used = wait::until("disks to be used alike", EVEN_WITHIN, close).await?;
            println!("FIGURE three nodes become six: disks are used to {used:.0?} %");
        }
        finish_moves(cluster).await?;
        let replicas = cluster.verified(true).await?;
        assert!(agreement(&replicas).passed() && sound(&replicas).passed(), "{replicas:?}");
        if let Some(path) = std::env::var_os("PLOT") {
            std::fs::write(path, draw(&seen.into_inner().expect("nobody panics"), began, [before, after]))?;
        }
        Ok(())
    })
    .await;
}

/// Pauses rebalancing and waits for the moves in progress. The planner may go on after the counts are even, and a node
/// that is stopped while it receives a copy lacks blobs.
async fn finish_moves(cluster: &Cluster) -> Test {
    let (code, said) = cluster.holdfast(0, &["cluster", "rebalance", "pause"]).await?;
    assert_eq!(code, Some(0), "{said}");
    let probe = || async {
        for at in 0..NODES {
            let status = cluster.status(at).await.map_err(|error| error.to_string())?;
            let moving = |group: &&GroupStatus| {
                !group.arriving.is_empty()
                    || group.members.len() != 3
                    || group.members.iter().any(|member| member.missing_blobs > 0)
            };
            if let Some(group) = status.groups.iter().find(moving) {
                return Err(format!("{group:?}"));
            }
        }
        Ok(())
    };
    Ok(wait::until("the moves in progress to end", EVEN_WITHIN, probe).await?)
}

/// Percent of a disk.
fn used(disk: &Disk) -> f64 {
    let space = rustix::fs::statvfs(disk.path()).expect("it is mounted");
    100.0 * (space.f_blocks - space.f_bfree) as f64 / space.f_blocks as f64
}

async fn watch<T>(disks: &[Disk], began: Instant, seen: &Mutex<GrowthSamples>) -> T {
    loop {
        seen.lock().expect("nobody panics").look(disks, began.elapsed());
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

impl GrowthSamples {
    fn look(&mut self, disks: &[Disk], at: Duration) {
        self.disks.resize_with(disks.len(), Line::default);
        for (number, (line, disk)) in self.disks.iter_mut().zip(disks).enumerate() {
            line.name = format!("n{}", number + 1);
            line.points.push((at.as_secs_f64(), used(disk)));
        }
    }
}

/// Plots disk usage, and the p99 and median request latency of each second.
fn draw(seen: &GrowthSamples, began: Instant, [mut asked, after]: [RequestTimings; 2]) -> String {
    asked.extend(after);
    let disks = Panel { title: "Disk in use, %".to_owned(), lines: seen.disks.clone() };
    plot::svg(&[disks, asked.panel(began)], &seen.joined)
}

/// Waits until the replica and leader counts of `nodes` nodes are balanced to within one. Returns the number of
/// replicas on the added nodes.
async fn even(cluster: &Cluster, nodes: usize) -> Result<u64, Failure> {
    let probe = || async {
        let status = cluster.status(0).await.map_err(|error| error.to_string())?;
        let of = |id: u64| {
            let held = status.groups.iter().filter(|group| group.voters.contains(&id)).count();
            (held, status.groups.iter().filter(|group| group.leader == Some(id)).count())
        };
        let counts: Vec<(usize, usize)> = status.nodes.iter().map(|node| of(node.id)).collect();
        let spread = |pick: fn(&(usize, usize)) -> usize| {
            let all = || counts.iter().map(pick);
            all().max().unwrap_or(0) - all().min().unwrap_or(0)
        };
        let whole = status.groups.iter().all(|group| group.voters.len() == 3 && group.members.len() == 3);
        match whole && counts.len() == nodes && spread(|(held, _)| *held) <= 1 && spread(|(_, led)| *led) <= 1 {
            true => Ok(counts.iter().skip(3).map(|(held, _)| *held as u64).sum()),
            false => Err(format!("replicas and leaderships of each node: {counts:?}")),
        }
    };
    Ok(wait::until("each node to have its share", EVEN_WITHIN, probe).await?)
}
