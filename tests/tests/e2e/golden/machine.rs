//! The directories that a released program has written for a pair of sites, in `tests/golden/FORMAT/sites` and
//! `tests/golden/0.2.0`. The primary, east, is a machine with three `disks` and erasure coding. The standby, west, is a
//! single node.

use std::path::Path;

use holdfast_tests::cluster::{Cluster, Options, binary};
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site, Sites};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::access::AccessRules;
use super::fifth::{BucketHistory, create_tenant, has_tenant};
use super::second::NOWHERE;
use super::{KEYS, RELEASED, Test, body, differences, done, finalize, golden, pack, read_buckets, start, stop, unpack};
use crate::remote::must;
use crate::replication::kms::under_key;
use crate::replication::{create_versioned, delete, equal_versions, get, put, reads};
use crate::site::{BUCKET, SECRET_FILE, comes_to, in_sync, pair, share_secret, switch};

/// The folder of the pair within that of its format.
pub const FOLDER: &str = "sites";
const DISKS: [&str; 3] = ["disk1", "disk2", "disk3"];
const GUARDED: &str = "guarded";

/// The content of `expected.json`.
#[derive(Serialize, Deserialize)]
pub struct Expected {
    /// The secret of the pair.
    secret: String,
    pub access: AccessRules,
    /// The history at east, from format 5 on. Both sites then have a tenant too.
    history: Option<BucketHistory>,
    east: Value,
    west: Value,
}

/// Prepares both sites for `program`, without starting them.
async fn lay_out(program: &Path) -> Result<Sites, Failure> {
    let options = |cluster_secret: &str| {
        let env = [("HOLDFAST_ENCRYPTION_KEYS", KEYS), ("HOLDFAST_CLUSTER_SECRET", cluster_secret)];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        Options { nodes: 1, shards: 1, env, ..Options::default() }
    };
    let mut east = Cluster::prepared(options("the-cluster-secret-of-east"), program.to_owned())?;
    let west = Cluster::prepared(options("the-cluster-secret-of-west"), program.to_owned())?;

    let disks = DISKS.map(|disk| east.dir().join(disk).display().to_string());
    disks.iter().try_for_each(std::fs::create_dir)?;
    east.node(0).env.push(("HOLDFAST_DISKS".to_owned(), disks.join(",")));
    east.node(0).env.push(("HOLDFAST_DISKS_CHECK".to_owned(), "off".to_owned()));
    east.node(0).env.push(("HOLDFAST_ERASURE_DELAY".to_owned(), "0".to_owned()));

    let sites = Sites { east: Site::of("east", east).await?, west: Site::of("west", west).await? };
    share_secret(&sites)?;
    Ok(sites)
}

/// Stores versions, an encrypted object and a coded one.
async fn fill(site: &Site) -> Test {
    let mut s3 = site.client();
    site.run("cluster erasure on --yes").await?;
    create_versioned(&mut s3, BUCKET).await?;

    done(&mut s3, put(BUCKET, "replaced", body(1, 100)).header("x-amz-tagging", "a=b")).await?;
    done(&mut s3, put(BUCKET, "replaced", body(2, 70_000))).await?;
    done(&mut s3, put(BUCKET, "deleted", body(3, 100))).await?;
    done(&mut s3, delete(BUCKET, "deleted")).await?;
    done(&mut s3, under_key(put(BUCKET, "encrypted", body(4, 500)), "golden")).await?;
    done(&mut s3, put(BUCKET, "coded", body(5, 2 << 20))).await?;
    site.cluster.settled(Some("2+1"), SETTLES_WITHIN).await?;
    Ok(())
}

/// Changes the endpoint at which a paired site calls its partner. Provisioning does not test the endpoint.
async fn set_endpoint(site: &Site, begins_as: &str, partner: &str, endpoint: &str) -> Test {
    let table = format!(
        "[site]\nbegins_as = \"{begins_as}\"\npartner = \"{partner}\"\nendpoint = \"{endpoint}\"\n\
         secret_file = \"{SECRET_FILE}\"\n"
    );
    std::fs::write(site.cluster.dir().join("site.toml"), table)?;
    site.run("provision site.toml --allow-pending").await.map(drop)
}

async fn read(site: &Site) -> Result<Value, Failure> {
    read_buckets(&mut site.client(), &[BUCKET, GUARDED]).await
}

