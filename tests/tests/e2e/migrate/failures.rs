//! A move while something fails: never wrong bytes with a 200, a short listing, or a 404 for what may be over there.

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::on_cluster;
use holdfast_tests::rng::Rng;
use holdfast_tests::skip::Need;
use holdfast_tests::{fault, wait};
use http::Method;

use super::front::{COPY, Trick};
use super::{
    B, WITHIN, begin, delete, finish, get, is_refused, list, migrate, other_store, pages, put, reads, report_says,
};
use crate::disk::{Small, fill};
use crate::remote::{MIB, Test, add, client, done, must, one, put_in_parts, refused};

/// Until the gateway asks the other store again, and that works.
async fn recovered(client: &mut Raw) -> Test {
    Ok(wait::until("a listing", WITHIN, async || {
        done(client, list()).await.map(drop).map_err(|error| error.to_string())
    })
    .await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incorrect_responses_from_the_source_are_rejected() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (there, front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        done(&mut theirs, put("small", "sound")).await?;
        done(&mut theirs, put("large", vec![7; 8 * MIB + 1])).await?;
        let whole = put_in_parts(&mut theirs, B, "parts", &[1000]).await?;
        begin(here).await?;
        let tricks = [
            Trick::Say(200, "<html>welcome</html>"),
            Trick::Say(200, "<ListBucketResult></ListBucketResult>"),
            Trick::Say(404, "<html>not found</html>"),
            Trick::Say(404, "<Error><Code>NoSuchBucket</Code></Error>"),
            Trick::Say(403, "<Error><Code>InvalidAccessKeyId</Code></Error>"),
            Trick::Say(301, ""),
            Trick::Say(500, ""),
            Trick::HangUp,
        ];
        for trick in tricks {
            for call in [get("small"), list(), put("small", "x").header("if-none-match", "*")] {
                front.play(&[(COPY, Trick::Hold), ("", trick)]);
                refused(&mut ours, call, 503, "ServiceUnavailable").await?;
                front.play(&[(COPY, Trick::Hold)]);
                recovered(&mut ours).await?;
            }
        }
        front.play(&[("", Trick::Flip)]);
        for key in ["small", "large"] {
            must(!ours.call(get(key)).await.is_ok_and(|reply| reply.status != 503), format!("{key} was answered"))?;
        }
        is_refused(here, &["migrate", B], "3 keys are missing").await?;
        front.play(&[]);
        finish(here, B).await?;
        reads(&mut ours, get("small"), "sound").await?;
        reads(&mut ours, get("parts"), whole).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn migrated_objects_stay_available_while_the_source_is_down() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (there, front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        for key in ["a/copied", "b", "m", "z"] {
            done(&mut theirs, put(key, key)).await?;
        }
        front.play(&[("GET /moved/m", Trick::Say(403, "<Error><Code>AccessDenied</Code></Error>"))]);
        is_refused(here, &["migrate", B, "--from", "old"], "1 keys are missing").await?;
        let passed = async || {
            let before = front.seen("");
            refused(&mut ours, get("a/never"), 404, "NoSuchKey").await.map_err(|error| error.to_string())?;
            if front.seen("") == before { Ok(()) } else { Err("the other store is asked".to_owned()) }
        };
        wait::until("the gateway to know the cursor", WITHIN, passed).await?;
        front.play(&[("", Trick::HangUp)]);
        for call in [get("z"), put("x", "new"), get("x"), delete("y")] {
            done(&mut ours, call).await?;
        }
        refused(&mut ours, get("y"), 404, "NoSuchKey").await?;
        must(
            xml::texts(&pages(&mut ours, list().query("prefix", "a/")).await?, "Key") == ["a/copied"],
            "before the cursor",
        )?;
        for call in [get("m"), get("never"), list()] {
            refused(&mut ours, call, 503, "ServiceUnavailable").await?;
        }
        let problems = here.status(0).await?.problems;
        must(problems.iter().any(|problem| problem.starts_with("remote old: ")), format!("{problems:?}"))?;
        migrate(here, &["finish", B, "--no-wait"]).await?;
        report_says(here, B, |report| report["waiting"].is_string() && report["differences"]["count"] == 0).await?;
        front.play(&[]);
        finish(here, B).await?;
        reads(&mut ours, get("m"), "m").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copy_goes_on_after_a_crash_with_the_parts_that_it_has() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (there, front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        let whole = put_in_parts(&mut theirs, B, "parts", &[5 * MIB, 17]).await?;
        front.play(&[("bytes=5242880-", Trick::Hold)]);
        begin(here).await?;
        front.sees("bytes=5242880-").await?;
        let uploads = done(&mut ours, Call::bucket(Method::GET, B).query("uploads", "")).await?.text();
        must(!uploads.contains("<Upload>"), uploads)?;
        here.node(0).kill();
        front.play(&[]);
        here.node(0).start()?;
        here.ready().await?;
        finish(here, B).await?;
        must(front.seen("bytes=0-5242879") == 1, "the first part was fetched again")?;
        reads(&mut client(here), get("parts"), whole).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_resumes_after_a_restore() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (there, front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        for key in ["deleted", "waits"] {
            done(&mut theirs, put(key, key)).await?;
        }
        begin(here).await?;
        done(&mut ours, delete("deleted")).await?;
        let place = here.dir().join("backups").display().to_string();
        crate::backup::holdfast(here, 0, &["backup", "create", &place]).await?;
        let node = here.node(0);
        node.kill();
        node.wipe()?;
        let (data, peer) = (node.data.display().to_string(), node.at(node.ports.peer));
        crate::backup::holdfast(
            here,
            0,
            &["backup", "restore", &place, "--name", "n1", "--data", &data, "--peer-address", &peer],
        )
        .await?;
        here.node(0).start()?;
        front.play(&[]);
        let mut ours = client(here);
        let deleted = async || refused(&mut ours, get("deleted"), 404, "NoSuchKey").await.map_err(|e| e.to_string());
        wait::until("the restored node", WITHIN, deleted).await?;
        refused(&mut ours, get("waits"), 503, "ServiceUnavailable").await?;
        add(here, &front.endpoint, there.keys()).await?;
        finish(here, B).await?;
        must(xml::texts(&pages(&mut ours, list()).await?, "Key") == ["waits"], "what was deleted stays so")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_full_disk_reads_are_served_and_not_stored() {
    let Ok(Some(disk)) = Small::mount(320) else {
        return fault::skipped(Need::Mount, "disk-full", "a full disk during a move", &"mounting a tmpfs takes root");
    };
    on_cluster(Options { data: vec![(0, disk.0.path().join("data"))], ..one() }, async |here: &mut Cluster| -> Test {
        let (there, front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        let body = Rng::new(1).bytes(MIB);
        done(&mut theirs, put("k", body.clone())).await?;
        begin(here).await?;
        let ballast = disk.0.path().join("ballast");
        fill(&ballast)?;
        reads(&mut ours, get("k"), &body).await?;
        let asked = front.seen("GET /moved/k ");
        reads(&mut ours, get("k"), &body).await?;
        must(front.seen("GET /moved/k ") > asked, "it was stored: the disk is not full")?;
        std::fs::remove_file(ballast)?;
        front.play(&[]);
        finish(here, B).await?;
        reads(&mut ours, get("k"), &body).await
    })
    .await;
}
