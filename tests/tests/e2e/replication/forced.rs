//! A promotion while the link is cut, and the return of the old site, by the commands of the disaster recovery page.

use holdfast_tests::client::raw::Call;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Sites};
use holdfast_tests::wait;
use http::Method;

use super::page::{SECOND_SITE, follow};
use super::{PRIMARY, create_versioned, delete, equal_versions, get, on_sites, put, reads, small, versions, write};
use crate::remote::{Test, done, must, refused};

/// The page gives the bucket the same name at both sites.
const STANDBY: &str = PRIMARY;
const KEPT: &str = "photos-kept";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_forced_promotion_the_writes_of_the_old_site_are_named_and_kept() {
    on_sites(small(), small(), async |sites| -> Test {
        let (mut east, mut west) = (sites.east.client(), sites.west.client());
        create_versioned(&mut east, PRIMARY).await?;
        for key in ["contested", "untouched"] {
            done(&mut east, put(PRIMARY, key, "before")).await?;
        }
        sites.connect(PRIMARY).await?;
        sites.pair(PRIMARY, STANDBY).await?;
        sites.east.drained(PRIMARY).await?;
        sites.west.until(STANDBY, "a known recovery point", |status| status["complete_until"].is_string()).await?;
        // A primary that still takes writes must be demoted first.
        needs_force(sites).await?;

        sites.cut();
        let stranded = write(&mut east, put(PRIMARY, "stranded", "east")).await?;
        needs_force(sites).await?;
        follow(sites, SECOND_SITE, "Forced failover").await?;
        let winner = write(&mut west, put(STANDBY, "contested", "west")).await?;
        let loser = write(&mut east, put(PRIMARY, "contested", "east")).await?;
        must(loser < winner, format!("version {loser} of the earlier era sorts after {winner}"))?;
        let at_west = versions(&mut west, STANDBY).await?;

        // The restart also closes the circuit breaker of east's remote.
        sites.east.cluster.node(0).kill();
        sites.heal();
        sites.east.cluster.node(0).start()?;
        sites.east.cluster.node_ready(0).await?;
        let mut east = sites.east.client();
        // Not even the first write is taken, although east has not announced itself yet.
        refused(&mut east, delete(PRIMARY, "untouched"), 403, "AccessDenied").await?;
        refused(&mut east, put(PRIMARY, "late", ""), 403, "AccessDenied").await?;
        assert_eq!(sites.east.replication(PRIMARY).await.map_err(Failure::new)?["role"], "fenced");
        reads(&mut east, get(PRIMARY, "contested"), "east").await?;

        let mut reports = follow(sites, SECOND_SITE, "Return of the old site").await?;
        must(reports[1].contains("everyone but the root user"), reports[1].clone())?;
        let report = reports.remove(0);
        must(report.contains(&stranded) && report.contains(&loser) && !report.contains("untouched"), report)?;
        for key in ["contested", "stranded"] {
            reads(&mut east, get(KEPT, key), "east").await?;
        }
        assert_eq!(versions(&mut east, KEPT).await?.len(), 2);
        // This user's own policy allows everything.
        let mut user = sites.east.client_with(&sites.east.partner_keys);
        let lift = || Call::bucket(Method::DELETE, KEPT).query("policy", "");
        for call in [get(KEPT, "stranded"), lift()] {
            refused(&mut user, call, 403, "AccessDenied").await?;
        }
        done(&mut east, lift()).await?;
        let probe = async || reads(&mut user, get(KEPT, "stranded"), "east").await.map_err(|it| it.to_string());
        wait::until("the policy to be lifted", SETTLES_WITHIN, probe).await?;

        sites.west.until(STANDBY, "the new standby", |status| status["partner_role"] == "standby").await?;
        sites.west.drained(STANDBY).await?;
        assert_eq!(equal_versions(sites, PRIMARY, STANDBY).await?, at_west, "nothing of the old site is merged");

        follow(sites, SECOND_SITE, "Failback").await?;
        done(&mut east, put(PRIMARY, "contested", "back")).await?;
        sites.east.drained(PRIMARY).await?;
        equal_versions(sites, PRIMARY, STANDBY).await?;
        reads(&mut west, get(STANDBY, "contested"), "back").await
    })
    .await;
}

/// Checks that west is not promoted without `--force`.
async fn needs_force(sites: &Sites) -> Test {
    let (code, output) = sites.west.attempt("replicate promote photos").await?;
    must(code == Some(1) && output.contains("--force"), format!("{code:?}: {output}"))?;
    refused(&mut sites.west.client(), put(STANDBY, "early", ""), 403, "AccessDenied").await
}
