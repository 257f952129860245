//! Upgrades of clusters that the previous release has not finalized. It gets them by opening older golden directories.

use std::path::Path;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::READY_WITHIN;
use holdfast_tests::cluster::node::Node;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site, Sites};
use holdfast_tests::wait;
use http::Method;

use super::load::Load;
use super::rollout::{
    NEW_FORMAT, OLD_FORMAT, Programs, UNFINALIZED_FORMAT, has_format, replace_gateway, replace_node, replace_nodes,
    start_with, stop,
};
use super::sites::{fails_over_and_back, needs_no_pass};
use super::{GATEWAY, finalize, three_nodes};
use crate::golden::fifth::{create_tenant, has_tenant};
use crate::golden::{self, machine};
use crate::remote::{Test, done, must};
use crate::site::in_sync;

/// Lets `program` restore a backup of the first golden directory onto three new nodes.
async fn restore(program: &Path, backups: &Path) -> Result<Site, Failure> {
    let mut options = three_nodes();
    options.env.push(("HOLDFAST_ENCRYPTION_KEYS".to_owned(), golden::KEYS.to_owned()));
    options.env.push(("HOLDFAST_RESTORE_FROM".to_owned(), backups.display().to_string()));

    let site = start_with(program, "east", options).await?;
    golden::has_first_objects(&site.cluster).await?;
    Ok(site)
}

/// Three nodes of the previous release, behind a separate gateway of the current one.
async fn start_behind_new_gateway(programs: &Programs, backups: &Path) -> Result<(Site, Node), Failure> {
    golden::back_up_first(&programs.previous, backups).await?;
    let site = restore(&programs.previous, backups).await?;
    has_format(&site.cluster, UNFINALIZED_FORMAT).await?;

    let file = site.cluster.dir().join("provision.toml");
    std::fs::write(&file, "[[users]]\nname = 'bob'\ntenant = 'shop'\n")?;
    let mut gateway = site.cluster.gateway(GATEWAY);
    gateway.env.push(("HOLDFAST_PROVISION".to_owned(), file.display().to_string()));
    replace_gateway(&mut gateway, &programs.current).await?;

    // The readiness probe does not wait for provisioning.
    let has_user = async || {
        let users = site.run("user list").await.map_err(|error| error.to_string())?;
        if users.contains("bob") { Ok(()) } else { Err(users) }
    };
    wait::until("the user to be provisioned", SETTLES_WITHIN, has_user).await?;
    Ok((site, gateway))
}

/// Directs a command to the admin API of `gateway`.
fn through(gateway: &Node, command: &str) -> String {
    format!("{command} --admin http://{}", gateway.at(gateway.ports.admin))
}

