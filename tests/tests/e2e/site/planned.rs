//! The planned switch of a site: by the commands of the documentation, and with commands that are interrupted.

use std::cell::Cell;
use std::time::Duration;

use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site, Sites};
use holdfast_tests::wait;

use super::{
    BUCKET, accept_command, add_user, comes_to, create, create_filled, everything, in_sync, is_revoked, on_sites, pair,
    restart, says, start_command, until,
};
use crate::remote::{Test, done, must, refused};
use crate::replication::page::{RECOVERY, SECOND_SITE, follow};
use crate::replication::{create_versioned, delete, equal_versions, get, put, reads, small};

/// The bucket of an application that writes during the switches.
const LOADED: &str = "loaded";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_commands_pair_two_clusters_and_switch_there_and_back() {
    let options = Options { shards: 2, ..Options::default() };
    on_sites(options.clone(), options, async |sites| -> Test {
        let (east, west) = (&sites.east, &sites.west);
        let keys = add_user(east, "ann", &everything()).await?;
        let (mut at_east, mut at_west) = (east.client_with(&keys), west.client_with(&keys));
        create_versioned(&mut at_east, BUCKET).await?;
        done(&mut at_east, create(LOADED)).await?;
        done(&mut at_east, put(BUCKET, "k", "before the pairing")).await?;

        follow(sites, SECOND_SITE, "A second site").await?;
        create_filled(&mut at_east, "later", "after the pairing").await?;
        comes_to(&mut at_west, get("later", "k"), 200, "after the pairing").await?;
        reads(&mut at_west, get(BUCKET, "k"), "before the pairing").await?;
        for call in [put(BUCKET, "k", "early"), create("early")] {
            refused(&mut at_west, call, 403, "AccessDenied").await?;
        }
        says(west, "user set mallory", 1, &["standby"]).await?;
        in_sync(east).await?;
        follow(sites, RECOVERY, "Check that a failover would work").await?;

        let revoked = east.create_key("ann").await?;
        comes_to(&mut west.client_with(&revoked), get(BUCKET, "k"), 200, "").await?;
        // The switch itself must deliver these, because nothing waits for them.
        sites.delay(Duration::from_millis(50));
        east.run(&format!("key remove {}", revoked.access)).await?;
        done(&mut at_east, put(BUCKET, "k", "the last at east")).await?;
        follow_under_load(sites, &keys, "Planned failover", west).await?;
        sites.heal();
        reads(&mut at_west, get(BUCKET, "k"), "the last at east").await?;
        refused(&mut at_east, put(BUCKET, "k", "late"), 403, "AccessDenied").await?;
        done(&mut at_west, put(BUCKET, "k", "at west")).await?;
        create_filled(&mut at_west, "of-west", "at west").await?;
        let bob = add_user(west, "bob", &everything()).await?;

        follow_under_load(sites, &keys, "Failback", east).await?;
        reads(&mut at_east, get(BUCKET, "k"), "at west").await?;
        comes_to(&mut east.client_with(&bob), put("of-west", "k", "back"), 200, "").await?;
        in_sync(east).await?;
        for (bucket, versions) in [(BUCKET, 3), ("later", 1), ("of-west", 1)] {
            assert_eq!(equal_versions(sites, bucket, bucket).await?.len(), versions, "{bucket}");
        }
        is_revoked(east, &revoked).await?;
        is_revoked(west, &revoked).await
    })
    .await;
}

