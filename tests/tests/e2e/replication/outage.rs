//! A standby that is out of reach for longer than the backlog lasts, while shards split at both sites.

use std::time::Instant;

use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site};
use holdfast_tests::wait;

use super::{FOR, PRIMARY, STANDBY, delete, equal_versions, get, on_sites, put, replication_status, small, tag};
use crate::events::single;
use crate::remote::{Test, done, must};

/// More changes with [`long_key`]s than fit into the limit.
const WRITES: usize = 400;
/// Allows for the rounding of the lag, and for the difference between the wall clock and the monotonic clock.
const TOLERANCE_SECONDS: f64 = 0.2;

/// A key that makes a change take about a kilobyte.
fn long_key(number: usize) -> String {
    format!("d{}/{number:05}{}", number % 8, "x".repeat(900))
}

/// Checks that the lag is at least the time since an acknowledged write that cannot have arrived.
async fn lag_covers(site: &Site, acknowledged: Instant) -> Result<f64, Failure> {
    let least = acknowledged.elapsed().as_secs_f64();
    let status = site.until(PRIMARY, "a status", |_| true).await?;
    let lag = status["lag_seconds"].as_f64().unwrap_or_default();
    must(lag + TOLERANCE_SECONDS >= least, format!("a write has waited for {least} s, but the status is {status}"))?;
    Ok(lag)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_costs_lag_and_a_pass_repairs_the_overflow() {
    on_sites(single(1, &[("HOLDFAST_CHANGES_MAX", "256KiB")]), small(), async |sites| -> Test {
        let mut east = sites.east.client();
        sites.east.run("bucket create photos").await?;
        for directory in 0..8 {
            done(&mut east, put(PRIMARY, &format!("d{directory}/old"), "old")).await?;
        }
        sites.connect(FOR).await?;
        sites.pair(PRIMARY, STANDBY).await?;
        sites.east.drained(PRIMARY).await?;

        sites.cut();
        done(&mut east, put(PRIMARY, "d0/old", "replaced")).await?;
        let first = Instant::now();
        done(&mut east, delete(PRIMARY, "d1/old")).await?;
        done(&mut east, tag(PRIMARY, "d2/old", "seen", "yes")).await?;
        let is_behind = |status: &serde_json::Value| status["lag_seconds"].as_f64() > Some(1.0);
        let status = sites.east.until(PRIMARY, "a failure", |it| it["error"].is_string() && is_behind(it)).await?;
        assert_eq!(status["backlog"], 3, "{status}");
        let early = lag_covers(&sites.east, first).await?;

        tokio::try_join!(sites.east.run("cluster split 1"), sites.west.run("cluster split 1"))?;
        for number in 0..WRITES {
            done(&mut east, put(PRIMARY, &long_key(number), "new")).await?;
        }
        let is_loss = |sample: &str| sample.starts_with("holdfast_feed_lost_total") && sample.contains("@replication");
        let probe = async || match sites.east.cluster.samples(0, is_loss).await {
            Ok(Some(lost)) if lost > 0.0 => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until("lost changes", SETTLES_WITHIN, probe).await?;

        // The restart makes the sender forget the changes that it has read before they were lost.
        sites.east.cluster.node(0).kill();
        sites.east.cluster.node(0).start()?;
        sites.east.cluster.node_ready(0).await?;
        sites.east.until(PRIMARY, "a known backlog", |status| status["backlog"].is_u64()).await?;
        must(lag_covers(&sites.east, first).await? > early, "the lag has not risen")?;
        let mut east = sites.east.client();
        assert_eq!(replication_status(&mut east, get(PRIMARY, "d0/old")).await?, "PENDING");

        sites.heal();
        let status = sites.east.drained(PRIMARY).await?;
        assert_eq!(status["last_pass"]["cause"], "gap", "{status}");
        assert_eq!(equal_versions(sites, PRIMARY, STANDBY).await?.len(), 7 + WRITES);
        let tags = done(&mut sites.west.client(), get(STANDBY, "d2/old").query("tagging", "")).await?.text();
        must(tags.contains("<Key>seen</Key>"), tags)?;
        assert_eq!(replication_status(&mut east, get(PRIMARY, "d0/old")).await?, "COMPLETED");
        Ok(())
    })
    .await;
}
