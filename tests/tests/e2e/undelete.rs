//! Deleted or overwritten objects of any size in an unversioned bucket can be restored through any node, even after all
//! processes were killed. The simulation and `replica/src/index` test their expiry.

mod refusals;
mod row_limit;

use std::time::Duration;

use holdfast_tests::client::raw::{Call, expect, raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::{body, wait};
use http::{Method, StatusCode};
use serde_json::Value;

type Test = Result<(), Failure>;

/// Too large to travel in the log.
const LARGE: usize = 300_000;

/// Runs `holdfast undelete`, which must succeed; its JSON.
async fn undelete(cluster: &Cluster, at: usize, args: &[&str]) -> Result<Value, Failure> {
    let args = [&["undelete"], args, &["-o", "json"]].concat();
    match cluster.holdfast(at, &args).await? {
        (Some(0), printed) => Ok(serde_json::from_str(&printed)?),
        (code, printed) => Err(Failure::new(format!("{args:?}: {code:?}: {printed}"))),
    }
}

fn column(rows: &Value, name: &str) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    rows.as_array().into_iter().flatten().map(|row| text(&row[name])).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undelete_restores_objects_with_their_data() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let mut s3 = raw(cluster, 0);
        expect(&mut s3, Call::bucket(Method::PUT, "bkt"), StatusCode::OK).await?;
        let (large, small) = (body::make(1, LARGE), body::make(2, 100));
        let put = |key: &str, bytes: &[u8]| Call::object(Method::PUT, "bkt", key).body(bytes.to_vec());
        expect(&mut s3, put("d/large", &large), StatusCode::OK).await?;
        expect(&mut s3, put("d/small", &small), StatusCode::OK).await?;
        expect(&mut s3, put("d/small", b"overwritten by mistake"), StatusCode::OK).await?;
        expect(&mut s3, put("e/kept", b"kept"), StatusCode::OK).await?;
        for key in ["d/large", "e/kept"] {
            expect(&mut s3, Call::object(Method::DELETE, "bkt", key), StatusCode::NO_CONTENT).await?;
        }
        let usage = cluster.holdfast(0, &["bucket", "usage", "bkt", "-o", "json"]).await?.1;
        let usage: Value = serde_json::from_str(&usage)?;
        assert_eq!(usage[0]["objects"], 1, "what is gone counts for nothing: {usage}");

        // This also works when only the disks have survived.
        (0..3).for_each(|at| cluster.node(at).kill());
        for at in 0..3 {
            cluster.node(at).start()?;
        }
        cluster.ready().await?;
        let mut s3 = raw(cluster, 1);
        let gone = undelete(cluster, 1, &["bkt", "--list"]).await?;
        assert_eq!(column(&gone, "key"), ["d/large", "d/small", "e/kept"], "{gone}");
        assert_eq!(column(&gone, "why"), ["deleted", "overwritten", "deleted"], "{gone}");
        assert_eq!(column(&gone, "replaced"), ["false", "true", "false"], "{gone}");
        assert_eq!(column(&undelete(cluster, 2, &["bkt", "--prefix", "e/", "--list"]).await?, "key"), ["e/kept"]);

        let (code, printed) =
            cluster.holdfast(2, &["undelete", "bkt", "d/large", "d/small", "nothing", "-o", "json"]).await?;
        let (back, said) = printed.split_once("holdfast: ").unwrap_or((&printed, ""));
        assert!(code == Some(1) && said.contains("2 of 3 objects were not restored"), "{code:?}: {printed}");
        let back: Value = serde_json::from_str(back)?;
        assert_eq!(column(&back, "back"), ["true", "false", "false"], "{back}");
        let got = expect(&mut s3, Call::object(Method::GET, "bkt", "d/large"), StatusCode::OK).await?;
        assert!(got.body == large, "other bytes came back");
        let back = undelete(cluster, 0, &["bkt", "d/small", "--replace"]).await?;
        assert_eq!(column(&back, "back"), ["true"], "{back}");
        assert!(expect(&mut s3, Call::object(Method::GET, "bkt", "d/small"), StatusCode::OK).await?.body == small);
        let back = undelete(cluster, 0, &["bkt", "--prefix", ""]).await?;
        assert_eq!(column(&back, "key"), ["e/kept"], "what its key has no object for: {back}");
        assert_eq!(expect(&mut s3, Call::object(Method::GET, "bkt", "e/kept"), StatusCode::OK).await?.body, "kept");
        let (code, printed) = cluster.holdfast(0, &["undelete", "no-such-bucket"]).await?;
        assert_eq!(code, Some(1), "{printed}");

        let kept = || async {
            let metric = cluster.metric(0, "holdfast_undelete_objects").await.map_err(|error| error.to_string())?;
            if metric == Some(1.0) { Ok(()) } else { Err(format!("{metric:?}")) }
        };
        wait::until("only the overwritten one that was replaced in turn", Duration::from_secs(20), kept).await?;
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_with_more_versions_than_a_page_hides_no_other_key() {
    on_cluster(Options { nodes: 1, ..Options::default() }, async |cluster| -> Test {
        let mut s3 = raw(cluster, 0);
        expect(&mut s3, Call::bucket(Method::PUT, "bkt"), StatusCode::OK).await?;
        let writers = (0..16).map(|_| raw(cluster, 0)).map(async |mut s3| -> Test {
            for _ in 0..64 {
                expect(&mut s3, Call::object(Method::PUT, "bkt", "app/lock"), StatusCode::OK).await?;
            }
            Ok(())
        });
        futures::future::try_join_all(writers).await?;
        let keys = ["app/a", "app/y", "app/z"];
        for key in keys {
            expect(&mut s3, Call::object(Method::PUT, "bkt", key), StatusCode::OK).await?;
            expect(&mut s3, Call::object(Method::DELETE, "bkt", key), StatusCode::NO_CONTENT).await?;
        }

        assert_eq!(column(&undelete(cluster, 0, &["bkt", "--list"]).await?, "key").len(), 1023 + keys.len());
        assert_eq!(column(&undelete(cluster, 0, &["bkt", "--prefix", "app/"]).await?, "key"), keys);
        let replaced = undelete(cluster, 0, &["bkt", "--prefix", "app/", "--replace"]).await?;
        assert_eq!(column(&replaced, "key"), ["app/lock"], "a key that spans two pages is restored once");
        Ok(())
    })
    .await;
}
