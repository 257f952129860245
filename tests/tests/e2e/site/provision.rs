//! A pair that two provision files declare.

use holdfast_tests::client::sign::Keys;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::Site;

use super::{BUCKET, comes_to, in_sync, is_revoked, list, on_sites, says, switch};
use crate::remote::{Test, done, must, refused};
use crate::replication::{get, put, reads, small};

const PROVISION: &str = "provision provision.toml";

/// Both files have the same user, key and bucket, and differ only in `[site]`.
fn declare(site: &Site, begins_as: &str, other: &Site) -> std::io::Result<()> {
    declare_with_secret(site, begins_as, other, &"s".repeat(32))
}

fn declare_with_secret(site: &Site, begins_as: &str, other: &Site, secret: &str) -> std::io::Result<()> {
    let (name, endpoint) = (other.name, other.relay.endpoint());
    let text = format!(
        "[site]\nbegins_as = '{begins_as}'\npartner = '{name}'\nendpoint = '{endpoint}'\nsecret = '{secret}'\n\
         [[users]]\nname = 'ann'\n[[keys]]\nuser = 'ann'\naccess_key = 'ANN'\nsecret_key = 'the-secret-of-ann'\n\
         [[buckets]]\nname = '{BUCKET}'\nowner = 'ann'\nversioning = true\n"
    );
    std::fs::write(site.cluster.dir().join("provision.toml"), text)
}

/// Applies a file with only the user `ann`, who has these further `fields`, and her key.
async fn provision_key(site: &Site, fields: &str, secret: &str) -> Result<String, Failure> {
    let text = format!(
        "[[users]]\nname = 'ann'\n{fields}\n[[keys]]\nuser = 'ann'\naccess_key = 'ANN'\nsecret_key = '{secret}'\n"
    );
    std::fs::write(site.cluster.dir().join("provision.toml"), text)?;
    site.run(PROVISION).await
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_site_provisions_a_revoked_key_again() {
    on_sites(small(), small(), async |sites| -> Test {
        let ann = Keys { access: "ANN".to_owned(), secret: "the-secret-of-ann".to_owned() };
        let east = &sites.east;
        let west = &sites.west;
        declare(east, "primary", west)?;
        declare(west, "standby", east)?;
        west.run(PROVISION).await?;
        east.run(&format!("{PROVISION} --wait")).await?;

        east.run("key remove ANN").await?;
        says(east, PROVISION, 0, &["key ANN was revoked"]).await?;
        is_revoked(east, &ann).await?;
        switch(east, west).await?;
        says(west, PROVISION, 0, &["key ANN was revoked"]).await?;
        is_revoked(west, &ann).await?;

        let renewed = Keys { access: "ANN".to_owned(), secret: "the-new-secret-of-ann".to_owned() };
        provision_key(west, "", &renewed.secret).await?;
        let output = provision_key(west, "", &ann.secret).await?;
        must(output.contains("key ANN was revoked"), output)?;
        comes_to(&mut west.client_with(&renewed), list(BUCKET), 200, "").await?;

        // The other fields of such an entry still apply.
        let disabled =
            format!("[[keys]]\nuser = 'ann'\naccess_key = 'ANN'\nsecret_key = '{}'\nenabled = false\n", ann.secret);
        std::fs::write(west.cluster.dir().join("provision.toml"), disabled)?;
        let result = west.json(PROVISION).await?;
        must(result["changed"] == serde_json::json!(["key ANN"]), result.to_string())?;

        // A file may return to an earlier secret, but only while the key exists.
        let replaced = "the-third-secret-of-ann";
        provision_key(west, "", replaced).await?;
        let output = provision_key(west, "", &renewed.secret).await?;
        must(!output.contains("was revoked"), output)?;

        // The key must not pass to the next person at a DN either.
        west.run("user remove ann").await?;
        for secret in [renewed.secret.as_str(), replaced] {
            let output = provision_key(west, "ldap = 'uid=ann,dc=example'", secret).await?;
            must(output.contains("key ANN was revoked"), output)?;
        }
        let keys = west.run("key list").await?;
        must(!keys.contains("ANN"), keys)?;

        // Neither must a removed directory user return, until an operator declares it.
        let entry = "ldap = 'uid=ann,dc=example'";
        west.run("user remove ann").await?;
        let output = provision_key(west, entry, "the-fourth-secret-of-ann").await?;
        must(output.contains("directory user ann was removed"), output)?;
        let users = west.run("user list").await?;
        must(!users.contains("uid=ann"), users)?;

        west.run("user set ann --ldap uid=ann,dc=example").await?;
        provision_key(west, entry, "the-fourth-secret-of-ann").await?;
        let keys = west.run("key list").await?;
        must(keys.contains("ANN"), keys)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_or_stopped_pair_needs_a_new_secret() {
    on_sites(small(), small(), async |sites| -> Test {
        let east = &sites.east;
        let west = &sites.west;
        declare(west, "standby", east)?;
        west.run(PROVISION).await?;

        west.run("key remove holdfast-site").await?;
        says(west, PROVISION, 0, &["site east calls was revoked"]).await?;
        let keys = west.run("key list").await?;
        must(!keys.contains("holdfast-site"), keys)?;

        west.run("site stop --force").await?;
        says(west, PROVISION, 0, &["the pair with east does not begin"]).await?;

        declare_with_secret(west, "standby", east, &"n".repeat(32))?;
        says(west, PROVISION, 0, &["standby of site east"]).await?;
        let keys = west.run("key list").await?;
        must(keys.contains("holdfast-site"), keys)
    })
    .await;
}
