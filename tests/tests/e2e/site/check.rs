//! `holdfast site check` finds each fault that would spoil a failover, and changes nothing.

use std::io::Write;

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site, Sites};
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::wait;
use http::Method;
use serde_json::Value;

use super::{BUCKET, create, create_filled, in_sync, on_sites, pair, restart, says};
use crate::disk::Small;
use crate::remote::{MIB, Test, done, must};
use crate::replication::kms::{under_key, with_keys};
use crate::replication::{delete, put, small};
use crate::scrub::{blobs, flip};

const READY: &str = "holdfast_site_failover_ready";

/// Repeats the check until it exits with `code` and prints all of `parts`. A circuit breaker or a heartbeat may lag.
async fn comes_to_say(site: &Site, code: i32, parts: &[&str]) -> Test {
    let probe = async || says(site, "site check", code, parts).await.map(drop).map_err(|it| it.to_string());
    Ok(wait::until("the result of the check", SETTLES_WITHIN, probe).await?)
}

async fn metric_comes_to(site: &Site, expected: f64) -> Test {
    let probe = async || match site.cluster.metric(0, READY).await {
        Ok(Some(value)) if value == expected => Ok(()),
        other => Err(format!("{other:?}")),
    };
    Ok(wait::until(&format!("{READY} {expected}"), SETTLES_WITHIN, probe).await?)
}

