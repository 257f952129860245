//! Upgrades from the real previous release, which `.ci/previous-release` builds: rolling upgrades under load, rollbacks,
//! and `holdfast cluster finalize`. `make suite NAME=upgrade` runs the ignored tests.

mod features;
mod finalize;
mod load;
mod new_cluster;
mod rollout;
mod sites;
mod unfinalized;

use holdfast_tests::cluster::{Options, binary};
use holdfast_tests::fault;
use holdfast_tests::sites::Sites;

use self::features::Features;
use self::load::Load;
pub use self::rollout::has_format;
use self::rollout::{OLD_FORMAT, Programs, replace_gateway, replace_node, replace_nodes};
use crate::golden::access::AccessRules;
use crate::golden::fifth::{BucketHistory, create_tenant, has_tenant};
use crate::golden::{differences, machine, read_buckets};
use crate::remote::{Test, must};

/// The number under which the separate gateway takes its ports, after those of three nodes.
const GATEWAY: usize = 3;

fn three_nodes() -> Options {
    Options { shards: 2, ..Options::default() }
}

/// East has three nodes and a separate gateway. West has one node, and holds the standbys of some buckets.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn a_cluster_is_upgraded_rolled_back_upgraded_again_and_finalized() -> Test {
    let programs = Programs::find()?;
    let east = programs.start_previous("east", features::configure(three_nodes())).await?;
    let west = programs.start_previous("west", features::configure(Options { nodes: 1, ..three_nodes() })).await?;
    let mut sites = Sites { east, west };

    let outcome = whole_cycle(&programs, &mut sites).await;
    // A panic makes the clusters print their logs.
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
    Ok(())
}

async fn whole_cycle(programs: &Programs, sites: &mut Sites) -> Test {
    let mut gateway = sites.east.cluster.gateway(GATEWAY);
    replace_gateway(&mut gateway, &programs.previous).await?;
    let mut load = Load::prepare(&sites.east.cluster, Some(&gateway)).await?;
    let old_rules = AccessRules::create(&mut sites.east.cluster, "old").await?;
    let history = BucketHistory::create(&sites.east).await?;
    has_format(&sites.east.cluster, OLD_FORMAT).await?;

    let upgrade = async {
        replace_nodes(&mut sites.west, &programs.current).await?;
        replace_nodes(&mut sites.east, &programs.current).await?;
        old_rules.check(&sites.east.cluster, &gateway.at(gateway.ports.s3)).await?;
        replace_gateway(&mut gateway, &programs.current).await
    };
    load.during("upgrade the finalized cluster", upgrade).await?;
    fault::counted("mixed-versions", "mixed versions", sites.east.cluster.len() as u64, "nodes upgraded")?;
    programs.can_roll_back(&sites.east).await?;

    let features = load.during("use every feature of formats 2 to 4", Features::create(sites)).await?;
    let new_rules = AccessRules::create(&mut sites.east.cluster, "new").await?;
    create_tenant(&sites.east).await?;
    programs.can_roll_back(&sites.east).await?;
    programs.can_roll_back(&sites.west).await?;

    let buckets = [&features::UNCHANGING_BUCKETS[..], &[old_rules.bucket(), new_rules.bucket()]].concat();
    let expected = read_buckets(&mut sites.east.client(), &buckets).await?;
    let separate_gateway = gateway.at(gateway.ports.s3);
    let check_everything = async |sites: &Sites, load: &Load| -> Test {
        let changed = differences(&expected, &read_buckets(&mut sites.east.client(), &buckets).await?);
        must(changed.is_empty(), changed.join("\n"))?;
        for gateway in [&separate_gateway, &sites.east.cluster.gateways()[0]] {
            old_rules.check(&sites.east.cluster, gateway).await?;
            new_rules.check(&sites.east.cluster, gateway).await?;
        }
        features.check(sites).await?;
        has_tenant(&sites.east).await?;
        history.check(&sites.east).await?;
        load.verify(&sites.east).await
    };

    let rollback = async {
        replace_gateway(&mut gateway, &programs.previous).await?;
        replace_nodes(&mut sites.east, &programs.previous).await?;
        replace_nodes(&mut sites.west, &programs.previous).await
    };
    load.during("roll back", rollback).await?;
    check_everything(sites, &load).await?;

    let second_upgrade = async {
        replace_nodes(&mut sites.west, &programs.current).await?;
        finalize::is_refused(&sites.east, &["the responding process", "upgrade it first"]).await?;
        replace_node(&mut sites.east, 0, &programs.current).await?;
        finalize::is_refused(&sites.east, &["node n2 runs an older", "node n3 runs an older"]).await?;
        replace_node(&mut sites.east, 1, &programs.current).await?;
        replace_node(&mut sites.east, 2, &programs.current).await
    };
    load.during("upgrade the nodes again", second_upgrade).await?;
    load.during("finalizing is refused beside an old gateway", finalize::refused_by_gateway(&sites.east, &gateway))
        .await?;
    load.during("upgrade the gateway again", replace_gateway(&mut gateway, &programs.current)).await?;
    load.during("finalizing is refused while a node is down", finalize::refused_by_node(&mut sites.east)).await?;
    programs.can_roll_back(&sites.east).await?;

    finalize::succeeds(&sites.west).await?;
    let under_faults = finalize::under_faults(programs, &mut sites.east);
    load.during("finalize during a split, a leader's crash and an old gateway's return", under_faults).await?;
    load.during("the previous release refuses every directory", programs.cannot_roll_back(&mut sites.east)).await?;
    check_everything(sites, &load).await?;
    history.rewind(&sites.east).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn directories_that_the_previous_release_has_just_written_are_opened_whole() -> Test {
    let scratch = tempfile::tempdir()?;
    let dir = scratch.path().join("golden");

    machine::write(&binary::previous()?, &dir).await?;
    machine::opens(&dir).await
}

#[tokio::test]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn the_walkthrough_upgrades_the_previous_release() -> Test {
    let programs = Programs::find()?;
    crate::life::walk_through(&programs.previous, Some(&programs.current)).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn a_key_that_the_previous_release_has_removed_is_not_provisioned_again() -> Test {
    let programs = Programs::find()?;
    let mut site = programs.start_previous("east", Options { nodes: 1, ..three_nodes() }).await?;
    let file =
        "[[users]]\nname = 'ann'\n[[keys]]\nuser = 'ann'\naccess_key = 'ANN'\nsecret_key = 'the-secret-of-ann'\n";
    std::fs::write(site.cluster.dir().join("provision.toml"), file)?;
    replace_nodes(&mut site, &programs.current).await?;
    site.run("provision provision.toml").await?;

    replace_nodes(&mut site, &programs.previous).await?;
    site.run("key remove ANN").await?;
    replace_nodes(&mut site, &programs.current).await?;

    let output = site.run("provision provision.toml").await?;
    must(output.contains("key ANN was revoked"), output)?;
    let keys = site.run("key list").await?;
    must(!keys.contains("ANN"), keys)
}
