//! The planned switch of the disaster recovery page, there and back, while an application writes with its own key and
//! changes only its endpoint. Run it with `--nocapture` to see the commands' output, the write pauses and the lag.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use holdfast_tests::body;
use holdfast_tests::client::raw::Raw;
use holdfast_tests::client::sign::Keys;
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site, Sites};
use holdfast_tests::wait;
use serde_json::Value;

use super::page::{SECOND_SITE, follow, write_users_file};
use super::{PRIMARY, equal_versions, get, on_sites, put};
use crate::migrate::versioning;
use crate::remote::{Test, done, must, refused};

const NODES: usize = 3;
/// The pause between the requests of a client.
const PACE: Duration = Duration::from_millis(100);
/// How many writes a site must acknowledge before the drill goes on.
const WRITES_PER_PHASE: usize = 30;
const BODY_BYTES: usize = 1024;

struct AcknowledgedWrite {
    key: String,
    version: String,
    body: u64,
    site: &'static str,
    at: Instant,
}

/// One client for each pair of gateways. Each has its own objects, and tries the other site after a 403.
#[derive(Default)]
struct DrillLoad {
    writes: RefCell<Vec<AcknowledgedWrite>>,
    is_over: Cell<bool>,
}

impl DrillLoad {
    async fn client(&self, sites: &Sites, keys: &Keys, number: usize) -> Test {
        let mut targets = [&sites.east, &sites.west].map(|site| {
            let s3 = Raw::new(&site.cluster.gateways()[number], keys.clone(), SETTLES_WITHIN);
            (site.name, s3)
        });
        let mut id = number as u64;
        // A write is repeated until it is acknowledged, because one that got a 503 may have taken effect.
        let mut is_repeat = false;
        let mut unavailable = 0_u32;
        while is_repeat || !self.is_over.get() {
            let (site, s3) = &mut targets[0];
            let key = format!("d{}/client-{number}", id % 8);
            let reply = s3.call(put(PRIMARY, &key, body::make(id, BODY_BYTES))).await?;
            is_repeat = !reply.status.is_success();
            match reply.status.as_u16() {
                200 => {
                    let (version, at) = (reply.header("x-amz-version-id").unwrap_or_default().into(), Instant::now());
                    self.writes.borrow_mut().push(AcknowledgedWrite { key, version, body: id, site, at });
                    id += NODES as u64;
                }
                403 => targets.reverse(),
                503 => unavailable += 1,
                status => return Err(Failure::new(format!("{site} responded with {status}: {}", reply.text()))),
            }
            tokio::time::sleep(PACE).await;
        }

        println!("--- client {number} repeated {unavailable} writes after a 503");
        Ok(())
    }

    /// Waits until `site` has acknowledged more writes and its standby keeps up.
    async fn runs_at(&self, site: &Site) -> Test {
        let count = || self.writes.borrow().iter().filter(|write| write.site == site.name).count();
        let wanted = count() + WRITES_PER_PHASE;
        let probe = async || if count() >= wanted { Ok(()) } else { Err(format!("{} of {wanted}", count())) };
        wait::until(&format!("writes at {}", site.name), SETTLES_WITHIN, probe).await?;
        let keeps_up = |status: &Value| status["complete"] == true && status["lag_seconds"].as_f64() < Some(2.0);
        let status = site.until(PRIMARY, "a small lag", keeps_up).await?;
        println!(
            "--- {} is the primary of era {}, with a lag of {} s",
            site.name, status["era"], status["lag_seconds"]
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_switch_there_and_back_loses_no_write() {
    let options = Options { nodes: NODES, shards: 2, ..Options::default() };
    on_sites(options.clone(), options, async |sites| -> Test {
        let (sites, load) = (&*sites, DrillLoad::default());
        let (keys, _) = (write_users_file(&sites.east)?, write_users_file(&sites.west)?);
        sites.east.run("provision users.toml").await?;
        sites.east.run("bucket create photos --owner ann").await?;
        done(&mut sites.east.client(), versioning(PRIMARY, "Enabled")).await?;
        let operator = async {
            let outputs = follow(sites, SECOND_SITE, "Single buckets").await?.concat();
            must(!outputs.to_lowercase().contains("warning"), outputs)?;
            load.runs_at(&sites.east).await?;
            follow(sites, SECOND_SITE, "Planned failover").await?;
            load.runs_at(&sites.west).await?;
            refused(&mut sites.east.client(), put(PRIMARY, "late", ""), 403, "AccessDenied").await?;
            follow(sites, SECOND_SITE, "Failback").await?;
            load.runs_at(&sites.east).await?;
            load.is_over.set(true);
            Ok::<_, Failure>(())
        };
        tokio::try_join!(operator, try_join_all((0..NODES).map(|number| load.client(sites, &keys, number))))?;
        assert_eq!(sites.east.drained(PRIMARY).await?["era"], 2);
        follow(sites, SECOND_SITE, "Verify the standby").await?;
        check(sites, &keys, &load.writes.take()).await
    })
    .await;
}

async fn check(sites: &Sites, keys: &Keys, writes: &[AcknowledgedWrite]) -> Test {
    let listed = equal_versions(sites, PRIMARY, PRIMARY).await?;
    let lost = writes.iter().filter(|write| !listed.iter().any(|it| it.key == write.key && it.id == write.version));
    let lost: Vec<_> = lost.map(|write| (&write.key, &write.version, write.site)).collect();
    must(lost.is_empty(), format!("acknowledged writes are lost: {lost:?}"))?;
    let last: BTreeMap<_, _> = writes.iter().map(|write| (&write.key, write.body)).collect();
    for mut s3 in [sites.east.client_with(keys), sites.west.client_with(keys)] {
        for (key, id) in &last {
            body::verify(*id, &done(&mut s3, get(PRIMARY, key)).await?.body)?;
        }
    }
    // The first three digits of a version ID are its era.
    let eras: BTreeSet<_> = writes.iter().map(|write| (&write.version[..3], write.site)).collect();
    assert_eq!(eras, [("000", "east"), ("001", "west"), ("002", "east")].into());
    for pair in writes.windows(2).filter(|pair| pair[0].site != pair[1].site) {
        println!("--- writes paused for {:.2?} from {} to {}", pair[1].at - pair[0].at, pair[0].site, pair[1].site);
    }
    println!("--- none of {} acknowledged writes is lost; both sites list {} versions", writes.len(), listed.len());
    Ok(())
}
