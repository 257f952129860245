//! Tests failures of the directory and Redis cache tiers: clients must always read what was written.

use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_tests::client::plain;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::redis::RedisServer;
use holdfast_tests::rng::Rng;
use holdfast_tests::wait;
use http::Method;

type Test = Result<(), Failure>;

const LEN: usize = (3 << 20) + 12_345;
/// Longer than a tier's circuit breaker stays open.
const WITHIN: Duration = Duration::from_secs(60);

fn client(cluster: &Cluster) -> Raw {
    Raw::new(cluster.gateways()[0].clone(), cluster.keys().clone(), Duration::from_secs(30))
}

async fn put(cluster: &Cluster, body: &Bytes) -> Test {
    let reply = client(cluster).call(Call::object(Method::PUT, "bkt", "k").body(body.clone())).await?;
    if reply.status.is_success() { Ok(()) } else { Err(Failure::new(reply.text())) }
}

/// Reads the object and checks that it has this body.
async fn read(cluster: &Cluster, body: &Bytes) -> Test {
    let reply = client(cluster).call(Call::object(Method::GET, "bkt", "k")).await?;
    match reply.status.is_success() && reply.body == *body {
        true => Ok(()),
        false => Err(Failure::new(format!("{}: {} bytes, not what was written", reply.status, reply.body.len()))),
    }
}

/// A counter of one tier.
async fn count(cluster: &mut Cluster, what: &str, tier: &str) -> Result<u64, Failure> {
    let node = cluster.node(0);
    let (_, page) = plain::get(&node.at(node.ports.ops), "/metrics", None).await?;
    let line = format!("holdfast_cache_{what}_total{{tier=\"{tier}\"}} ");
    let value = page.lines().find_map(|found| found.strip_prefix(&line)?.parse().ok());
    value.ok_or_else(|| Failure::new(format!("no {line}")))
}

/// Reads repeatedly until a counter rises, because blocks are stored asynchronously and slow tiers are bypassed for a
/// while.
async fn read_until(cluster: &mut Cluster, body: &Bytes, what: &str, tier: &str) -> Test {
    harm_until(cluster, body, what, tier, || Ok(())).await
}

/// The same, but damages the cache before each read, because a block in flight to a tier would repair it.
async fn harm_until(cluster: &mut Cluster, body: &Bytes, what: &str, tier: &str, harm: impl Fn() -> Test) -> Test {
    let (before, began) = (count(cluster, what, tier).await?, Instant::now());
    while count(cluster, what, tier).await? == before {
        harm()?;
        read(cluster, body).await?;
        if began.elapsed() > WITHIN {
            return Err(Failure::new(format!("{what} of {tier} never rose")));
        }
    }
    Ok(())
}

/// Does something to every file of the folder, but for one that the gateway is replacing.
fn each_block(folder: &Path, work: impl Fn(&Path) -> io::Result<()>) -> Test {
    for file in std::fs::read_dir(folder)? {
        match work(&file?.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            done => done?,
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_stay_correct_when_cache_tiers_fail() {
    let redis = RedisServer::start_with(&["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"]);
    let directory = tempfile::tempdir().expect("a directory for the cache");
    let folder = directory.path().join("blocks");
    let setting = format!("{}:64MiB,{}", folder.display(), redis.url());
    let options =
        Options { nodes: 1, shards: 1, env: vec![("HOLDFAST_CACHE".to_owned(), setting)], ..Options::default() };
    on_cluster(options, async |cluster: &mut Cluster| -> Test {
        let mut rng = Rng::new(11);
        let [first, second] = [(); 2].map(|()| Bytes::from(rng.bytes(LEN)));
        client(cluster).call(Call::bucket(Method::PUT, "bkt")).await?;
        put(cluster, &first).await?;
        read_until(cluster, &first, "hits", "folder").await?;

        // A restart loses nothing of the folder.
        cluster.node(0).terminate(Duration::from_secs(30)).await?;
        cluster.node(0).start()?;
        cluster.ready().await?;
        read_until(cluster, &first, "hits", "folder").await?;
        let whole = || async {
            read(cluster, &first).await.unwrap_or_else(|failure| panic!("{failure}"));
            let blocks = std::fs::read_dir(&folder).map_err(|error| error.to_string())?.count();
            if blocks >= 4 { Ok(()) } else { Err(format!("{blocks} are there")) }
        };
        wait::until("every block in the folder", WITHIN, whole).await?;

        // Corrupt files are rejected, and Redis has the blocks too.
        let damage = || each_block(&folder, |path| File::options().write(true).open(path)?.set_len(1000));
        harm_until(cluster, &first, "unopened", "folder", damage).await?;
        harm_until(cluster, &first, "hits", "redis", damage).await?;

        // The directory is emptied, and Redis is overwritten.
        let empty = || each_block(&folder, |path| std::fs::remove_file(path));
        let forge = || {
            let script = b"local keys = redis.call('KEYS', '*') for _, key in ipairs(keys) do redis.call('APPEND', key, 'x') end return #keys";
            redis.command(&[b"EVAL", script, b"0"]);
            empty()
        };
        harm_until(cluster, &first, "unopened", "redis", forge).await?;

        // Redis hangs, then forgets everything.
        read_until(cluster, &first, "hits", "folder").await?;
        empty()?;
        redis.pause();
        let began = Instant::now();
        for _ in 0..10 {
            read(cluster, &first).await?;
        }
        println!("ten reads while Redis hangs take {:?}", began.elapsed());
        redis.resume();
        redis.command(&[b"FLUSHALL"]);
        read(cluster, &first).await?;

        // All tiers have the old object.
        read_until(cluster, &first, "hits", "folder").await?;
        put(cluster, &second).await?;
        for _ in 0..5 {
            read(cluster, &second).await?;
        }
        Ok(())
    })
    .await;
}
