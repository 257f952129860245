//! A bucket is ruined with the real `aws` command line and an application's rights, and rewound.

use std::time::Duration;

use holdfast_tests::client::raw::{Call, expect, raw};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_text::timestamp;
use holdfast_wire::seam::Seams;
use http::{Method, StatusCode};
use serde_json::Value;
use tokio::process::Command;

use super::{Aws, Test};

/// The keys that exist at the time of the rewind. `d/renamed-to` and `d/created` are the other two of the nine.
const ORIGINALS: [&str; 7] =
    ["unchanged", "overwritten", "overwritten-twice", "deleted", "deleted-by-id", "recreated", "renamed-from"];
/// The cluster's time may lag by the delay of a heartbeat.
const CLOCK_MARGIN: Duration = Duration::from_secs(1);

async fn holdfast(cluster: &Cluster, code: i32, line: &str) -> Result<String, Failure> {
    match cluster.holdfast(0, &Vec::from_iter(line.split(' '))).await? {
        (Some(found), printed) if found == code => Ok(printed),
        (found, printed) => Err(Failure::new(format!("{line}: {found:?}: {printed}"))),
    }
}

/// Downloads the bucket, and compares it with the directory `original`.
async fn compare(aws: &Aws, bucket: &str) -> Test {
    aws.run(1, &["s3", "sync", &format!("s3://{bucket}"), bucket]).await?;
    let output = Command::new("diff").args(["-r", "original", bucket]).current_dir(&aws.dir).output().await?;
    assert!(output.status.success(), "{bucket}: {}", String::from_utf8_lossy(&output.stdout));
    Ok(())
}

/// Changes eight of the nine keys, each in another way.
async fn change_keys(cluster: &Cluster, aws: &Aws, bucket: &str) -> Test {
    let mut s3 = raw(cluster, 0);
    let call = |method, name: &str| Call::object(method, bucket, &format!("d/{name}"));

    let head = expect(&mut s3, call(Method::HEAD, "deleted-by-id"), StatusCode::OK).await?;
    let version = head.header("x-amz-version-id").unwrap_or("null");
    expect(&mut s3, call(Method::DELETE, "deleted-by-id").query("versionId", version), StatusCode::NO_CONTENT).await?;
    expect(&mut s3, call(Method::DELETE, "recreated"), StatusCode::NO_CONTENT).await?;
    for name in ["recreated", "overwritten-twice"] {
        expect(&mut s3, call(Method::PUT, name).body(b"encrypted".to_vec()), StatusCode::OK).await?;
    }
    let rename = call(Method::PUT, "renamed-to").query("renameObject", "");
    expect(&mut s3, rename.header("x-amz-rename-source", "d/renamed-from"), StatusCode::OK).await?;

    let exceptions = ["--exclude", "d/unchanged", "--exclude", "d/recreated", "--exclude", "d/renamed-to"];
    aws.run(0, &[&["s3", "sync", "--delete", "ruined", &format!("s3://{bucket}")][..], &exceptions[..]].concat())
        .await?;
    Ok(())
}

