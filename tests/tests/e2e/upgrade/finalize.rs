//! `holdfast cluster finalize`: its refusals, and its success under faults.

use std::path::PathBuf;

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::node::Node;
use holdfast_tests::cluster::{Cluster, READY_WITHIN};
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site};
use holdfast_tests::wait;
use http::Method;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::GATEWAY;
use super::rollout::{
    NEW_FORMAT, OLD_FORMAT, Programs, format_of, has_format, replace_gateway, replace_node, reports_format, stop,
};
use crate::remote::{Test, must};
use crate::replication::put;

const FINALIZE: &str = "cluster finalize --yes --wait 100";
const ROOT_GROUP: u32 = 0;

/// Checks that finalizing fails, names all of `obstacles`, and changes nothing.
pub async fn is_refused(site: &Site, obstacles: &[&str]) -> Test {
    for command in ["cluster finalize --dry-run", "cluster finalize --yes"] {
        let (code, output) = site.attempt(command).await?;
        let names_all = obstacles.iter().all(|name| output.contains(name));
        must(code == Some(1) && names_all, format!("`{command}` exited with {code:?} for {obstacles:?}: {output}"))?;
        print!("`{command}`: {output}");
    }
    has_format(&site.cluster, OLD_FORMAT).await
}

/// A gateway is named with its S3 address, which the nodes learn from its periodic report.
pub async fn refused_by_gateway(site: &Site, gateway: &Node) -> Test {
    let address = gateway.at(gateway.ports.s3);
    let is_named = async || match site.attempt("cluster finalize --dry-run").await {
        Ok((Some(1), output)) if !output.contains(&address) => Err(output),
        _ => Ok(()),
    };
    wait::until("the gateway's report", READY_WITHIN, is_named).await?;
    is_refused(site, &[&address]).await
}

pub async fn refused_by_node(site: &mut Site) -> Test {
    stop(site.cluster.node(2)).await?;
    let is_down = async || match site.cluster.status(0).await {
        Ok(status) if status.nodes.iter().any(|node| node.name == "n3" && !node.alive) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    wait::until("n3 to count as down", READY_WITHIN, is_down).await?;
    is_refused(site, &["node n3 is down"]).await?;

    let program = site.cluster.binary().to_owned();
    replace_node(site, 2, &program).await
}

pub async fn succeeds(site: &Site) -> Test {
    site.run(FINALIZE).await?;
    is_finalized(site).await
}

/// Checks the directories and the status, and that the command can be repeated.
pub async fn is_finalized(site: &Site) -> Test {
    has_format(&site.cluster, NEW_FORMAT).await?;
    reports_format(site, &json!({ "current": NEW_FORMAT, "newest": NEW_FORMAT, "rollback_to": null })).await?;
    site.run("cluster finalize --yes").await.map(drop)
}

/// Finalizes during a split. As soon as the first directory has the new format, the root leader is killed, and an old
/// gateway that had crashed starts again.
pub async fn under_faults(programs: &Programs, site: &mut Site) -> Test {
    let mut old_gateway = site.cluster.gateway(GATEWAY + 1);
    replace_gateway(&mut old_gateway, &programs.previous).await?;
    old_gateway.kill();
    site.run("cluster finalize --dry-run --wait 100").await?;
    has_format(&site.cluster, OLD_FORMAT).await?;

    let groups = site.cluster.status(0).await?.groups.len();
    let leader = site.cluster.leader(ROOT_GROUP, READY_WITHIN).await?;
    let leader_pid = site.cluster.node(leader).pid().and_then(|pid| Pid::from_raw(pid as i32));
    let leader_pid = leader_pid.ok_or_else(|| Failure::harness("the root leader has no process"))?;
    let directories: Vec<PathBuf> = site.cluster.nodes().map(|node| node.data.clone()).collect();
    let survivor = (leader + 1) % site.cluster.len();

    site.run("cluster split 2 --no-wait").await?;
    let strike = async {
        let is_stamped = async || {
            let has_new_format = directories.iter().any(|data| format_of(data) == Some(NEW_FORMAT));
            has_new_format.then_some(()).ok_or_else(String::new)
        };
        wait::until("the first directory of the new format", SETTLES_WITHIN, is_stamped).await?;
        kill_process(leader_pid, Signal::KILL)?;
        Ok::<_, Failure>(old_gateway.start()?)
    };
    let command = ["cluster", "finalize", "--yes"];
    let (struck, interrupted) = tokio::join!(strike, site.cluster.holdfast(survivor, &command));
    let (code, output) = interrupted?;
    struck.map_err(|failure| Failure::new(format!("{failure}; the command printed: {output}")))?;
    println!("the command exited with {code:?} when the root leader was killed");

    site.cluster.node(leader).kill();
    replace_node(site, leader, &programs.current).await?;
    // A command that has reported success must need no repetition.
    if code != Some(0) {
        // The old gateway may have reached a node that the interrupted command has not.
        old_gateway.kill();
        site.run(FINALIZE).await?;
        old_gateway.start()?;
    }
    is_finalized(site).await?;
    has_groups(&site.cluster, groups + 1).await?;

    is_locked_out(&site.cluster, &old_gateway).await
}

/// Waits until a split has led to this number of groups.
pub async fn has_groups(cluster: &Cluster, count: usize) -> Test {
    let probe = async || match cluster.status(0).await {
        Ok(status) if status.groups.len() == count => Ok(()),
        other => Err(format!("{other:?}")),
    };
    Ok(wait::until("the split to finish", SETTLES_WITHIN, probe).await?)
}

/// Checks that a gateway of the previous release logs why it is refused, and can neither write nor list.
async fn is_locked_out(cluster: &Cluster, gateway: &Node) -> Test {
    let has_logged = async || {
        let log = gateway.log_tail(200);
        if log.contains("protocol version") { Ok(()) } else { Err(log) }
    };
    wait::until("the old gateway to log its refusal", SETTLES_WITHIN, has_logged).await?;

    let call =
        async |call| Raw::new(gateway.at(gateway.ports.s3), cluster.keys().clone(), READY_WITHIN).call(call).await;
    let (write, list) = tokio::join!(call(put("load", "late", "data")), call(Call::bucket(Method::GET, "load")));
    for reply in [write, list].into_iter().flatten() {
        must(reply.status.is_server_error(), format!("the old gateway responded {}: {}", reply.status, reply.text()))?;
    }
    Ok(())
}
