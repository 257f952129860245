//! Events after a restore from a backup, and during a migration.

use holdfast_tests::client::checked;
use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use holdfast_tests::webhook::{self, ARRIVES_WITHIN, Webhook};
use http::Method;

use super::pull::Puller;
use super::{changes, delete, drained, gap, lines, notifying, put, run, single, status, until_readers};
use crate::backup::holdfast;
use crate::migrate::front::Front;
use crate::remote::{Test, add, client, done, one};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_is_silent_until_its_target_is_added_again() {
    const B: &str = "restored";
    on_cluster(single(1, &[("HOLDFAST_REPLICAS", "1")]), async |cluster| -> Test {
        let (mut s3, webhook) = notifying(cluster, B, &[]).await?;
        checked::enable_versioning(&mut s3, B).await.map_err(|error| Failure::new(error.to_string()))?;
        run(cluster, "bucket changes restored --keep 1d").await?;
        let mut puller = Puller::from_now(cluster, B, "").await?;
        let place = cluster.dir().join("backups").display().to_string();
        holdfast(cluster, 0, &["backup", "create", &place]).await?;
        // More log entries are lost than the restore and the commands after it add.
        for _ in 0..50 {
            done(&mut s3, put(B, "k")).await?;
        }
        drained(cluster, B).await?;
        let lost = changes(&webhook, B).pop().expect("the writes have events");

        cluster.node(0).kill();
        cluster.node(0).wipe()?;
        let node = cluster.node(0);
        let (data, address) = (node.data.display().to_string(), node.at(node.ports.peer));
        let restore = ["backup", "restore", &place, "--name", "n1", "--data", &data, "--peer-address", &address];
        holdfast(cluster, 0, &restore).await?;
        let requests = webhook.arrivals().len();
        // A drill starts with the provision file of production.
        let file = cluster.dir().join("provision.toml");
        std::fs::write(&file, format!("[[remotes]]\nname = {B:?}\nwebhook = {:?}\nfor = {B:?}\n", webhook.url()))?;
        cluster.node(0).env.push(("HOLDFAST_PROVISION".to_owned(), file.display().to_string()));
        cluster.node(0).start()?;
        cluster.ready().await?;
        let said = run(cluster, &format!("provision {}", file.display())).await?;
        assert!(said.contains("until you run `holdfast remote add`"), "{said}");
        done(&mut client(cluster), put(B, "k")).await?;
        until_readers(cluster, B, "a sender that has tried", |reader| reader["error"].is_string()).await?;
        let problems = status(cluster).await.map_err(Failure::new)?["problems"].to_string();
        assert!(problems.contains("target restored needs its secret again"), "{problems}");
        assert_eq!(webhook.arrivals().len(), requests);
        assert_eq!(puller.request().await?.status, 410, "the cursor is of another cluster");

        webhook.add_to(cluster, B, B, &[]).await?;
        assert_eq!(gap(&webhook, B).await?, "restored");
        drained(cluster, B).await?;
        let all = changes(&webhook, B);
        assert_eq!(all.len(), 51, "a consumer would discard the new event as a repeat");
        for field in ["/s3/object/sequencer", "/s3/object/versionId"] {
            assert!(all[50].text(field) > lost.text(field), "{field} of {:?} after {lost:?}", all[50]);
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_sends_events_only_for_the_writes_of_clients() {
    const B: &str = "moved";
    on_cluster(one(), async |cluster| -> Test {
        let source = Cluster::start_with(one()).await?;
        let mut theirs = client(&source);
        done(&mut theirs, Call::bucket(Method::PUT, B)).await?;
        for key in ["copied", "deleted", "read", "replaced"] {
            done(&mut theirs, put(B, key)).await?;
        }
        // The front holds up the background copy.
        let front = Front::before(&source.endpoint(0)).await?;
        add(cluster, &front.endpoint, source.keys()).await?;
        run(cluster, "migrate moved --from old --no-wait").await?;
        let probe = async || {
            let report = run(cluster, "migrate status moved -o json").await.map_err(|failure| failure.to_string())?;
            let stage = serde_json::from_str(&report).map(|report: serde_json::Value| report["stage"].clone());
            if stage.is_ok_and(|stage| stage == "copying") { Ok(()) } else { Err(report) }
        };
        wait::until("the cutover", ARRIVES_WITHIN, probe).await?;

        let (mut s3, webhook) = (client(cluster), Webhook::start().await?);
        webhook.add_to(cluster, "hook", B, &[]).await?;
        done(&mut s3, webhook::all_writes(B, "hook")).await?;
        for call in [put(B, "new"), put(B, "replaced"), delete(B, "deleted"), Call::object(Method::GET, B, "read")] {
            done(&mut s3, call).await?;
        }
        front.play(&[]);
        run(cluster, "migrate moved").await?;
        run(cluster, "migrate finish moved").await?;
        done(&mut s3, delete(B, "copied")).await?;
        drained(cluster, B).await?;
        assert_eq!(
            lines(&changes(&webhook, B)),
            [
                "copied ObjectRemoved:Delete",
                "deleted ObjectRemoved:Delete",
                "new ObjectCreated:Put",
                "replaced ObjectCreated:Put"
            ]
        );
        Ok(())
    })
    .await;
}
