//! The upgrade of a pair of sites. In every mixture of releases and formats, the pair replicates and can fail over.

use holdfast_tests::cluster::Options;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Sites;

use super::load::Load;
use super::rollout::{Programs, replace_nodes};
use super::{finalize, three_nodes};
use crate::golden::access::AccessRules;
use crate::remote::{Test, done, must, refused};
use crate::replication::{create_versioned, equal_versions, get, put, reads, small};
use crate::site::{BUCKET, add_user, comes_to, everything, in_sync, is_revoked, pair, share_secret, switch};

async fn start_previous(programs: &Programs, east: Options) -> Result<Sites, Failure> {
    let mut west = east.clone();
    // With equal cluster secrets, a secret key that was not encrypted again would work all the same.
    west.env.push(("HOLDFAST_CLUSTER_SECRET".to_owned(), "another-cluster-secret-at-west".to_owned()));

    let east = programs.start_previous("east", east).await?;
    let sites = Sites { east, west: programs.start_previous("west", west).await? };
    share_secret(&sites)?;
    create_versioned(&mut sites.east.client(), BUCKET).await?;
    Ok(sites)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn a_pair_is_upgraded_rolled_back_upgraded_again_and_finalized() -> Test {
    let programs = Programs::find()?;
    let mut sites = start_previous(&programs, Options { shards: 1, ..three_nodes() }).await?;

    let outcome = whole_cycle(&programs, &mut sites).await;
    // A panic makes the clusters print their logs.
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
    Ok(())
}

async fn whole_cycle(programs: &Programs, sites: &mut Sites) -> Test {
    let mut load = Load::prepare(&sites.east.cluster, None).await?;
    let rules = AccessRules::create(&mut sites.east.cluster, "paired").await?;
    pair(sites, "").await?;

    load.during("upgrade the standby", replace_nodes(&mut sites.west, &programs.current)).await?;
    fails_over_and_back(sites, &rules, "new-standby").await?;
    load.during("upgrade the primary", replace_nodes(&mut sites.east, &programs.current)).await?;
    fails_over_and_back(sites, &rules, "both-new").await?;
    programs.can_roll_back(&sites.east).await?;
    programs.can_roll_back(&sites.west).await?;

    load.during("roll the standby back", replace_nodes(&mut sites.west, &programs.previous)).await?;
    fails_over_and_back(sites, &rules, "old-standby").await?;
    load.during("roll the primary back", replace_nodes(&mut sites.east, &programs.previous)).await?;
    fails_over_and_back(sites, &rules, "both-old").await?;

    load.during("upgrade the standby again", replace_nodes(&mut sites.west, &programs.current)).await?;
    load.during("upgrade the primary again", replace_nodes(&mut sites.east, &programs.current)).await?;
    load.during("finalize the standby", finalize::succeeds(&sites.west)).await?;
    needs_no_pass(sites, "standby").await?;
    fails_over_and_back(sites, &rules, "finalized-standby").await?;
    programs.can_roll_back(&sites.east).await?;
    load.during("finalize the primary", finalize::succeeds(&sites.east)).await?;
    needs_no_pass(sites, "primary").await?;
    fails_over_and_back(sites, &rules, "both-finalized").await?;

    load.verify(&sites.east).await?;
    load.verify(&sites.west).await
}

/// Checks that east has not compared or copied the bucket again since its promotion. A new user makes it send its settings.
pub async fn needs_no_pass(sites: &Sites, finalized: &str) -> Test {
    let keys = add_user(&sites.east, &format!("after-finalizing-the-{finalized}"), &everything()).await?;
    comes_to(&mut sites.west.client_with(&keys), get(BUCKET, "missing"), 404, "").await?;
    in_sync(&sites.east).await?;

    let status = sites.east.drained(BUCKET).await?;
    must(status["pass"].is_null() && status["last_pass"].is_null(), format!("a pass has begun: {status}"))
}

/// Makes each site the primary in turn. Its new objects, users and revocations must reach the other, which takes over
/// with all denials in force.
pub async fn fails_over_and_back(sites: &Sites, rules: &AccessRules, mixture: &str) -> Test {
    for (primary, standby) in [(&sites.east, &sites.west), (&sites.west, &sites.east)] {
        let name = format!("{mixture}-{}", primary.name);
        let keys = add_user(primary, &name, &everything()).await?;
        done(&mut primary.client_with(&keys), put(BUCKET, &name, name.clone())).await?;
        comes_to(&mut standby.client_with(&keys), get(BUCKET, &name), 200, &name).await?;
        primary.run(&format!("key remove {}", keys.access)).await?;
        is_revoked(standby, &keys).await?;

        switch(primary, standby).await?;
        refused(&mut primary.client(), put(BUCKET, "late", ""), 403, "AccessDenied").await?;
        rules.check(&standby.cluster, &standby.cluster.gateways()[0]).await?;
    }

    in_sync(&sites.east).await?;
    let versions = equal_versions(sites, BUCKET, BUCKET).await?.len();
    println!("{mixture}: failed over and back, and both sites have the same {versions} versions");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn sites_that_are_paired_after_the_upgrade_can_be_rolled_back() -> Test {
    let programs = Programs::find()?;
    let mut sites = start_previous(&programs, small()).await?;
    replace_nodes(&mut sites.west, &programs.current).await?;
    replace_nodes(&mut sites.east, &programs.current).await?;

    let rules = AccessRules::create(&mut sites.east.cluster, "paired").await?;
    done(&mut sites.east.client(), put(BUCKET, "first", "data")).await?;
    pair(&sites, "").await?;
    programs.can_roll_back(&sites.east).await?;
    programs.can_roll_back(&sites.west).await?;

    replace_nodes(&mut sites.east, &programs.previous).await?;
    replace_nodes(&mut sites.west, &programs.previous).await?;
    reads(&mut sites.west.client(), get(BUCKET, "first"), "data").await?;
    fails_over_and_back(&sites, &rules, "paired-by-new").await
}