/// Lets `program` write the files into `dir`, which must not exist.
pub async fn write(program: &Path, dir: &Path) -> Test {
    must(!dir.exists(), format!("{} exists, and a released directory never changes", dir.display()))?;
    let mut sites = lay_out(program).await?;
    start(&mut sites.east.cluster).await?;
    start(&mut sites.west.cluster).await?;

    fill(&sites.east).await?;
    let access = AccessRules::create(&mut sites.east.cluster, GUARDED).await?;
    create_tenant(&sites.east).await?;
    let history = Some(BucketHistory::create(&sites.east).await?);

    pair(&sites, "").await?;
    // Planned switches leave rows of their own.
    switch(&sites.east, &sites.west).await?;
    switch(&sites.west, &sites.east).await?;
    in_sync(&sites.east).await?;

    let secret = std::fs::read_to_string(sites.west.cluster.dir().join(SECRET_FILE))?;
    let expected = Expected { secret, access, history, east: read(&sites.east).await?, west: read(&sites.west).await? };

    set_endpoint(&sites.east, "primary", "west", NOWHERE).await?;
    set_endpoint(&sites.west, "standby", "east", NOWHERE).await?;
    stop(&mut sites.east.cluster).await?;
    stop(&mut sites.west.cluster).await?;

    std::fs::create_dir(dir)?;
    std::fs::write(dir.join("expected.json"), serde_json::to_string_pretty(&expected)? + "\n")?;
    pack(&sites.east.cluster, &DISKS, &dir.join("east.tar.gz"))?;
    pack(&sites.west.cluster, &["n1"], &dir.join("west.tar.gz"))
}

pub async fn check(sites: &Sites, expected: &Expected) -> Test {
    for (site, objects) in [(&sites.east, &expected.east), (&sites.west, &expected.west)] {
        let changed = differences(objects, &read(site).await?);
        must(changed.is_empty(), format!("{} is not read as it was:\n{}", site.name, changed.join("\n")))?;
        expected.access.check(&site.cluster, &site.cluster.gateways()[0]).await?;
    }

    if let Some(history) = &expected.history {
        history.check(&sites.east).await?;
        has_tenant(&sites.east).await?;
        has_tenant(&sites.west).await?;
    }
    Ok(())
}

/// Starts the pair in `dir` with `program`, and waits until it is in sync. Commands use the current program.
pub async fn open(program: &Path, dir: &Path) -> Result<(Sites, Expected), Failure> {
    let expected: Expected = serde_json::from_str(&std::fs::read_to_string(dir.join("expected.json"))?)?;
    let mut sites = lay_out(&binary::find()?).await?;
    unpack(&dir.join("east.tar.gz"), &sites.east.cluster)?;
    unpack(&dir.join("west.tar.gz"), &sites.west.cluster)?;
    std::fs::write(sites.west.cluster.dir().join(SECRET_FILE), &expected.secret)?;

    for site in [&mut sites.west, &mut sites.east] {
        site.cluster.node(0).becomes(program);
        start(&mut site.cluster).await?;
    }
    must(sites.east.cluster.storage(0).await?.coded_bytes > 0, "east has no coded object")?;
    set_endpoint(&sites.west, "standby", "east", &sites.east.relay.endpoint()).await?;
    set_endpoint(&sites.east, "primary", "west", &sites.west.relay.endpoint()).await?;
    in_sync(&sites.east).await?;
    Ok((sites, expected))
}

/// Checks that the current program reads everything in `dir`, before and after finalizing, and that the pair still
/// replicates and fails over.
pub async fn opens(dir: &Path) -> Test {
    let (mut sites, expected) = open(&binary::find()?, dir).await?;
    check(&sites, &expected).await?;

    finalize(&sites.west.cluster).await?;
    finalize(&sites.east.cluster).await?;
    check(&sites, &expected).await?;

    if let Some(history) = &expected.history {
        history.rewind(&sites.east).await?;
    }

    done(&mut sites.east.client(), put(BUCKET, "later", "at east")).await?;
    switch(&sites.east, &sites.west).await?;
    reads(&mut sites.west.client(), get(BUCKET, "later"), "at east").await?;
    done(&mut sites.west.client(), put(BUCKET, "later", "at west")).await?;
    comes_to(&mut sites.east.client(), get(BUCKET, "later"), 200, "at west").await?;
    equal_versions(&sites, BUCKET, BUCKET).await?;

    stop(&mut sites.east.cluster).await?;
    stop(&mut sites.west.cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disks_identities_and_site_pair_of_release_0_2_0_are_opened_whole() -> Test {
    opens(&golden().join("0.2.0")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tenants_history_and_site_pair_of_every_later_release_are_opened_whole() -> Test {
    for format in 5..=RELEASED {
        opens(&golden().join(format.to_string()).join(FOLDER)).await?;
    }
    Ok(())
}