/// The two requests that set the tag `holdfast.renames`, which needs format 5.
fn tagging_calls() -> [Call; 2] {
    const TAG: &str = "<Tag><Key>holdfast.renames</Key><Value>true</Value></Tag>";

    let tagging = format!("<Tagging><TagSet>{TAG}</TagSet></Tagging>");
    let configuration = format!("<CreateBucketConfiguration><Tags>{TAG}</Tags></CreateBucketConfiguration>");
    [
        Call::bucket(Method::PUT, "golden-plain").query("tagging", "").body(tagging),
        Call::bucket(Method::PUT, "created").body(configuration),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn a_new_gateway_neither_assumes_nor_raises_the_format() -> Test {
    let programs = Programs::find()?;
    let backups = tempfile::tempdir()?;
    let (site, gateway) = start_behind_new_gateway(&programs, backups.path()).await?;
    let mut s3 = Raw::new(gateway.at(gateway.ports.s3), site.cluster.keys().clone(), READY_WITHIN);

    let (code, output) = site.attempt(&through(&gateway, "cluster finalize --dry-run")).await?;
    must(code == Some(1) && output.contains("node n1 runs an older release"), output)?;

    let (code, output) = site.attempt(&through(&gateway, "tenant limit shop --requests 5")).await?;
    must(code != Some(0) && output.contains("holdfast cluster finalize"), output)?;
    let output = site.run(&through(&gateway, "provision provision.toml")).await?;
    must(output.contains("the tenants are not applied"), output)?;
    for call in tagging_calls() {
        let reply = s3.call(call).await?;
        must(reply.status == 400 && reply.text().contains("holdfast cluster finalize"), reply.text())?;
    }
    has_format(&site.cluster, UNFINALIZED_FORMAT).await?;

    site.run(&through(&gateway, &format!("cluster finalize --yes --format {OLD_FORMAT}"))).await?;
    has_format(&site.cluster, OLD_FORMAT).await?;

    let output = site.run(&through(&gateway, "provision provision.toml")).await?;
    must(output.contains("tenant of bob"), output)?;
    for call in tagging_calls() {
        done(&mut s3, call).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn a_cluster_gets_the_previous_format_from_its_first_new_leader_and_can_be_rolled_back() -> Test {
    let programs = Programs::find()?;
    let backups = tempfile::tempdir()?;
    golden::back_up_first(&programs.previous, backups.path()).await?;
    let mut site = restore(&programs.previous, backups.path()).await?;
    let mut load = Load::prepare(&site.cluster, None).await?;
    has_format(&site.cluster, UNFINALIZED_FORMAT).await?;

    // Only a group's leader raises its format, and the other two nodes must still follow it.
    let raise_shard = async {
        replace_node(&mut site, 0, &programs.current).await?;
        site.cluster.transfer(1, "n1", 0).await?;
        has_format(&site.cluster, OLD_FORMAT).await
    };
    load.during("an upgraded node leads a shard", raise_shard).await?;
    load.during("roll that node back", replace_node(&mut site, 0, &programs.previous)).await?;
    golden::has_first_objects(&site.cluster).await?;

    load.during("upgrade the unfinalized cluster", replace_nodes(&mut site, &programs.current)).await?;
    programs.can_roll_back(&site).await?;
    create_tenant(&site).await?;

    load.during("roll it back", replace_nodes(&mut site, &programs.previous)).await?;
    has_tenant(&site).await?;

    load.during("upgrade it again", replace_nodes(&mut site, &programs.current)).await?;
    load.during("finalize", finalize::succeeds(&site)).await?;

    has_tenant(&site).await?;
    must(site.run("user list").await?.contains("ann"), "the user is gone")?;
    golden::has_first_objects(&site.cluster).await?;
    load.verify(&site).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn each_release_restores_a_backup_of_the_other() -> Test {
    let programs = Programs::find()?;
    let old_backups = tempfile::tempdir()?;
    golden::back_up_first(&programs.previous, old_backups.path()).await?;

    // The previous release would ignore the pause, so it must not open the directories.
    let paused = restore(&programs.current, old_backups.path()).await?;
    has_format(&paused.cluster, NEW_FORMAT).await?;
    let expiry = paused.json("lifecycle resume --dry-run").await?["expiry"].take();
    must(expiry["state"] == "paused", expiry.to_string())?;
    drop(paused);

    let mut upgraded = restore(&programs.previous, old_backups.path()).await?;
    replace_nodes(&mut upgraded, &programs.current).await?;
    let (code, output) = upgraded.attempt("lifecycle pause").await?;
    must(code == Some(1) && output.contains("holdfast cluster finalize"), output)?;
    programs.can_roll_back(&upgraded).await?;
    create_tenant(&upgraded).await?;

    let new_backups = tempfile::tempdir()?;
    upgraded.run(&format!("backup create {}", new_backups.path().display())).await?;
    has_tenant(&restore(&programs.previous, new_backups.path()).await?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn a_pair_with_one_upgraded_site_fails_over_unless_it_would_lose_tenants() -> Test {
    let programs = Programs::find()?;
    let (mut sites, expected) = machine::open(&programs.previous, &golden::golden().join("0.2.0")).await?;

    let outcome = upgrade_pair(&programs, &mut sites, &expected).await;
    // A panic makes the clusters print their logs.
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
    Ok(())
}

async fn upgrade_pair(programs: &Programs, sites: &mut Sites, expected: &machine::Expected) -> Test {
    has_format(&sites.east.cluster, UNFINALIZED_FORMAT).await?;
    restart(&mut sites.east, &programs.current).await?;
    programs.can_roll_back(&sites.east).await?;
    machine::check(sites, expected).await?;
    fails_over_and_back(sites, &expected.access, "one-site-upgraded").await?;

    create_tenant(&sites.east).await?;
    let refusal = refused_demotion(&sites.east).await?;
    print!("`site demote`: {refusal}");
    let (code, check) = sites.east.attempt("site check").await?;
    must(code == Some(1) && check.contains("records that need a later data format"), check)?;

    restart(&mut sites.east, &programs.previous).await?;
    let old_refusal = refused_demotion(&sites.east).await?;
    must(old_refusal == refusal, format!("the previous release refuses differently: {old_refusal}"))?;

    // The sites are now two formats apart.
    restart(&mut sites.east, &programs.current).await?;
    finalize::succeeds(&sites.east).await?;
    refused_demotion(&sites.east).await?;
    has_format(&sites.west.cluster, UNFINALIZED_FORMAT).await?;

    restart(&mut sites.west, &programs.current).await?;
    programs.can_roll_back(&sites.west).await?;
    let has_arrived = async || has_tenant(&sites.west).await.map_err(|failure| failure.to_string());
    wait::until("the standby to get the tenant", SETTLES_WITHIN, has_arrived).await?;
    needs_no_pass(sites, "primary").await?;

    fails_over_and_back(sites, &expected.access, "both-sites-upgraded").await?;
    has_tenant(&sites.east).await
}

/// Restarts the only machine of a site with `program`.
async fn restart(site: &mut Site, program: &Path) -> Test {
    stop(site.cluster.node(0)).await?;
    site.cluster.node(0).becomes(program);
    golden::start(&mut site.cluster).await
}

/// Checks that the tenants prevent a planned switch, and returns the command's output.
async fn refused_demotion(primary: &Site) -> Result<String, Failure> {
    in_sync(primary).await?;
    let (code, output) = primary.attempt("site demote").await?;
    must(code == Some(1) && output.contains("records that need a later data format"), output.clone())?;
    Ok(output)
}
