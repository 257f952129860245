//! The start of a pair: conflicts, existing pairs of buckets, and what stays at one site.

use holdfast_tests::cluster::Options;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{PARTNER_USER, Site, Sites};
use serde_json::Value;

use super::{
    BUCKET, accept_command, add_user, comes_to, create, create_filled, everything, in_sync, is_revoked, list, on_sites,
    pair, restart, says, share_secret, start_command, switch,
};
use crate::identities::allow;
use crate::remote::{MIB, Test, done, must, refused};
use crate::replication::page::{SECOND_SITE, follow};
use crate::replication::{delete, equal_versions, get, put, reads, small};
use crate::scrub::blobs;

/// Everything that a start could change.
async fn inventory(site: &Site) -> Result<Vec<Value>, Failure> {
    let mut all = Vec::new();
    for path in ["/v1/users", "/v1/keys", "/v1/policies", "/v1/replication"] {
        all.push(site.admin(path).await.map_err(Failure::new)?);
    }
    all.push(done(&mut site.client(), list("")).await?.text().into());
    Ok(all)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conflicts_are_listed_and_nothing_changes_until_they_are_resolved() {
    on_sites(small(), small(), async |sites| -> Test {
        let (east, west) = (&sites.east, &sites.west);
        let ann = add_user(east, "ann", &everything()).await?;
        let other_ann = add_user(west, "ann", &[allow("s3:GetObject", "*")]).await?;
        let admin = add_user(west, "ops-west", &everything()).await?;
        create_filled(&mut east.client(), BUCKET, "east").await?;
        create_filled(&mut east.client(), "harmless", "east").await?;
        create_filled(&mut west.client(), BUCKET, "west").await?;
        create_filled(&mut west.client(), "own-west", "west").await?;

        west.run(&accept_command(sites)).await?;
        let before = [inventory(east).await?, inventory(west).await?];
        let conflicts = [BUCKET, "ann", &other_ann.access, "ops-west", "own-west"];
        for flags in ["--dry-run", ""] {
            let output = says(east, &start_command(sites, flags), 1, &conflicts).await?;
            must(!output.contains("harmless"), output)?;
            assert_eq!([inventory(east).await?, inventory(west).await?], before);
        }
        assert_eq!(east.admin("/v1/site").await, Ok(Value::Null));
        reads(&mut west.client_with(&other_ann), get(BUCKET, "k"), "west").await?;

        done(&mut west.client(), delete(BUCKET, "k")).await?;
        for command in ["bucket remove photos", "user remove ann", "policy remove ann"] {
            west.run(command).await?;
        }
        pair(sites, "--exclude own-* --local ops-*").await?;
        comes_to(&mut west.client_with(&ann), get(BUCKET, "k"), 200, "east").await?;
        is_revoked(west, &other_ann).await?;

        // Excluded and local names belong to each site, whatever its role is.
        let (mut at_west, own) = (west.client_with(&admin), add_user(east, "ops-east", &everything()).await?);
        done(&mut at_west, put("own-west", "k", "still writable")).await?;
        create_filled(&mut at_west, "own-both", "west").await?;
        create_filled(&mut east.client(), "own-both", "east").await?;
        create_filled(&mut east.client(), "own-east", "east").await?;
        switch(east, west).await?;
        in_sync(west).await?;
        reads(&mut at_west, get("own-both", "k"), "west").await?;
        reads(&mut east.client_with(&own), get("own-both", "k"), "east").await?;
        done(&mut east.client_with(&own), put("own-east", "k", "still writable")).await?;
        refused(&mut at_west, list("own-east"), 404, "NoSuchBucket").await?;
        refused(&mut east.client(), list("own-west"), 404, "NoSuchBucket").await?;
        is_revoked(west, &own).await?;
        is_revoked(east, &admin).await?;
        says(west, "site include own-*", 1, &["own-both"]).await?;

        switch(west, east).await?;
        follow(sites, SECOND_SITE, "Exclude buckets").await?;
        follow(sites, SECOND_SITE, "Keep identities local").await?;
        for bucket in ["scratch", "included"] {
            create_filled(&mut east.client(), bucket, "east").await?;
        }
        comes_to(&mut at_west, get("included", "k"), 200, "east").await?;
        refused(&mut at_west, list("scratch"), 404, "NoSuchBucket").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sites_with_different_root_keys_and_a_site_with_itself_are_not_paired() {
    on_sites(small(), small(), async |sites| -> Test {
        let node = sites.west.cluster.node(0);
        node.env.push(("HOLDFAST_ROOT_ACCESS_KEY".to_owned(), "anotherroot".to_owned()));
        restart(&mut sites.west).await?;
        sites.west.run(&accept_command(sites)).await?;
        says(&sites.east, &start_command(sites, ""), 1, &["root"]).await?;
        says(&sites.west, &start_command(sites, ""), 1, &[]).await?;
        assert_eq!(sites.east.admin("/v1/site").await, Ok(Value::Null));
        done(&mut sites.east.client(), create(BUCKET)).await.map(drop)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pair_of_buckets_is_adopted_without_copying_and_another_goes_on_by_itself() {
    let options = Options { shards: 2, ..small() };
    let mut sites = Sites::start(options.clone(), options).await.unwrap();
    adopt(&mut sites).await.unwrap_or_else(|failure| panic!("{failure}"));
}

async fn adopt(sites: &mut Sites) -> Test {
    share_secret(sites)?;
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    sites.connect("photos,logs=logs-dr").await?;
    for (bucket, standby) in [(BUCKET, BUCKET), ("logs", "logs-dr")] {
        done(&mut east, create(bucket)).await?;
        done(&mut east, put(bucket, "large", vec![7; 2 * MIB])).await?;
        sites.pair(bucket, standby).await?;
        sites.east.drained(bucket).await?;
    }
    let mut files = blobs(&mut sites.west.cluster, 0);
    files.sort();
    must(files.len() >= 2, format!("west has the blobs {files:?}"))?;

    let scope = format!("--exclude logs* --local {PARTNER_USER}");
    // The pair that stays on its own keeps its remotes.
    says(&sites.west, &accept_command(sites), 1, &["logs-dr", "east-site"]).await?;
    sites.west.run(&accept_command(sites).replace("east", "east-site")).await?;
    let start = start_command(sites, &scope).replace("west", "west-site");
    says(&sites.east, &start, 1, &[BUCKET, "--adopt"]).await?;
    done(&mut east, put(BUCKET, "meanwhile", "data")).await?;
    comes_to(&mut west, get(BUCKET, "meanwhile"), 200, "data").await?;
    sites.east.run(&format!("{start} --adopt")).await?;
    in_sync(&sites.east).await?;
    let mut after = blobs(&mut sites.west.cluster, 0);
    after.sort();
    assert_eq!(after, files, "no data was sent again");

    switch(&sites.east, &sites.west).await?;
    done(&mut west, put(BUCKET, "after", "west")).await?;
    comes_to(&mut east, get(BUCKET, "after"), 200, "west").await?;
    assert_eq!(equal_versions(sites, BUCKET, BUCKET).await?.len(), 3);
    done(&mut east, put("logs", "after", "east")).await?;
    comes_to(&mut west, get("logs-dr", "after"), 200, "east").await?;
    refused(&mut west, put("logs-dr", "k", ""), 403, "AccessDenied").await
}
