//! Rollbacks that the announcements do not reveal.

use holdfast_tests::client::checked;
use holdfast_tests::client::raw::Call;
use holdfast_tests::sites::{SETTLES_WITHIN, Sites};
use holdfast_tests::wait;
use http::Method;

use super::snapshot::DiskSnapshot;
use super::{PRIMARY, get, on_sites, put, reads, small};
use crate::events::single;
use crate::remote::{Test, done, must};
use crate::site::comes_to;

/// The rollback loses the extension of a lock, and a client then extends it by less.
const LOCKED: &str = "locked";
/// The rollback loses a rename, and a client then renames a newer object onto the same key.
const RENAMED: &str = "renamed";

fn retain_until(year: u32) -> Call {
    let date = format!("<RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate>");
    let document = format!("<Retention><Mode>GOVERNANCE</Mode>{date}</Retention>");
    Call { path: get(LOCKED, "k").path, ..checked::document(Method::PUT, LOCKED, "retention", document) }
}

fn rename(from: &str) -> Call {
    put(RENAMED, "dir/target", "").query("renameObject", "").header("x-amz-rename-source", from)
}

async fn pair(sites: &Sites, bucket: &str) -> Test {
    sites.pair(bucket, bucket).await?;
    let status = sites.west.until(bucket, "a recovery point", |status| status["complete_until"].is_string());
    status.await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_primary_that_has_lost_one_change_sends_nothing() {
    on_sites(small(), small(), async |sites| -> Test {
        let mut east = sites.east.client();
        let mut west = sites.west.client();
        let retention = get(LOCKED, "k").query("retention", "");
        sites.connect("locked,renamed").await?;
        done(&mut east, Call::bucket(Method::PUT, LOCKED).header("x-amz-bucket-object-lock-enabled", "true")).await?;
        for call in [
            Call::bucket(Method::PUT, RENAMED),
            put(LOCKED, "k", ""),
            put(RENAMED, "dir/first", "first"),
            rename("dir/first"),
            put(RENAMED, "dir/old", "old"),
        ] {
            done(&mut east, call).await?;
        }
        tokio::try_join!(pair(sites, LOCKED), pair(sites, RENAMED))?;

        // The next announcements are ten seconds away.
        let snapshot = DiskSnapshot::take_live(&mut sites.east)?;
        done(&mut east, retain_until(2099)).await?;
        done(&mut east, rename("dir/old")).await?;
        comes_to(&mut west, retention.clone(), 200, "2099").await?;
        comes_to(&mut west, get(RENAMED, "dir/target"), 200, "old").await?;
        sites.cut();
        snapshot.restore(&mut sites.east).await?;

        // These writes pass the log indexes of the lost ones.
        let mut east = sites.east.client();
        for _ in 0..20 {
            done(&mut east, put(RENAMED, "dir/new", "new")).await?;
        }
        done(&mut east, retain_until(2090)).await?;
        done(&mut east, rename("dir/new")).await?;
        sites.heal();

        for bucket in [LOCKED, RENAMED] {
            let status =
                sites.east.until(bucket, "a verdict", |it| it["role"] == "fenced" || it["backlog"] == 0).await?;
            must(status["role"] == "fenced", status.to_string())?;
        }
        comes_to(&mut west, retention, 200, "2099").await?;
        reads(&mut west, get(RENAMED, "dir/target"), "old").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_that_is_rolled_back_during_a_pass_gets_another() {
    // West has no master key, so it refuses the encrypted object, for which the pass then waits.
    let east = single(1, &[("HOLDFAST_ENCRYPTION_KEYS", "east:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=")]);
    on_sites(east, small(), async |sites| -> Test {
        let mut east = sites.east.client();
        sites.connect(PRIMARY).await?;
        done(&mut east, Call::bucket(Method::PUT, PRIMARY)).await?;
        done(&mut east, put(PRIMARY, "k", "data")).await?;
        done(&mut east, put(PRIMARY, "refused", "").header("x-amz-server-side-encryption", "AES256")).await?;
        let key = &sites.west.partner_keys.access;
        sites.west.run(&format!("bucket create {PRIMARY} --standby-of east/{PRIMARY} --key {key}")).await?;

        let snapshot = DiskSnapshot::take_live(&mut sites.west)?;
        sites.east.run(&format!("replicate start {PRIMARY} --to west")).await?;
        comes_to(&mut sites.west.client(), get(PRIMARY, "k"), 200, "data").await?;
        sites.east.until(PRIMARY, "the confirmation", |it| it["backlog"] == 1 || it["parked"] == 1).await?;
        snapshot.restore(&mut sites.west).await?;

        let mut west = sites.west.client();
        let probe = async || reads(&mut west, get(PRIMARY, "k"), "data").await.map_err(|it| it.to_string());
        Ok(wait::until("the repair", SETTLES_WITHIN, probe).await?)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_after_the_demotion_is_no_planned_switch() {
    on_sites(small(), small(), async |sites| -> Test {
        sites.connect(PRIMARY).await?;
        done(&mut sites.east.client(), Call::bucket(Method::PUT, PRIMARY)).await?;
        pair(sites, PRIMARY).await?;
        let snapshot = DiskSnapshot::take_live(&mut sites.west)?;
        done(&mut sites.east.client(), put(PRIMARY, "k", "data")).await?;
        sites.east.run(&format!("replicate demote {PRIMARY}")).await?;
        snapshot.restore(&mut sites.west).await?;

        for site in [&sites.west, &sites.east] {
            let (code, output) = site.attempt(&format!("replicate promote {PRIMARY}")).await?;
            must(code == Some(1) && output.contains("has not handed over"), output)?;
        }
        sites.east.run(&format!("replicate promote {PRIMARY} --force")).await?;
        comes_to(&mut sites.west.client(), get(PRIMARY, "k"), 200, "data").await
    })
    .await;
}