/// Writes new objects until `is_over`, and tries the other site after a 403. Returns those that were acknowledged.
async fn keep_writing(sites: &Sites, keys: &Keys, is_over: &Cell<bool>) -> Result<Vec<String>, Failure> {
    let (mut clients, mut written) = ([&sites.east, &sites.west].map(|site| site.client_with(keys)), Vec::new());
    let mut unavailable = 0_u32;
    while !is_over.get() {
        let key = format!("d{0}/{0}", written.len());
        let reply = clients[0].call(put(LOADED, &key, key.clone())).await?;
        match reply.status.as_u16() {
            200 => written.push(key),
            403 => clients.reverse(),
            503 => unavailable += 1,
            status => return Err(Failure::new(format!("a write got {status}: {}", reply.text()))),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    println!("{} writes were acknowledged, and {unavailable} were repeated after a 503", written.len());
    Ok(written)
}

/// Runs the commands under a heading while an application writes, and then reads all its objects at `to`.
async fn follow_under_load(sites: &Sites, keys: &Keys, heading: &str, to: &Site) -> Test {
    let is_over = Cell::new(false);
    let operator = async { follow(sites, RECOVERY, heading).await.map(|_| is_over.set(true)) };
    let (written, ()) = tokio::try_join!(keep_writing(sites, keys, &is_over), operator)?;
    must(!written.is_empty(), "no write was acknowledged")?;
    for key in written {
        reads(&mut to.client_with(keys), get(LOADED, &key), &key).await?;
        done(&mut to.client_with(keys), delete(LOADED, &key)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_can_be_repeated_after_an_interruption() {
    on_sites(small(), small(), async |sites| -> Test {
        let buckets = [BUCKET, "videos"];
        for bucket in buckets {
            create_filled(&mut sites.east.client(), bucket, "first").await?;
        }
        pair(sites, "").await?;
        pair(sites, "").await?;
        says(&sites.west, "site promote", 1, &["--force"]).await?;

        crash_while_demoting(sites).await?;
        let probe = async || sites.east.run("site demote").await.map_err(|failure| failure.to_string());
        wait::until("the repeated demotion", SETTLES_WITHIN, probe).await?;
        sites.east.run("site demote").await?;

        // West has asked for its era when it crashes, but may not have begun it.
        sites.delay(Duration::from_millis(300));
        let granted = until(&sites.east, "a granted era", |status| status["era"] != 0);
        tokio::select! {
            granted = granted => drop(granted?),
            promoted = sites.west.run("site promote") => drop(promoted?),
        }
        restart(&mut sites.west).await?;
        sites.heal();
        sites.west.run("site promote").await?;
        sites.west.run("site promote").await?;
        for bucket in buckets {
            reads(&mut sites.west.client(), get(bucket, "k"), "last").await?;
            done(&mut sites.west.client(), put(bucket, "k", "west")).await?;
            refused(&mut sites.east.client(), put(bucket, "k", "east"), 403, "AccessDenied").await?;
        }

        // The commands that paired the sites do not turn the roles back.
        sites.west.run(&accept_command(sites)).await?;
        sites.east.attempt(&start_command(sites, "")).await?;
        in_sync(&sites.west).await?;
        reads(&mut sites.east.client(), get(BUCKET, "k"), "west").await?;
        refused(&mut sites.east.client(), put(BUCKET, "k", "east"), 403, "AccessDenied").await?;

        // A site that was demoted by mistake takes its role back without loss.
        sites.west.run("site demote").await?;
        sites.west.run("site promote").await?;
        done(&mut sites.west.client(), put(BUCKET, "k", "again")).await?;
        comes_to(&mut sites.east.client(), get(BUCKET, "k"), 200, "again").await
    })
    .await;
}

/// Kills east while its writes are paused. The slow link keeps the pause open for long enough.
async fn crash_while_demoting(sites: &mut Sites) -> Test {
    sites.delay(Duration::from_millis(200));
    for bucket in [BUCKET, "videos"] {
        done(&mut sites.east.client(), put(bucket, "k", "last")).await?;
    }
    tokio::select! {
        paused = until(&sites.east, "the pause", |status| status["role"] == "demoting") => drop(paused?),
        ended = sites.east.attempt("site demote") => must(false, format!("the pause was not seen: {:?}", ended?))?,
    }
    sites.east.cluster.node(0).kill();
    sites.heal();
    says(&sites.west, "site promote", 1, &["--force"]).await?;
    restart(&mut sites.east).await
}
