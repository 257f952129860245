//! Rollbacks of a primary in states that could hide them. Each bucket is one case, and all share one snapshot.

use std::time::Duration;

use holdfast_tests::client::raw::Call;
use holdfast_tests::failure::Failure;
use holdfast_tests::proxy::{LinkConditions, Relay};
use holdfast_tests::sites::{SETTLES_WITHIN, Sites};
use holdfast_tests::wait;
use http::Method;
use tokio::time::sleep;

use super::snapshot::DiskSnapshot;
use super::{equal_versions, get, on_sites, put, reads, small, versions, write};
use crate::events::single;
use crate::remote::{Test, done, must};

/// Its standby is deleted and created again after the snapshot.
const REBUILT: &str = "rebuilt";
/// A parked key keeps its recovery point from advancing.
const PARKED: &str = "parked";
/// The snapshot is taken while its report waits for the standby.
const REPORTING: &str = "reporting";
/// East is its standby in the snapshot, and its primary afterwards.
const SWAPPED: &str = "swapped";
/// Both histories give the same IDs to versions with a compliance retention.
const LOCKED: &str = "locked";
/// The number of those versions in each history.
const LOCKED_VERSIONS: usize = 8;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_state_of_a_bucket_hides_the_rollback_of_its_primary() {
    // West has no master key, so it refuses encrypted objects.
    let east = single(1, &[("HOLDFAST_ENCRYPTION_KEYS", "east:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=")]);
    on_sites(east, small(), async |sites| -> Test {
        sites.connect("rebuilt,parked,swapped,locked").await?;
        let (link, ..) = tokio::try_join!(
            block_a_report(sites),
            park_a_key(sites),
            make_east_the_standby(sites),
            pair(sites, REBUILT),
            pair(sites, LOCKED),
        )?;
        sites.cut();
        let snapshot = DiskSnapshot::take(&mut sites.east).await?;

        link.heal();
        let lost = write_locked(sites, "2091-01-01T00:00:00Z", "lost").await?;
        // A pass begins with an announcement, whose time is in whole seconds.
        sleep(Duration::from_secs(1)).await;
        let announce = async |bucket: &str| {
            write_new(sites, bucket).await?;
            sites.east.attempt(&format!("replicate verify {bucket}")).await.map(drop)
        };
        tokio::try_join!(
            rebuild_standby(sites),
            make_east_the_primary(sites),
            announce(PARKED),
            announce(REPORTING),
            announce(LOCKED),
        )?;
        sites.cut();
        snapshot.restore(&mut sites.east).await?;

        let stranded = write_locked(sites, "2090-01-01T00:00:00Z", "stranded").await?;
        must(stranded.iter().any(|id| lost.contains(id)), format!("no ID is in both {lost:?} and {stranded:?}"))?;
        two_standbys(sites).await?;
        shared_ids(sites).await?;
        for bucket in [REBUILT, PARKED, REPORTING] {
            is_fenced(sites, bucket).await?;
        }
        for bucket in [REBUILT, PARKED, REPORTING, SWAPPED, LOCKED] {
            reads(&mut sites.west.client(), get(bucket, "k"), "new").await?;
        }
        Ok(())
    })
    .await;
}

async fn pair(sites: &Sites, bucket: &str) -> Test {
    let is_locked = (bucket == LOCKED).to_string();
    let create = Call::bucket(Method::PUT, bucket).header("x-amz-bucket-object-lock-enabled", &is_locked);
    done(&mut sites.east.client(), create).await?;
    sites.pair(bucket, bucket).await?;
    sites.east.drained(bucket).await.map(drop)
}

/// Gives [`REPORTING`] a link of its own, and returns it when it has held a request back. The bucket has no changes, so
/// that request is of a report.
async fn block_a_report(sites: &Sites) -> Result<Relay, Failure> {
    let (link, key) = (Relay::start(sites.west.cluster.gateways()).await?, &sites.west.partner_keys.access);
    let remote = format!("--endpoint {} --access-key {key} --secret-key-file west.secret", link.endpoint());
    sites.east.run(&format!("remote add slow {remote} --for reporting")).await?;
    done(&mut sites.east.client(), Call::bucket(Method::PUT, REPORTING)).await?;
    sites.west.run(&format!("bucket create reporting --standby-of east/reporting --key {key}")).await?;
    sites.east.run("replicate start reporting --to slow").await?;
    sites.east.drained(REPORTING).await?;
    link.set(LinkConditions::SHUT);
    let probe = async || if link.counts().kept() > 0 { Ok(()) } else { Err("no request".to_owned()) };
    wait::until("a report", SETTLES_WITHIN, probe).await?;
    Ok(link)
}

