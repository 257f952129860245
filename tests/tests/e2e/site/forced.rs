//! The loss of a site, by the commands of the disaster recovery page.

use holdfast_tests::sites::{Site, Sites};

use super::{
    BUCKET, add_user, bucket_policy, comes_to, create_filled, everything, in_sync, is_revoked, list, on_sites, pair,
    restart, share_secret, until,
};
use crate::remote::{Test, done, must, refused};
use crate::replication::page::{RECOVERY, follow};
use crate::replication::{create_versioned, equal_versions, get, put, reads, small, versions, write};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_site_is_fenced_when_it_returns_and_every_difference_is_named() {
    on_sites(small(), small(), async |sites| -> Test {
        let ann = add_user(&sites.east, "ann", &everything()).await?;
        let revoked_at_east = sites.east.create_key("ann").await?;
        let revoked_at_west = sites.east.create_key("ann").await?;
        add_user(&sites.east, "untouched", &everything()).await?;
        let (mut east, mut west) = (sites.east.client_with(&ann), sites.west.client_with(&ann));
        create_versioned(&mut east, BUCKET).await?;
        done(&mut east, put(BUCKET, "contested", "before")).await?;
        create_filled(&mut east, "guarded", "before").await?;
        pair(sites, "").await?;
        until(&sites.west, "a known recovery point", |status| status["complete"] == true).await?;

        sites.cut();
        let stranded = write(&mut east, put(BUCKET, "stranded", "east")).await?;
        create_filled(&mut east, "unsent", "east").await?;
        done(&mut east, bucket_policy("guarded", "Deny", "")).await?;
        sites.east.run(&format!("key remove {}", revoked_at_east.access)).await?;
        let eve = add_user(&sites.east, "eve", &everything()).await?;
        sites.east.cluster.node(0).kill();

        let warning = follow(sites, RECOVERY, "Forced failover").await?.remove(0).to_lowercase();
        must(warning.contains("settings") && warning.contains("objects"), warning)?;
        comes_to(&mut west, put(BUCKET, "contested", "west"), 200, "").await?;
        sites.west.run(&format!("key remove {}", revoked_at_west.access)).await?;
        let at_west = versions(&mut west, BUCKET).await?;

        sites.heal();
        restart(&mut sites.east).await?;
        // Not even the first request is served by the old rules.
        let first = sites.east.client_with(&revoked_at_west).call(get(BUCKET, "contested")).await?;
        must(first.status == 403, format!("the revoked key got {}", first.status))?;
        refused(&mut sites.east.client(), put(BUCKET, "late", ""), 403, "AccessDenied").await?;
        until(&sites.east, "the fence", |status| status["role"] == "fenced").await?;

        let report = follow(sites, RECOVERY, "Return of the old site").await?.remove(0);
        let keys = [&revoked_at_east, &revoked_at_west, &eve].map(|keys| keys.access.as_str());
        for name in keys.into_iter().chain([stranded.as_str(), "eve", "unsent", "guarded"]) {
            must(report.contains(name), format!("{name} is not named: {report}"))?;
        }
        must(!report.contains("untouched"), report)?;
        reads(&mut sites.east.client(), get("kept-photos", "stranded"), "east").await?;
        // The bucket that west never had is kept too, for the root user alone.
        reads(&mut sites.east.client(), get("unsent", "k"), "east").await?;
        let mut east = sites.east.client_with(&ann);
        refused(&mut east, get("unsent", "k"), 403, "AccessDenied").await?;

        in_sync(&sites.west).await?;
        assert_eq!(equal_versions(sites, BUCKET, BUCKET).await?, at_west, "nothing of the old site is merged");
        is_revoked(&sites.east, &revoked_at_west).await?;
        is_revoked(&sites.east, &eve).await?;
        follow(sites, RECOVERY, "Failback").await?;
        comes_to(&mut east, put(BUCKET, "contested", "back"), 200, "").await?;
        comes_to(&mut west, get(BUCKET, "contested"), 200, "back").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_site_is_rebuilt_from_an_empty_cluster() {
    on_sites(small(), small(), async |sites| -> Test {
        let ann = add_user(&sites.east, "ann", &everything()).await?;
        let mut east = sites.east.client_with(&ann);
        create_versioned(&mut east, BUCKET).await?;
        done(&mut east, put(BUCKET, "k", "of the old east")).await?;
        done(&mut east, bucket_policy(BUCKET, "Deny", "hr/")).await?;
        pair(sites, "").await?;
        until(&sites.west, "a known recovery point", |status| status["complete"] == true).await?;

        sites.east.cluster.node(0).kill();
        follow(sites, RECOVERY, "Forced failover").await?;
        let mut west = sites.west.client_with(&ann);
        comes_to(&mut west, put(BUCKET, "hr/k", "of west"), 200, "").await?;
        create_filled(&mut west, "later", "of west").await?;

        replace_east(sites).await?;
        follow(sites, RECOVERY, "Rebuild a lost site").await?;
        follow(sites, RECOVERY, "Failback").await?;
        let mut east = sites.east.client_with(&ann);
        comes_to(&mut east, list(BUCKET), 200, "hr/k").await?;
        reads(&mut east, get(BUCKET, "k"), "of the old east").await?;
        reads(&mut east, get("later", "k"), "of west").await?;
        refused(&mut east, get(BUCKET, "hr/k"), 403, "AccessDenied").await?;
        done(&mut east, put(BUCKET, "k", "of the new east")).await?;
        in_sync(&sites.east).await?;
        assert_eq!(equal_versions(sites, BUCKET, BUCKET).await?.len(), 3);
        Ok(())
    })
    .await;
}

/// The new cluster has another address and another cluster secret.
async fn replace_east(sites: &mut Sites) -> Test {
    let mut options = small();
    options.env.push(("HOLDFAST_CLUSTER_SECRET".to_owned(), "the-secret-of-the-new-east".to_owned()));
    sites.east = Site::start("east", options).await?;
    share_secret(sites)
}
