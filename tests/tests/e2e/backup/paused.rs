//! The commands around the pause of expiry, with days of one second.

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::{Options, READY_WITHIN};
use holdfast_tests::sites::{Site, Sites};
use holdfast_tests::wait;
use http::Method;
use serde_json::Value;

use super::Test;
use crate::remote::done;

const RESUME: &str = "`holdfast lifecycle resume`";

fn one_node(more: &[(&str, &str)]) -> Options {
    let settings = [("LIFECYCLE_DAY_SECONDS", "1"), ("REPLICAS", "1")];
    let env = settings.iter().chain(more).map(|(name, value)| (format!("HOLDFAST_{name}"), (*value).to_owned()));
    Options { nodes: 1, shards: 1, env: env.collect(), ..Options::default() }
}

async fn until_shown(site: &Site, path: &str, holds: impl Fn(&Value) -> bool) -> Test {
    let probe = async || {
        let shown = site.admin(path).await?;
        if holds(&shown) { Ok(()) } else { Err(shown.to_string()) }
    };
    Ok(wait::until(path, READY_WITHIN, probe).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_names_its_pause_and_rewinds_beyond_the_window() -> Test {
    let old = Site::start("old", one_node(&[])).await?;
    let mut s3 = old.client();
    done(&mut s3, Call::bucket(Method::PUT, "docs")).await?;
    done(&mut s3, Call::object(Method::PUT, "docs", "k").body("good")).await?;
    old.run("lifecycle pause").await?;
    let earliest = old.json("bucket history docs --days 1").await?["earliest"].take();
    done(&mut s3, Call::object(Method::PUT, "docs", "k").body("ruined")).await?;

    let place = old.cluster.dir().join("backups").display().to_string();
    old.run(&format!("backup create {place}")).await?;
    let output = old.run(&format!("backup restore {place} --data alone")).await?;
    assert!(output.contains(RESUME), "{output}");

    let new = Site::start("new", one_node(&[("RESTORE_FROM", &place)])).await?;
    until_shown(&new, "/v1/lifecycle/resume", |overdue| overdue["buckets"][0]["history_objects"] == 1).await?;
    for (command, expected) in [("lifecycle resume", "docs"), ("bucket history docs --off", RESUME)] {
        let (code, output) = new.attempt(command).await?;
        assert!(code == Some(1) && output.contains(expected), "{output}");
    }

    let status = new.run("cluster status").await?;
    assert!(status.contains("paused (restore, ") && status.contains(RESUME), "{status}");
    assert_eq!(new.cluster.metric(0, "holdfast_expiry_paused").await?, Some(1.0));

    assert_eq!(new.json("bucket history docs").await?["earliest"], earliest);
    new.run(&format!("rewind docs --to {} --apply", earliest.as_str().expect("a time"))).await?;
    assert_eq!(new.client().call(Call::object(Method::GET, "docs", "k")).await?.text(), "good");

    new.run("lifecycle resume --yes").await?;
    assert_eq!(new.json("cluster status").await?["expiry"]["state"], "running");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_at_a_standby_does_not_claim_that_nothing_is_removed() -> Test {
    let sites = Sites::start(one_node(&[]), one_node(&[])).await?;
    done(&mut sites.east.client(), Call::bucket(Method::PUT, "docs")).await?;
    sites.connect("docs").await?;
    sites.pair("docs", "docs").await?;

    let (code, output) = sites.west.attempt("lifecycle pause").await?;
    assert!(code == Some(3) && output.contains("the primary of docs"), "{output}");

    let output = sites.east.run("lifecycle pause").await?;
    assert!(output.contains("the standby of docs"), "{output}");
    Ok(())
}
