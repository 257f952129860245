//! A pair that two provision files declare.

use holdfast_tests::client::sign::Keys;
use holdfast_tests::sites::Site;

use super::{BUCKET, in_sync, list, on_sites, says, switch};
use crate::remote::{Test, done, must, refused};
use crate::replication::{get, put, reads, small};

const PROVISION: &str = "provision provision.toml";

/// Both files have the same user, key and bucket, and differ only in `[site]`.
fn declare(site: &Site, begins_as: &str, other: &Site) -> std::io::Result<()> {
    let (name, endpoint, secret) = (other.name, other.relay.endpoint(), "s".repeat(32));
    let text = format!(
        "[site]\nbegins_as = '{begins_as}'\npartner = '{name}'\nendpoint = '{endpoint}'\nsecret = '{secret}'\n\
         [[users]]\nname = 'ann'\n[[keys]]\nuser = 'ann'\naccess_key = 'ANN'\nsecret_key = 'the-secret-of-ann'\n\
         [[buckets]]\nname = '{BUCKET}'\nowner = 'ann'\nversioning = true\n"
    );
    std::fs::write(site.cluster.dir().join("provision.toml"), text)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_files_apply_in_either_order_after_a_failover_and_at_a_rebuilt_site() {
    on_sites(small(), small(), async |sites| -> Test {
        let ann = Keys { access: "ANN".to_owned(), secret: "the-secret-of-ann".to_owned() };
        let (east, west) = (&sites.east, &sites.west);
        declare(east, "primary", west)?;
        declare(west, "standby", east)?;
        says(east, PROVISION, 1, &["has not begun"]).await?;
        refused(&mut east.client(), list(BUCKET), 404, "NoSuchBucket").await?;
        says(west, PROVISION, 0, &["standby of site east", "not from this file"]).await?;
        says(east, &format!("{PROVISION} --wait"), 0, &["primary of site west"]).await?;
        done(&mut east.client_with(&ann), put(BUCKET, "k", "data")).await?;
        in_sync(east).await?;

        switch(east, west).await?;
        for (site, role) in [(east, "standby"), (west, "primary")] {
            let (result, status) = (site.json(PROVISION).await?, site.json("site status").await?);
            must(result["changed"] == serde_json::json!([]) && status["role"] == role, format!("{result} {status}"))?;
        }

        sites.east = Site::start("east", small()).await?;
        let (east, west) = (&sites.east, &sites.west);
        declare(east, "primary", west)?;
        declare(west, "standby", east)?;
        says(east, PROVISION, 0, &["standby of site west"]).await?;
        says(west, PROVISION, 0, &["credentials of site east"]).await?;
        east.run("site status --wait 2m").await?;
        reads(&mut east.client_with(&ann), get(BUCKET, "k"), "data").await
    })
    .await;
}
