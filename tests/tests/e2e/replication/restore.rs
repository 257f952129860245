//! A cluster that is restored from a backup must not overwrite the newer data at the other site.

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::READY_WITHIN;
use holdfast_tests::sites::{Site, Sites};
use http::Method;

use super::page::{SECOND_SITE, follow};
use super::{
    PRIMARY, configuration, create_versioned, equal_versions, get, on_sites, put, reads, rule, small, under, versions,
};
use crate::backup::holdfast;
use crate::events::single;
use crate::remote::{Test, done, must, refused};

/// It replicates to an ordinary bucket of the same name.
const SOURCE: &str = "logs";
/// It begins to replicate after the restore, and so shows that the senders are at work.
const WITNESS: &str = "witness";
/// The page gives the bucket the same name at both sites.
const STANDBY: &str = PRIMARY;
const FOR: &str = "photos,logs,witness";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_sends_nothing_until_an_operator_says_so() {
    on_sites(single(1, &[("HOLDFAST_REPLICAS", "1")]), small(), async |sites| -> Test {
        let (mut east, mut west) = (sites.east.client(), sites.west.client());
        create_versioned(&mut east, PRIMARY).await?;
        for bucket in [SOURCE, WITNESS] {
            done(&mut east, Call::bucket(Method::PUT, bucket)).await?;
            create_versioned(&mut west, bucket).await?;
        }
        sites.connect(FOR).await?;
        sites.pair(PRIMARY, STANDBY).await?;
        sites.east.run("replicate start logs --to west").await?;
        write_both(&sites.east, "unchanged", "old").await?;
        write_both(&sites.east, "rewritten", "old").await?;
        let place = sites.east.cluster.dir().join("backups").display().to_string();
        holdfast(&mut sites.east.cluster, 0, &["backup", "create", &place]).await?;
        write_both(&sites.east, "rewritten", "new").await?;
        let before = [versions(&mut west, STANDBY).await?, versions(&mut west, SOURCE).await?];

        restore(sites, &place).await?;
        let mut east = sites.east.client();
        sites.east.run("provision provision.toml").await?;
        sites.connect(FOR).await?;
        refused(&mut east, put(PRIMARY, "restored", ""), 403, "AccessDenied").await?;
        done(&mut east, put(SOURCE, "restored", "waits")).await?;
        let reply = east.call(configuration(SOURCE, &rule(1, SOURCE, &under("")))).await?;
        must(reply.status.is_client_error(), format!("a bucket's owner has resumed replication: {reply:?}"))?;
        refused(&mut east, Call::bucket(Method::DELETE, SOURCE).query("replication", ""), 409, "InvalidBucketState")
            .await?;
        done(&mut east, put(WITNESS, "k", "sent")).await?;
        sites.east.run("replicate start witness --to west").await?;
        sites.east.drained(WITNESS).await?;
        reads(&mut west, get(WITNESS, "k"), "sent").await?;

        let (code, output) = sites.east.attempt("replicate start logs").await?;
        must(code != Some(0) && output.contains("rewritten") && !output.contains("unchanged"), output)?;
        let (code, output) = sites.east.attempt("replicate promote photos").await?;
        must(code == Some(1) && output.contains("--force"), output)?;
        for (bucket, role) in [(PRIMARY, "fenced"), (SOURCE, "suspended")] {
            assert_eq!(sites.east.until(bucket, "a status", |_| true).await?["role"], role);
        }
        assert_eq!([versions(&mut west, STANDBY).await?, versions(&mut west, SOURCE).await?], before);

        sites.east.run("replicate start logs --yes").await?;
        sites.east.drained(SOURCE).await?;
        reads(&mut west, get(SOURCE, "restored"), "waits").await?;
        reads(&mut west, get(SOURCE, "rewritten"), "old").await?;

        let report = follow(sites, SECOND_SITE, "Replication after a restore or salvage").await?.remove(1);
        must(report.contains("rewritten") && !report.contains("unchanged"), report)?;
        sites.west.until(STANDBY, "the new standby", |status| status["partner_role"] == "standby").await?;
        sites.west.drained(STANDBY).await?;
        assert_eq!(equal_versions(sites, PRIMARY, STANDBY).await?, before[0]);
        reads(&mut east, get(PRIMARY, "rewritten"), "new").await?;
        provisioning_harms_no_destination(sites).await
    })
    .await;
}