async fn park_a_key(sites: &Sites) -> Test {
    pair(sites, PARKED).await?;
    let mut east = sites.east.client();
    done(&mut east, put(PARKED, "encrypted", "").header("x-amz-server-side-encryption", "AES256")).await?;
    // A refused change is parked only while others succeed.
    let probe = async || {
        done(&mut east, put(PARKED, "other", "")).await.map_err(|it| it.to_string())?;
        let status = sites.east.replication(PARKED).await?;
        if status["parked"] == 1 { Ok(()) } else { Err(status.to_string()) }
    };
    Ok(wait::until("a parked key", SETTLES_WITHIN, probe).await?)
}

async fn make_east_the_standby(sites: &Sites) -> Test {
    pair(sites, SWAPPED).await?;
    sites.east.run("replicate demote swapped").await?;
    sites.west.run("replicate promote swapped").await.map(drop)
}

async fn make_east_the_primary(sites: &Sites) -> Test {
    sites.west.drained(SWAPPED).await?;
    sites.west.run("replicate demote swapped").await?;
    sites.east.run("replicate promote swapped").await?;
    write_new(sites, SWAPPED).await
}

async fn rebuild_standby(sites: &Sites) -> Test {
    sites.west.run("replicate stop rebuilt --force --yes").await?;
    done(&mut sites.west.client(), Call::bucket(Method::DELETE, REBUILT)).await?;
    sites.pair(REBUILT, REBUILT).await?;
    write_new(sites, REBUILT).await?;
    sites.east.drained(REBUILT).await.map(drop)
}

/// Writes the object that the rollback loses, and waits until west has it.
async fn write_new(sites: &Sites, bucket: &str) -> Test {
    done(&mut sites.east.client(), put(bucket, "k", "new")).await?;
    let mut west = sites.west.client();
    let probe = async || reads(&mut west, get(bucket, "k"), "new").await.map_err(|it| it.to_string());
    Ok(wait::until("the new object", SETTLES_WITHIN, probe).await?)
}

/// Makes the first writes after a restart, so that their log indexes depend only on the snapshot, and heals the link.
async fn write_locked(sites: &Sites, until: &str, body: &'static str) -> Result<Vec<String>, Failure> {
    let (mut east, mut ids) = (sites.east.client(), Vec::new());
    for _ in 0..LOCKED_VERSIONS {
        let call = put(LOCKED, "retained", body).header("x-amz-object-lock-mode", "COMPLIANCE");
        ids.push(write(&mut east, call.header("x-amz-object-lock-retain-until-date", until)).await?);
    }
    sites.heal();
    Ok(ids)
}

async fn is_fenced(sites: &Sites, bucket: &str) -> Test {
    let status = sites.east.until(bucket, "the fence", |status| status["role"] == "fenced").await?;
    must(status["error"].as_str().is_some_and(|error| error.contains("ahead")), status.to_string())
}

/// Neither site has handed over to the other. Forcing the older one fences the newer, which then names what it has.
async fn two_standbys(sites: &Sites) -> Test {
    for site in [&sites.east, &sites.west] {
        let (code, output) = site.attempt("replicate promote swapped").await?;
        must(code == Some(1) && output.contains("has not handed over"), output)?;
    }
    sites.east.run("replicate promote swapped --force").await?;
    sites.west.until(SWAPPED, "the fence", |status| status["role"] == "fenced").await?;
    let (code, output) = sites.west.attempt("replicate demote swapped").await?;
    must(code == Some(1) && output.contains("only at this site"), output)
}

/// West's longer retention is that of another write, so east's versions must be moved, or they would stay for ever.
async fn shared_ids(sites: &Sites) -> Test {
    is_fenced(sites, LOCKED).await?;
    let at_west = versions(&mut sites.west.client(), LOCKED).await?;
    sites.west.run("replicate promote locked --force").await?;
    let output = sites.east.run("replicate demote locked --keep-in kept").await?;
    must(output.contains(&format!("moved there with their compliance retention: {LOCKED_VERSIONS}")), output)?;
    reads(&mut sites.east.client(), get("kept", "retained"), "stranded").await?;
    sites.west.drained(LOCKED).await?;
    assert_eq!(equal_versions(sites, LOCKED, LOCKED).await?, at_west);
    Ok(())
}
