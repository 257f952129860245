//! The model of a moving bucket is an ordinary one that gets the same requests: clients must not be able to tell them
//! apart.

use futures::future::try_join_all;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::rng::Rng;
use http::Method;

use super::{finish, migrate, other_store, pages, report_says, versioning};
use crate::remote::{Test, client, done, must, one};

/// A bucket, and the client that uses it.
type Side = (Raw, String);

fn key(rng: &mut Rng) -> String {
    format!("{}{}", rng.pick(&["", "a/", "a/b/", "c/", "d/", "e/", "f/"]), rng.pick(&["k", "k0", "m", "z"]))
}

/// A listing without what may differ: ids, times, and where pages end.
async fn listed(
    (client, bucket): &mut Side,
    versions: bool,
    (prefix, delimiter, limit): (&str, &str, u64),
) -> Result<String, Failure> {
    let call = Call::bucket(Method::GET, bucket)
        .query("prefix", prefix)
        .query("delimiter", delimiter)
        .query("max-keys", limit);
    let all = pages(client, if versions { call.query("versions", "") } else { call.query("list-type", 2) }).await?;
    let entries = ["Contents", "Version", "DeleteMarker", "CommonPrefixes"]
        .into_iter()
        .flat_map(|name| xml::elements(&all, name));
    let facts = |entry| {
        ["Key", "Prefix", "ETag", "IsLatest"].map(|name| xml::text(entry, name).unwrap_or_default()).join(" ") + "\n"
    };
    Ok(entries.map(facts).collect())
}

/// Does what the seed says, of the first so many kinds of things; tells what came of it.
async fn act(side: &mut Side, seed: u64, kinds: u64) -> Result<String, Failure> {
    let (mut rng, bucket) = (Rng::new(seed), side.1.clone());
    let (name, kind) = (key(&mut rng), rng.below(kinds));
    let call = |method| Call::object(method, &bucket, &name);
    let write = call(Method::PUT).body(seed.to_string());
    let call = match kind {
        0..=2 => write.header("x-amz-tagging", format!("seed={seed}")),
        3..=5 => call(Method::DELETE),
        6 => call(Method::GET),
        7 => call(Method::GET).query("tagging", ""),
        8 => call(Method::DELETE).query("tagging", ""),
        9 => write.header("if-none-match", "*"),
        10 => write.header("if-match", side.0.call(call(Method::HEAD)).await?.header("etag").unwrap_or("\"none\"")),
        11 => call(Method::PUT).header("x-amz-copy-source", format!("{bucket}/{}", key(&mut rng))),
        12..=14 => {
            let all =
                pages(&mut side.0, Call::bucket(Method::GET, &bucket).query("versions", "").query("prefix", &name))
                    .await?;
            let mut entries = [xml::elements(&all, "Version"), xml::elements(&all, "DeleteMarker")].concat();
            entries.retain(|entry| xml::text(entry, "Key").as_ref() == Some(&name));
            entries.push("<VersionId>null</VersionId>");
            let id = xml::texts(rng.pick::<&str>(&entries), "VersionId").concat();
            let bulk = format!("<Delete><Object><Key>{name}</Key><VersionId>{id}</VersionId></Object></Delete>");
            match kind {
                12 => call(Method::GET).query("versionId", id),
                13 => call(Method::DELETE).query("versionId", id),
                _ => Call::bucket(Method::POST, &bucket).query("delete", "").body(bulk),
            }
        }
        _ => {
            let query = (*rng.pick(&["", "", "a/", "k"]), *rng.pick(&["", "/"]), 2 + rng.below(9));
            return Ok(format!("{query:?}\n{}", listed(side, kind == 15, query).await?));
        }
    };
    let shows = call.method == Method::GET;
    let reply = side.0.call(call).await?;
    let body =
        if shows && reply.status.is_success() { reply.text() } else { xml::texts(&reply.text(), "Code").concat() };
    Ok(format!("kind {kind} on {name}: {} {body}", reply.status))
}

async fn alike([moved, twin]: &mut [Side; 2], rng: &mut Rng, steps: usize, kinds: u64) -> Test {
    for _ in 0..steps {
        let seed = rng.next_u64();
        let (got, wanted) = tokio::try_join!(act(moved, seed, kinds), act(twin, seed, kinds))?;
        must(got == wanted, format!("{}: {got}\ninstead of {wanted}", moved.1))?;
    }
    for (versions, delimiter) in [(true, ""), (false, ""), (false, "/")] {
        let (got, wanted) = tokio::try_join!(
            listed(moved, versions, ("", delimiter, 7)),
            listed(twin, versions, ("", delimiter, 1000))
        )?;
        must(got == wanted, format!("{}: {got}\ninstead of {wanted}", moved.1))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_cannot_tell_a_moving_bucket_from_its_twin() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (mut there, front) = other_store(here).await?;
        let (mut pairs, mut rng) = (Vec::new(), Rng::new(1));
        for (name, statuses) in
            [("plain", &[][..]), ("enabled", &["Enabled"]), ("suspended", &["Enabled", "Suspended"])]
        {
            let mut pair = [(client(&there), name.to_owned()), (client(here), format!("{name}-twin"))];
            for (client, bucket) in &mut pair {
                done(client, Call::bucket(Method::PUT, bucket)).await?;
            }
            alike(&mut pair, &mut rng, 30, 3).await?;
            for status in statuses {
                for (client, bucket) in &mut pair {
                    done(client, versioning(bucket, status)).await?;
                }
                alike(&mut pair, &mut rng, 40 / statuses.len(), 5).await?;
            }
            migrate(here, &[name, "--from", "old", "--no-wait"]).await?;
            pair[0].0 = client(here);
            pairs.push(pair);
        }
        for pair in &mut pairs {
            report_says(here, &pair[0].1, |report| report["stage"] == "copying").await?;
            alike(pair, &mut rng, 60, 17).await?;
            must(migrate(here, &["status", &pair[0].1]).await?["keys"] == 0, "the copy was to be held up")?;
        }
        let (code, said) = here.holdfast(0, &["cluster", "split", "1"]).await?;
        must(code == Some(0), said)?;
        front.play(&[]);
        try_join_all(pairs.iter_mut().map(async |pair| alike(pair, &mut Rng::new(2), 20, 17).await)).await?;
        for pair in &pairs {
            finish(here, &pair[0].1).await?;
        }
        there.node(0).kill();
        try_join_all(pairs.iter_mut().map(async |pair| alike(pair, &mut Rng::new(3), 20, 17).await)).await.map(drop)
    })
    .await;
}
