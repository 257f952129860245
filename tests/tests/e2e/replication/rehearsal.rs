//! What is checked before a planned failover, and what the commands say about names and owners.

use holdfast_tests::client::checked;
use holdfast_tests::client::raw::Call;
use holdfast_tests::sites::{PARTNER_USER, SETTLES_WITHIN, Site, Sites};
use holdfast_tests::wait;
use http::Method;
use serde_json::{Value, json};

use super::{FOR, PRIMARY, STANDBY, get, on_sites, put, reads, small};
use crate::events::single;
use crate::identities::policy;
use crate::remote::{Test, done, must, refused};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demotion_changes_nothing_unless_the_other_site_can_take_over() {
    // West has no master key.
    let east = single(1, &[("HOLDFAST_ENCRYPTION_KEYS", "east:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=")]);
    on_sites(east, small(), async |sites| -> Test {
        names_and_owners(sites).await?;
        permissions(sites).await?;
        remotes(sites).await?;
        default_encryption(sites).await?;
        quota(sites).await?;
        promotion(sites).await
    })
    .await;
}

/// Runs a command that must exit with `code` and print all of `parts`.
async fn says(site: &Site, command: &str, code: i32, parts: &[&str]) -> Test {
    let (found, output) = site.attempt(command).await?;
    let is_expected = found == Some(code) && parts.iter().all(|part| output.contains(part));
    must(is_expected && !output.contains("--force"), format!("`{command}` exited with {found:?}: {output}"))
}

async fn is_not_demoted(sites: &Sites, cause: &str) -> Test {
    says(&sites.east, "replicate demote photos", 1, &["was not demoted", cause]).await?;
    done(&mut sites.east.client(), put(PRIMARY, "still", "taken")).await.map(drop)
}

async fn names_and_owners(sites: &Sites) -> Test {
    let (east, west) = (&sites.east, &sites.west);
    east.run("user set ann").await?;
    east.run("bucket create photos --owner ann").await?;
    done(&mut east.client(), put(PRIMARY, "k", "data")).await?;
    sites.connect(FOR).await?;
    let create = format!("bucket create photos-dr --standby-of east/photos --key {}", west.partner_keys.access);
    says(west, &create, 0, &["must change the bucket name"]).await?;
    says(east, "replicate start photos --to west", 0, &["must change the bucket name", "owner is ann at this"]).await?;
    east.drained(PRIMARY).await?;

    says(west, "bucket owner photos-dr ann", 1, &["ann"]).await?;
    west.run("user set ann").await?;
    let mut ann = west.client_with(&west.create_key("ann").await?);
    for command in [format!("{create} --owner ann"), "bucket create photos-dr --owner ann".to_owned()] {
        says(west, &command, 1, &["belongs to the root user", "holdfast bucket owner"]).await?;
    }
    refused(&mut ann, get(STANDBY, "k"), 403, "AccessDenied").await?;
    west.run("bucket owner photos-dr ann").await?;
    let probe = async || reads(&mut ann, get(STANDBY, "k"), "data").await.map_err(|it| it.to_string());
    wait::until("the gateway to know the owner", SETTLES_WITHIN, probe).await?;
    west.run("bucket create photos-dr --owner ann").await?;
    let output = east.run("replicate start photos").await?;
    must(!output.contains("owner"), output)
}

/// Replaces the policy of the user as whom west calls east, and waits until east's gateway applies it. `statuses` are
/// what that user then gets for reading the object `k`, listing the bucket, and reading the missing object `hr/k`.
async fn allow_west(sites: &Sites, statements: &[Value], statuses: [u16; 3]) -> Test {
    std::fs::write(sites.east.cluster.dir().join("partner.json"), policy(statements))?;
    sites.east.run(&format!("policy set {PARTNER_USER} partner.json")).await?;
    let mut west = sites.east.client_with(&sites.east.partner_keys);
    let probe = async || {
        let mut found = Vec::new();
        for call in [get(PRIMARY, "k"), Call::bucket(Method::GET, PRIMARY), get(PRIMARY, "hr/k")] {
            found.push(west.call(call).await.map_err(|error| error.to_string())?.status.as_u16());
        }
        if found == statuses { Ok(()) } else { Err(format!("{found:?}")) }
    };
    Ok(wait::until("the gateway to know the policy", SETTLES_WITHIN, probe).await?)
}

fn statement(effect: &str, action: &str, resource: &str) -> Value {
    json!({ "Effect": effect, "Action": action, "Resource": resource })
}

async fn permissions(sites: &Sites) -> Test {
    let all = statement("Allow", "s3:*", "*");
    allow_west(sites, &[statement("Allow", "s3:GetObject", "*")], [200, 403, 403]).await?;
    is_not_demoted(sites, "s3:ReplicateObject").await?;
    allow_west(sites, &[all.clone(), statement("Deny", "s3:*", "arn:aws:s3:::photos/hr/*")], [200, 200, 403]).await?;
    is_not_demoted(sites, "keys such as \"hr/\"").await?;
    allow_west(sites, &[all], [200, 200, 404]).await
}

async fn remotes(sites: &Sites) -> Test {
    sites.east.relay.cut();
    is_not_demoted(sites, "its remote \"east\" failed").await?;
    sites.heal();
    Ok(())
}

async fn default_encryption(sites: &Sites) -> Test {
    let rule =
        "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>";
    let document =
        format!("<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>");
    let mut east = sites.east.client();
    sites.east.drained(PRIMARY).await?;
    done(&mut east, checked::document(Method::PUT, PRIMARY, "encryption", document)).await?;
    says(&sites.east, "replicate demote photos", 1, &["was not demoted", "default encryption"]).await?;
    done(&mut east, Call::bucket(Method::DELETE, PRIMARY).query("encryption", "")).await.map(drop)
}

/// The bucket has the objects `k` and `still`, with nine bytes in all. It is exactly full afterwards, which is no obstacle.
async fn quota(sites: &Sites) -> Test {
    for (limits, cause) in [
        ("--bytes 8", "has 9 bytes and a quota of 8"),
        ("--bytes 9 --objects 1", "has 2 objects and versions and a quota of 1"),
    ] {
        sites.west.run(&format!("bucket quota photos-dr {limits}")).await?;
        is_not_demoted(sites, cause).await?;
    }
    sites.west.run("bucket quota photos-dr --objects 2").await.map(drop)
}

/// A permission that is lost between the two commands is named, and the old primary can take its role back.
async fn promotion(sites: &Sites) -> Test {
    sites.east.drained(PRIMARY).await?;
    says(&sites.east, "replicate demote photos", 0, &["Demoted", "must change the bucket name"]).await?;
    allow_west(sites, &[statement("Allow", "s3:GetObject", "*")], [200, 403, 403]).await?;
    says(&sites.west, "replicate promote photos-dr", 1, &["cannot call the other", "s3:ReplicateObject"]).await?;
    says(&sites.east, "replicate promote photos", 0, &["No write was lost"]).await?;
    done(&mut sites.east.client(), put(PRIMARY, "again", "")).await.map(drop)
}
