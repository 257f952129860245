//! A rollback that loses no announcement goes unnoticed at first. The repair of a later gap must spare what it has lost.

use std::time::Duration;

use holdfast_tests::client::raw::Call;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Sites};
use holdfast_tests::wait;
use http::Method;
use serde_json::Value;

use super::snapshot::DiskSnapshot;
use super::{PRIMARY, get, on_sites, put, reads, small};
use crate::events::single;
use crate::remote::{Test, done, must};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_repair_of_a_gap_spares_what_a_brief_rollback_has_lost() {
    // West has no master key, so it refuses encrypted objects.
    let east = single(1, &[("HOLDFAST_ENCRYPTION_KEYS", "east:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=")]);
    on_sites(east, small(), async |sites| -> Test {
        sites.connect(PRIMARY).await?;
        done(&mut sites.east.client(), Call::bucket(Method::PUT, PRIMARY)).await?;
        sites.pair(PRIMARY, PRIMARY).await?;
        sites.east.drained(PRIMARY).await?;

        write_between_announcements(sites).await?.restore(&mut sites.east).await?;
        sites.heal();
        // These writes pass the lost version's log index. A refused change is parked only while others succeed.
        let mut east = sites.east.client();
        done(&mut east, put(PRIMARY, "encrypted", "").header("x-amz-server-side-encryption", "AES256")).await?;
        let probe = async || {
            done(&mut east, put(PRIMARY, "other", "")).await.map_err(|it| it.to_string())?;
            let status = sites.east.replication(PRIMARY).await?;
            if status["parked"] == 1 { Ok(()) } else { Err(status.to_string()) }
        };
        wait::until("a parked key", SETTLES_WITHIN, probe).await?;
        for _ in 0..20 {
            done(&mut sites.east.client(), put(PRIMARY, "other", "")).await?;
        }

        sites.east.run(&format!("parked {PRIMARY} --drop --yes")).await?;
        let status = sites.east.until(PRIMARY, "the fence", |status| status["role"] == "fenced").await?;
        must(status["error"].as_str().is_some_and(|error| error.contains("ahead")), status.to_string())?;
        reads(&mut sites.west.client(), get(PRIMARY, "lost"), "only at west").await
    })
    .await;
}

/// Takes a snapshot, replicates an object and cuts the link. It starts over if west has heard an announcement meanwhile,
/// because east would then notice the rollback at once.
async fn write_between_announcements(sites: &mut Sites) -> Result<DiskSnapshot, Failure> {
    for _ in 0..5 {
        let heard = last_heard(sites).await?;
        // The status has whole seconds, so it would hide another announcement in the same second.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let snapshot = DiskSnapshot::take_live(&mut sites.east)?;
        done(&mut sites.east.client(), put(PRIMARY, "lost", "only at west")).await?;
        let probe = async || {
            let status = sites.east.replication(PRIMARY).await?;
            if status["backlog"] == 0 { Ok(()) } else { Err(status.to_string()) }
        };
        wait::until("an empty backlog", SETTLES_WITHIN, probe).await?;
        sites.cut();
        if last_heard(sites).await? == heard {
            return Ok(snapshot);
        }
        sites.heal();
    }
    Err(Failure::new("west has heard an announcement during every attempt"))
}

async fn last_heard(sites: &Sites) -> Result<[Value; 2], Failure> {
    let status = sites.west.until(PRIMARY, "a recovery point", |status| status["complete_until"].is_string()).await?;
    Ok(["last_contact", "complete_until"].map(|field| status[field].clone()))
}
