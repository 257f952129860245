//! A whole move under readers and writers on three gateways: no request fails, and in the end every version is
//! compared.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use futures::future::try_join_all;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::rng::Rng;
use http::Method;

use super::{B, WITHIN, delete, get, list, pages, put, reads, versioning};
use crate::remote::{Test, add, client, done, must, one, refused, works};

/// Each has keys of its own, so it knows what they must hold.
const CLIENTS: usize = 4;

/// A key, and the seeds of its versions from the oldest on; `None`: a delete marker.
type Known = (String, Vec<Option<u64>>);

fn body(seed: u64) -> Vec<u8> {
    Rng::new(seed).bytes(if seed.is_multiple_of(50) { 100_000 } else { 8 + seed as usize % 2000 })
}

async fn write(client: &mut Raw, (key, versions): &mut Known, rng: &mut Rng) -> Test {
    let seed = rng.percent(85).then(|| rng.next_u64());
    versions.push(seed);
    done(client, seed.map_or(delete(key), |seed| put(key, body(seed)))).await.map(drop)
}

async fn read(client: &mut Raw, (key, versions): &Known) -> Test {
    match versions.last().copied().flatten() {
        Some(seed) => reads(client, get(key), body(seed)).await,
        None => refused(client, get(key), 404, "NoSuchKey").await,
    }
}

/// Until it is `over`; how many requests that were.
async fn work(mut gateways: Vec<Raw>, keys: &mut [Known], mut rng: Rng, over: &AtomicBool) -> Result<usize, Failure> {
    let (mut requests, mut pace) =
        (0, tokio::time::interval(std::time::Duration::from_micros(3_000_000 / keys.len() as u64)));
    while !over.load(Ordering::Relaxed) {
        pace.tick().await;
        requests += 1;
        let (client, at) = (&mut gateways[rng.below(3) as usize], rng.below(keys.len() as u64) as usize);
        match rng.below(10) {
            0..=2 => write(client, &mut keys[at], &mut rng).await?,
            3 => {
                let prefix = &keys[at].0[..keys[at].0.len() - 1];
                let listed =
                    xml::texts(&pages(client, list().query("prefix", prefix).query("max-keys", 6)).await?, "Key");
                let wanted = keys
                    .iter()
                    .filter(|(key, versions)| key.starts_with(prefix) && matches!(versions.last(), Some(Some(_))));
                must(wanted.map(|(key, _)| key).eq(&listed), format!("{prefix}: {listed:?}"))?;
            }
            _ => read(client, &keys[at]).await?,
        }
    }
    Ok(requests)
}

async fn compare(mut client: Raw, keys: &[Known]) -> Test {
    for known @ (key, versions) in keys {
        let all = pages(&mut client, Call::bucket(Method::GET, B).query("versions", "").query("prefix", key)).await?;
        let objects = xml::elements(&all, "Version");
        let counts = (objects.len(), objects.len() + xml::elements(&all, "DeleteMarker").len());
        must(counts == (versions.iter().flatten().count(), versions.len()), format!("{key}: {versions:?}, but {all}"))?;
        for (listed, seed) in objects.into_iter().zip(versions.iter().rev().flatten()) {
            reads(&mut client, get(key).query("versionId", xml::texts(listed, "VersionId").concat()), body(*seed))
                .await?;
        }
        read(&mut client, known).await?;
    }
    Ok(())
}

async fn moved_under_load(here: &mut Cluster, objects: usize) -> Test {
    let mut there = Cluster::start_with(one()).await?;
    add(here, &there.endpoint(0), there.keys()).await?;
    works(here, &["bucket", "create", B, "--on", "old"], "").await?;
    done(&mut client(here), versioning(B, "Enabled")).await?;
    let seeded = (0..CLIENTS).map(async |number| {
        let (mut theirs, mut rng) = (client(&there), Rng::new(number as u64));
        let mut keys: Vec<Known> = (0..objects / CLIENTS).map(|at| (format!("{number}/{at:05}"), Vec::new())).collect();
        for known in &mut keys {
            for _ in 0..=rng.below(3) {
                write(&mut theirs, known, &mut rng).await?;
            }
        }
        Ok::<_, Failure>(keys)
    });
    let mut all = try_join_all(seeded).await?;

    let (over, began) = (AtomicBool::new(false), Instant::now());
    let gateways = || here.gateways().iter().map(|at| Raw::new(at, here.keys().clone(), WITHIN)).collect();
    let clients: Vec<_> =
        all.iter_mut().zip(100..).map(|(keys, seed)| work(gateways(), keys, Rng::new(seed), &over)).collect();
    let operator = async {
        works(here, &["migrate", B], "").await?;
        works(here, &["migrate", "finish", B], "").await.inspect(|_| over.store(true, Ordering::Relaxed))
    };
    let (requests, report) = tokio::try_join!(try_join_all(clients), operator)?;
    let (took, requests) = (began.elapsed(), requests.iter().sum::<usize>());
    must(report["stage"] == "finished" && report["keys"] == objects, report.to_string())?;
    there.node(0).kill();
    try_join_all(all.iter().map(|keys| compare(client(here), keys))).await?;
    let compared: usize = all.iter().flatten().map(|(_, versions)| versions.len()).sum();
    must(report["versions"].as_u64() < Some(compared as u64), "nothing was written during the move")?;
    println!("FIGURE {objects} objects, {} versions moved in {took:.1?}", report["versions"]);
    println!("FIGURE {requests} requests meanwhile, none failed; {compared} versions compared");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn some_objects_move_under_load() {
    on_cluster(Options { shards: 2, ..Options::default() }, async |here: &mut Cluster| -> Test {
        moved_under_load(here, 160).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=long-migrate` runs it: it takes minutes"]
async fn ten_thousand_objects_move_under_load() {
    on_cluster(Options::default(), async |here: &mut Cluster| -> Test { moved_under_load(here, 10_000).await }).await;
}