async fn ruin_and_rewind(cluster: &Cluster, aws: &Aws, bucket: &str) -> Test {
    holdfast(cluster, 0, &format!("bucket history {bucket} --days 7")).await?;
    let url = format!("s3://{bucket}");
    aws.run(0, &["s3", "sync", "original", &url]).await?;
    let to = timestamp::format_exact(Seams::real().clock.unix_millis());
    tokio::time::sleep(CLOCK_MARGIN).await;

    change_keys(cluster, aws, bucket).await?;
    let preview = holdfast(cluster, 0, &format!("rewind {bucket} --to {to}")).await?;
    assert!(
        preview.contains("3 keys restored, 3 replaced and 2 deleted") && !preview.contains("unchanged"),
        "{preview}"
    );

    let refusal = aws.run(2, &["s3", "rb", "--force", &url]).await.expect_err("the bucket was deleted").to_string();
    assert!(refusal.contains(if bucket == "plain" { "history" } else { "BucketNotEmpty" }), "{refusal}");

    let applied = holdfast(cluster, 0, &format!("rewind {bucket} --to {to} --apply")).await?;
    assert!(applied.contains("7 keys restored, 0 replaced and 0 deleted"), "{applied}");
    compare(aws, bucket).await?;
    let repeated = holdfast(cluster, 0, &format!("rewind {bucket} --to {to} --apply")).await?;
    assert!(repeated.contains("0 keys restored, 0 replaced and 0 deleted"), "{repeated}");

    let undo = applied.lines().find_map(|line| line.strip_prefix("To undo this rewind: holdfast "));
    let undone = holdfast(cluster, 0, undo.ok_or_else(|| Failure::new(applied.clone()))?).await?;
    assert!(undone.contains("0 keys restored, 0 replaced and 7 deleted"), "{undone}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ruined_bucket_is_rewound() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let aws = Aws::new(cluster)?;
        for (number, name) in ORIGINALS.into_iter().enumerate() {
            // Every other object is too large to be stored in the index.
            aws.file(&format!("original/d/{name}"), number as u64, [100, 100_000][number % 2])?;
        }
        for name in ["overwritten", "overwritten-twice", "created"] {
            aws.file(&format!("ruined/d/{name}"), 9, 33)?;
        }

        let mut s3 = raw(cluster, 0);
        for bucket in ["plain", "versioned"] {
            expect(&mut s3, Call::bucket(Method::PUT, bucket), StatusCode::OK).await?;
        }
        let enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".to_vec();
        expect(&mut s3, Call::bucket(Method::PUT, "versioned").query("versioning", "").body(enabled), StatusCode::OK)
            .await?;
        assert!(holdfast(cluster, 1, "rewind plain --to 1h").await?.contains("has no history"));

        for bucket in ["plain", "versioned"] {
            ruin_and_rewind(cluster, &aws, bucket).await?;
        }

        assert!(holdfast(cluster, 1, "rewind plain --to 1h").await?.contains("the earliest time is"));
        assert!(holdfast(cluster, 2, "rewind plain --to 2026-12-30T14:00:00").await?.contains("no time zone"));
        assert!(holdfast(cluster, 1, "bucket history plain --days 1").await?.contains("--shorten"));
        let history: Value = serde_json::from_str(&holdfast(cluster, 0, "bucket history plain -o json").await?)?;
        assert!(history["days"] == 7 && history["bytes"].as_u64() > Some(600_000), "{history}");
        let status = cluster.holdfast(0, &["cluster", "status"]).await?.1;
        assert!(status.contains("DAYS OF HISTORY"), "{status}");
        let is_of_plain =
            |sample: &str| sample.starts_with("holdfast_bucket_history_bytes{") && sample.contains("bucket=\"plain\"");
        let mut measured = 0.0;
        let mut of_plain = 0.0;
        for node in 0..cluster.nodes().count() {
            measured += cluster.metric(node, "holdfast_history_bytes").await?.unwrap_or(0.0);
            of_plain += cluster.samples(node, is_of_plain).await?.unwrap_or(0.0);
        }
        assert_eq!(Some(of_plain), history["bytes"].as_f64(), "{history}");
        assert!(measured > of_plain, "{measured} bytes in both histories, and {of_plain} in one");

        holdfast(cluster, 0, "bucket history plain --off").await?;
        let remove = async || holdfast(cluster, 0, "bucket remove plain").await.map_err(|error| error.to_string());
        holdfast_tests::wait::until("the history is erased", Duration::from_secs(60), remove).await?;
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_continued_rewind_with_ack_all_succeeds_only_once_every_voter_has_it() {
    on_cluster(Options::default(), async |cluster| -> Test {
        let mut s3 = raw(cluster, 0);
        let tags = "<Tags><Tag><Key>holdfast.ack</Key><Value>all</Value></Tag></Tags>";
        let configuration = format!("<CreateBucketConfiguration>{tags}</CreateBucketConfiguration>");
        expect(&mut s3, Call::bucket(Method::PUT, "vault").body(configuration.into_bytes()), StatusCode::OK).await?;
        holdfast(cluster, 0, "bucket history vault --days 7").await?;

        tokio::time::sleep(CLOCK_MARGIN).await;
        let to = timestamp::format_exact(Seams::real().clock.unix_millis());
        tokio::time::sleep(CLOCK_MARGIN).await;
        expect(&mut s3, Call::object(Method::PUT, "vault", "new").body(b"new".to_vec()), StatusCode::OK).await?;

        // The first attempt is committed by the majority, so the second finds no key to change.
        let rewind = format!("rewind vault --to {to} --apply");
        cluster.node(2).terminate(Duration::from_secs(60)).await?;
        holdfast(cluster, 1, &rewind).await?;
        expect(&mut s3, Call::object(Method::HEAD, "vault", "new"), StatusCode::NOT_FOUND).await?;
        let refusal = holdfast(cluster, 1, &rewind).await?;
        assert!(refusal.contains("not every voter"), "{refusal}");

        cluster.node(2).start()?;
        cluster.ready().await?;
        let continued = holdfast(cluster, 0, &rewind).await?;
        assert!(continued.contains("0 keys restored, 0 replaced and 0 deleted"), "{continued}");
        Ok(())
    })
    .await;
}