async fn passes(site: &Site) -> Result<Value, Failure> {
    in_sync(site).await?;
    site.json("site check").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_check_finds_a_broken_link_a_quota_and_an_unpaired_bucket() {
    on_sites(small(), small(), async |sites| -> Test {
        let (east, west) = (&sites.east, &sites.west);
        says(east, "site check", 1, &["not paired"]).await?;
        assert_eq!(east.cluster.metric(0, READY).await?, None);
        pair(sites, "--exclude scratch").await?;
        // Nobody has run the command yet.
        metric_comes_to(east, 1.0).await?;
        says(west, "site check", 1, &["primary", "east"]).await?;

        create_filled(&mut east.client(), BUCKET, "nine byte").await?;
        done(&mut east.client(), create("scratch")).await?;
        let report = passes(east).await?;
        assert_eq!((&report["ready"], &report["buckets"]), (&true.into(), &1.into()), "{report}");
        assert_eq!((&report["objects_compared"], &report["bytes_compared"]), (&1.into(), &9.into()), "{report}");
        must(report["warnings"].to_string().contains("scratch"), report.to_string())?;

        east.run("bucket quota photos --bytes 8").await?;
        in_sync(east).await?;
        says(east, "site check", 0, &["Warning: bucket photos", "a quota of 8"]).await?;
        east.run("bucket quota photos --bytes 9").await?;
        let report = passes(east).await?;
        must(report["warnings"].to_string().contains("90 % of its quota"), report.to_string())?;

        std::fs::write(east.cluster.dir().join("root.secret"), &west.cluster.keys().secret)?;
        let credentials = format!("--access-key {} --secret-key-file root.secret", west.cluster.keys().access);
        east.run(&format!("remote add store --endpoint {} {credentials}", west.relay.endpoint())).await?;
        east.run("bucket create faraway --on store --existing photos").await?;
        says(east, "site check", 1, &["faraway", "remote store"]).await?;
        metric_comes_to(east, 0.0).await?;
        east.run("site exclude faraway").await?;
        passes(east).await?;
        metric_comes_to(east, 1.0).await?;

        // Only the way back is broken, which replication itself never notices.
        east.relay.cut();
        says(east, "site check", 1, &["remote \"east\""]).await?;
        says(east, "site demote", 1, &["remote \"east\""]).await?;
        sites.heal();
        comes_to_say(east, 0, &[]).await?;
        west.relay.cut();
        says(east, "site check", 1, &["cannot reach"]).await?;

        let status = east.admin("/v1/site").await.map_err(Failure::new)?;
        assert_eq!((&status["role"], &status["era"]), (&"primary".into(), &0.into()), "{status}");
        done(&mut east.client(), delete(BUCKET, "k")).await.map(drop)
    })
    .await;
}

/// Restarts west with the key ring of these options.
async fn change_keys(sites: &mut Sites, options: Options) -> Test {
    sites.west.cluster.node(0).env.extend(options.env);
    restart(&mut sites.west).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_check_finds_unusable_keys_damaged_data_and_parked_changes() {
    let west_keys = || with_keys('W', &["west", "hr"]);
    on_sites(with_keys('E', &["east", "hr", "lonely"]), west_keys(), async |sites| -> Test {
        let mut east = sites.east.client();
        done(&mut east, create(BUCKET)).await?;
        done(&mut east, put(BUCKET, "large", vec![7; MIB]).header("x-amz-server-side-encryption", "AES256")).await?;
        done(&mut east, under_key(put(BUCKET, "payroll", "secret"), "alias/hr")).await?;
        pair(sites, "").await?;
        assert_eq!(passes(&sites.east).await?["objects_compared"], 2);

        // The key is missing, and then has the right name but other bytes. No sample is needed to find either.
        for ring in [with_keys('W', &["west"]), with_keys('W', &["west", "unused", "hr"])] {
            change_keys(sites, ring).await?;
            comes_to_say(&sites.east, 1, &["key \"hr\"", "cannot be read at the standby"]).await?;
            let output = says(&sites.east, "site check --sample 0", 1, &["key \"hr\"", "payroll"]).await?;
            must(!output.contains("large"), output)?;
        }
        change_keys(sites, west_keys()).await?;
        comes_to_say(&sites.east, 0, &[]).await?;

        let files = blobs(&mut sites.west.cluster, 0);
        must(files.len() == 1, format!("west has the blobs {files:?}"))?;
        flip(&files[0], 500_000)?;
        let output = says(&sites.east, "site check", 1, &["\"large\"", "cannot be read at the standby"]).await?;
        must(!output.contains("payroll"), output)?;
        done(&mut east, delete(BUCKET, "large")).await?;

        done(&mut east, under_key(put(BUCKET, "stranded", "secret"), "lonely")).await?;
        // A refused change is parked only while others succeed.
        let probe = async || {
            done(&mut sites.east.client(), put(BUCKET, "other", "")).await.map_err(|error| error.to_string())?;
            let status = sites.east.replication(BUCKET).await?;
            if status["parked"] == 1 { Ok(()) } else { Err(status.to_string()) }
        };
        wait::until("a parked key", SETTLES_WITHIN, probe).await?;
        says(&sites.east, "site check", 1, &[BUCKET, "parked"]).await.map(drop)
    })
    .await;
}

fn with_settings(mut options: Options, settings: &[(&str, &str)]) -> Options {
    options.env.extend(settings.iter().map(|(name, value)| (format!("HOLDFAST_{name}"), (*value).to_owned())));
    options
}

/// `PutBucketEncryption` with a key of the KMS.
fn encrypt_with(bucket: &str, key: &str) -> Call {
    let default = format!("<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>{key}</KMSMasterKeyID>");
    let rule =
        format!("<Rule><ApplyServerSideEncryptionByDefault>{default}</ApplyServerSideEncryptionByDefault></Rule>");
    let document = format!("<ServerSideEncryptionConfiguration>{rule}</ServerSideEncryptionConfiguration>");
    Call::bucket(Method::PUT, bucket).query("encryption", "").body(document)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_settings_fail_the_check_and_shared_faults_do_not_prevent_a_switch() {
    let east = [("S3_DOMAINS", "s3.example"), ("OTHER_REGIONS", "eu-west-1"), ("SIGNATURE_V2", "true")];
    let east = with_settings(with_keys('E', &["east", "lonely"]), &east);
    let west = with_settings(with_keys('W', &["west"]), &[("BACKGROUND", "false"), ("SIGNATURE_V2", "false")]);
    on_sites(east, west, async |sites| -> Test {
        let east = &sites.east;
        create_filled(&mut east.client(), BUCKET, "nine byte").await?;
        pair(sites, "").await?;
        let parts = ["\"s3.example\"", "\"eu-west-1\"", "signature-v2", "no gateway of the standby runs background"];
        comes_to_say(east, 1, &parts).await?;

        done(&mut east.client(), encrypt_with(BUCKET, "lonely")).await?;
        says(east, "site demote", 1, &[BUCKET, "fails at the standby"]).await?;

        done(&mut east.client(), encrypt_with(BUCKET, "mistyped")).await?;
        east.run("bucket quota photos --bytes 8").await?;
        says(east, "site demote", 0, &["fails at both sites", "\"s3.example\"", "Demoted"]).await.map(drop)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_without_room_fails_the_check_and_the_demotion() {
    let Some(disk) = Small::mount(256).ok().flatten() else {
        return skip(Need::Mount, "a full standby", &"mounting a tmpfs takes root");
    };
    let west = Options { data: vec![(0, disk.0.path().join("data"))], ..small() };
    on_sites(small(), west, async |sites| -> Test {
        create_filled(&mut sites.east.client(), BUCKET, "data").await?;
        pair(sites, "").await?;
        passes(&sites.east).await?;
        let ballast = disk.0.path().join("ballast");
        let mut file = std::fs::File::create(&ballast)?;
        must((0..256).any(|_| file.write_all(&vec![0; MIB]).is_err()), "the disk did not fill up")?;
        // The root group can still write, so only the heartbeats show the fault.
        file.set_len(file.metadata()?.len() - 4 * MIB as u64)?;
        comes_to_say(&sites.east, 1, &["full", "n1"]).await?;
        says(&sites.east, "site demote", 1, &["full", "n1"]).await?;
        file.set_len(0)?;
        comes_to_say(&sites.east, 0, &[]).await
    })
    .await;
}