/// West's bucket is the primary by now, and both sides of [`SOURCE`] have objects.
async fn provisioning_harms_no_destination(sites: &Sites) -> Test {
    let (mut east, mut west) = (sites.east.client(), sites.west.client());
    sites.east.run("replicate stop logs --yes").await?;
    let output = sites.east.run("provision provision.toml").await?;
    must(output.contains("holdfast replicate start logs"), output)?;
    let rules = |bucket| Call::bucket(Method::GET, bucket).query("replication", "");
    refused(&mut east, rules(SOURCE), 404, "ReplicationConfigurationNotFoundError").await?;

    // Of each of these pairs, one side is empty.
    done(&mut west, Call::bucket(Method::PUT, "filled")).await?;
    for (s3, bucket) in [(&mut east, "filled"), (&mut west, "fresh")] {
        done(s3, Call::bucket(Method::PUT, bucket)).await?;
        done(s3, put(bucket, "k", "data")).await?;
    }
    let buckets = ["rebuilt", "filled", "fresh"];
    let file = provision_file(sites, "other", "rebuilt=photos,filled,fresh", &buckets);
    std::fs::write(sites.east.cluster.dir().join("other.toml"), file)?;
    let (code, output) = sites.east.attempt("provision other.toml").await?;
    must(code != Some(0) && output.contains("role primary") && output.contains("--standby-of other/photos"), output)?;
    refused(&mut east, Call::bucket(Method::GET, "rebuilt"), 404, "NoSuchBucket").await?;
    done(&mut east, rules("filled")).await?;
    done(&mut east, rules("fresh")).await.map(drop)
}

/// A file in which `buckets` replicate to west, which it adds as `remote`.
fn provision_file(sites: &Sites, remote: &str, offers: &str, buckets: &[&str]) -> String {
    let (endpoint, key) = (sites.west.relay.endpoint(), &sites.west.partner_keys.access);
    let head = format!(
        "[[remotes]]\nname = '{remote}'\nendpoint = '{endpoint}'\naccess_key = '{key}'\n\
         secret_key_file = 'west.secret'\nfor = '{offers}'\n"
    );
    buckets.iter().fold(head, |file, name| format!("{file}[[buckets]]\nname = '{name}'\nreplicate_to = '{remote}'\n"))
}

/// Writes an object to both replicated buckets, and waits until it has arrived.
async fn write_both(east: &Site, key: &str, body: &'static str) -> Test {
    for bucket in [PRIMARY, SOURCE] {
        done(&mut east.client(), put(bucket, key, body)).await?;
        east.drained(bucket).await?;
    }
    Ok(())
}

/// Replaces east with its backup, and starts it with the provision file of production.
async fn restore(sites: &mut Sites, place: &str) -> Test {
    let provision = provision_file(sites, "west", FOR, &[PRIMARY, SOURCE]);
    let cluster = &mut sites.east.cluster;
    let file = cluster.dir().join("provision.toml");
    std::fs::write(&file, provision)?;
    let node = cluster.node(0);
    node.kill();
    node.wipe()?;
    let (data, address) = (node.data.display().to_string(), node.at(node.ports.peer));
    let restore = ["backup", "restore", place, "--name", "n1", "--data", &data, "--peer-address", &address];
    holdfast(cluster, 0, &restore).await?;
    cluster.node(0).env.push(("HOLDFAST_PROVISION".to_owned(), file.display().to_string()));
    cluster.node(0).start()?;
    // Not `ready`: the status reports the buckets that wait for an operator as problems.
    cluster.node_ready(0).await?;
    for group in cluster.status(0).await?.groups {
        cluster.leader(group.id, READY_WITHIN).await?;
    }
    Ok(())
}
