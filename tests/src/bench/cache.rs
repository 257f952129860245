//! Measures read latency with and without a cache, from local shards and from a remote store 20 ms away. Each cache is
//! warm and belongs to a standalone gateway.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use http::Method;

use super::load::{self, Case, Kind, Target, size_name};
use crate::client::plain;
use crate::client::raw::{Call, Raw};
use crate::cluster::node::Node;
use crate::cluster::{Cluster, Options, READY_WITHIN};
use crate::plot::bars::{self, Group};
use crate::proxy::{GATEWAY, LinkConditions, Proxy};
use crate::redis::RedisServer;
use crate::wait;

/// Object sizes, each with its number of warm-up reads and of measured reads.
const SIZES: [(u64, u64, u64); 3] = [(4 << 10, 5, 50), (1 << 20, 5, 25), (64 << 20, 4, 5)];
/// One-way latency to the remote store.
const AWAY: Duration = Duration::from_millis(10);
/// The buckets and their chart titles.
const BUCKETS: [(&str, &str); 2] = [("near", "local shards"), ("far", "a store 20 ms away")];

/// Prints a line for each measurement, and returns the chart.
pub async fn run() -> Result<String, Box<dyn Error>> {
    let here = Cluster::start().await?;
    let there = Cluster::start_with(Options { nodes: 1, shards: 1, ..Options::default() }).await?;
    let mut proxy = Proxy::bind(1).await?;
    proxy.serve(there.gateways());
    proxy.set_both(GATEWAY, "n1", LinkConditions { latency: AWAY, ..LinkConditions::FINE });
    buckets(&here, &there, &proxy.dialled()[0]).await?;
    overhead(&here, &there).await?;

    let (redis, folder) = (RedisServer::start_with(&[]), here.dir().join("cache"));
    let caches = [
        ("none", String::new()),
        ("memory", "memory:512MiB".to_owned()),
        ("folder", format!("{}:1GiB", folder.display())),
        ("Redis", redis.url()),
    ];
    let mut groups: Vec<Group> = Vec::new();
    for (_, place) in BUCKETS {
        groups.extend(
            SIZES.map(|(size, ..)| Group { title: format!("{}, {place}, ms", size_name(size)), bars: Vec::new() }),
        );
    }
    for (name, setting) in caches {
        let mut gateway = here.gateway(here.len());
        gateway.env.push(("HOLDFAST_CACHE".to_owned(), setting));
        started(&mut gateway).await?;
        let measures = BUCKETS.iter().flat_map(|(bucket, _)| SIZES.map(|size| (*bucket, size)));
        for ((bucket, size), group) in measures.zip(&mut groups) {
            let median = median(&here, gateway.at(gateway.ports.s3), bucket, size).await?;
            println!("{:40} {name:8} {median:9.2}", group.title);
            group.bars.push((name.to_owned(), median));
        }
        gateway.terminate(READY_WITHIN).await?;
    }
    let build = if cfg!(debug_assertions) { "Unoptimised build, not representative. " } else { "" };
    Ok(bars::svg(&groups, &format!("{build}Median of GETs by one client, caches warm; everything on one machine.")))
}

/// Creates a local bucket and a remote bucket behind `endpoint`, with an object of each size.
async fn buckets(here: &Cluster, there: &Cluster, endpoint: &str) -> Result<(), Box<dyn Error>> {
    elsewhere(here, there, endpoint, "far", &[]).await?;
    let mut client = Raw::new(&here.gateways()[0], here.keys().clone(), READY_WITHIN);
    client.call(Call::bucket(Method::PUT, "near")).await?;
    for (bucket, _) in BUCKETS {
        for (size, ..) in SIZES {
            let target = Target::new(here.gateways()[..1].to_vec(), here.keys().clone(), bucket, size);
            sound(&load::fill(&target, size, 1).await)?;
        }
    }
    Ok(())
}

/// Creates a remote at `endpoint` and a bucket on it, both with this name.
async fn elsewhere(
    here: &Cluster,
    there: &Cluster,
    endpoint: &str,
    name: &str,
    flags: &[&str],
) -> Result<(), Box<dyn Error>> {
    let secret = here.dir().join("secret");
    std::fs::write(&secret, &there.keys().secret)?;
    let (endpoint, secret) = (format!("http://{endpoint}"), secret.display().to_string());
    let key = &there.keys().access;
    let add = ["remote", "add", name, "--endpoint", &endpoint, "--access-key", key, "--secret-key-file", &secret];
    for arguments in [&add[..], &[&["bucket", "create", name, "--on", name], flags].concat()] {
        let (code, said) = here.holdfast(0, arguments).await?;
        if code != Some(0) {
            return Err(format!("holdfast {arguments:?}: {said}").into());
        }
    }
    Ok(())
}

/// Prints the overhead of a gateway without a cache, by reading the same objects from the remote store directly and
/// through the gateway, with no added latency.
async fn overhead(here: &Cluster, there: &Cluster) -> Result<(), Box<dyn Error>> {
    elsewhere(here, there, &there.gateways()[0], "beside", &["--existing", "far"]).await?;
    for (size, warm, measured) in SIZES {
        let reads = (size, warm, 4 * measured);
        let direct = median(there, there.gateways().remove(0), "far", reads).await?;
        let through = median(here, here.gateways().remove(0), "beside", reads).await?;
        let title = format!("{}, a store on this machine, ms", size_name(size));
        println!("{title:40} direct   {direct:9.2}");
        println!(
            "{title:40} through  {through:9.2}  {:+.2} ms, {:.0} % of the throughput",
            through - direct,
            100.0 * direct / through
        );
    }
    Ok(())
}

async fn started(gateway: &mut Node) -> Result<(), Box<dyn Error>> {
    gateway.start()?;
    let ops = gateway.at(gateway.ports.ops);
    let ready = async || match plain::get(&ops, "/health/ready", None).await {
        Ok((status, _)) if status.is_success() => Ok(()),
        other => Err(format!("{other:?}")),
    };
    Ok(wait::until("the gateway", READY_WITHIN, ready).await?)
}

/// The median read latency of one object, in milliseconds.
async fn median(
    cluster: &Cluster,
    address: String,
    bucket: &str,
    (size, warm, measured): (u64, u64, u64),
) -> Result<f64, Box<dyn Error>> {
    let target = Target::new(vec![address], cluster.keys().clone(), bucket, size);
    let reads = |operations| Case {
        kind: Kind::Get,
        size,
        clients: 1,
        objects: 1,
        span: Duration::from_secs(60),
        operations: Some(operations),
    };
    sound(&load::run(&target, &reads(warm)).await)?;
    let outcome = load::run(&target, &reads(measured)).await;
    sound(&outcome)?;
    Ok(outcome.latency.value_at_quantile(0.5) as f64 / 1e3)
}

fn sound(outcome: &load::Outcome) -> Result<(), Box<dyn Error>> {
    match outcome.errors + outcome.wrong {
        0 => Ok(()),
        wrong => Err(format!("{wrong} responses were wrong: {:?}", outcome.first_error).into()),
    }
}

/// Runs the benchmark and writes the chart to `path`.
pub async fn draw(path: &Path) -> Result<(), Box<dyn Error>> {
    std::fs::write(path, run().await?)?;
    println!("drawn: {}", path.display());
    Ok(())
}
