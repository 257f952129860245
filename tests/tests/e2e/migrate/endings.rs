//! How a move begins and ends: what is under way at the switch, what `finish` refuses, and what `abort` gives up.

use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::on_cluster;
use holdfast_tests::wait;
use http::Method;

use super::front::Trick;
use super::{
    B, WITHIN, begin, delete, finish, get, is_refused, migrate, other_store, put, reads, report_says, versioning,
};
use crate::remote::{Test, client, done, must, one, refused, works};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_in_flight_survive_the_cutover() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (mut there, front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        done(&mut theirs, versioning(B, "Enabled")).await?;
        works(here, &["bucket", "create", B, "--on", "old", "--existing", B], "").await?;
        done(&mut ours, put("upload", "oldest")).await?;
        let begun = done(&mut ours, Call::object(Method::POST, B, "upload").query("uploads", "")).await?;
        let id = xml::texts(&begun.text(), "UploadId").concat();
        front.play(&[("PUT /moved/slow", Trick::Hold)]);
        let mut slow = client(here);
        let switch = async {
            front.sees("PUT /moved/slow").await?;
            migrate(here, &[B, "--no-wait"]).await?;
            report_says(here, B, |report| report["stage"] == "draining").await?;
            reads(&mut ours, get("upload"), "oldest").await?;
            front.play(&[]);
            done(&mut ours, put("upload", "between")).await
        };
        tokio::try_join!(done(&mut slow, put("slow", "on its way")), switch)?;
        reads(&mut theirs, get("upload"), "oldest").await?;
        is_refused(here, &["migrate", B], "1 keys are missing").await?;

        done(&mut ours, put("source", "newest")).await?;
        let part = done(
            &mut ours,
            put("upload", "").header("x-amz-copy-source", "moved/source").query("uploadId", &id).query("partNumber", 1),
        )
        .await?;
        let part = format!(
            "<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>",
            xml::texts(&part.text(), "ETag").concat()
        );
        let complete = Call::object(Method::POST, B, "upload")
            .query("uploadId", &id)
            .body(format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"));
        refused(&mut ours, complete.clone().header("if-none-match", "*"), 412, "PreconditionFailed").await?;
        done(&mut ours, complete).await?;
        finish(here, B).await?;
        there.node(0).kill();
        reads(&mut ours, get("slow"), "on its way").await?;
        for body in ["newest", "between", "oldest"] {
            let reply = done(&mut ours, get("upload")).await?;
            must(reply.body == body, format!("{} instead of {body}", reply.text()))?;
            done(&mut ours, delete("upload").query("versionId", reply.header("x-amz-version-id").unwrap_or_default()))
                .await?;
        }
        Ok(())
    })
    .await;
}

/// A gateway that stood still has not registered its write, which arrives there too late.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_misses_the_cutover_is_not_acknowledged() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (_there, front) = other_store(here).await?;
        works(here, &["bucket", "create", B, "--on", "old", "--existing", B], "").await?;
        let mut gateway = here.gateway(1);
        gateway.start()?;
        let mut late = Raw::new(gateway.at(gateway.ports.s3), here.keys().clone(), WITHIN);
        wait::until("the gateway", WITHIN, async || {
            done(&mut late, put("k", "there")).await.map_err(|error| error.to_string())
        })
        .await?;
        front.play(&[("PUT /moved/late", Trick::Hold)]);
        let switch = async {
            front.sees("PUT /moved/late").await?;
            gateway.pause()?;
            migrate(here, &[B]).await?;
            done(&mut client(here), put("k", "here")).await?;
            front.play(&[]);
            Ok(gateway.resume()?)
        };
        tokio::try_join!(refused(&mut late, put("late", "lost"), 503, "SlowDown"), switch)?;
        reads(&mut late, get("k"), "here").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=long-migrate` runs it: it waits 16 s for a timeout"]
async fn an_incomplete_write_changes_nothing() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (there, front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        works(here, &["bucket", "create", B, "--on", "old", "--existing", B], "").await?;
        front.play(&[("PUT /moved/slow", Trick::Hold)]);
        let switch = async {
            front.sees("PUT /moved/slow").await?;
            is_refused(here, &["migrate", B], "1 writes to the source did not end").await.map(|()| front.play(&[]))
        };
        tokio::try_join!(done(&mut ours, put("slow", "there")), switch)?;
        reads(&mut theirs, get("slow"), "there").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finish_fails_if_the_source_was_modified() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (there, front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        for key in ["changed", "deleted/1", "same"] {
            done(&mut theirs, put(key, "before")).await?;
        }
        let lifecycle = |method| Call::bucket(method, B).query("lifecycle", "");
        let rule = "<Rule><Filter/><Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule>";
        done(
            &mut theirs,
            lifecycle(Method::PUT).body(format!("<LifecycleConfiguration>{rule}</LifecycleConfiguration>")),
        )
        .await?;
        is_refused(here, &["migrate", B, "--from", "old"], "lifecycle rules are enabled").await?;
        done(&mut theirs, lifecycle(Method::DELETE)).await?;
        works(here, &["bucket", "create", "local"], "").await?;
        is_refused(here, &["migrate", "local"], "is already stored in this cluster").await?;
        is_refused(here, &["migrate", "local", "--from", "old"], "a different bucket").await?;

        begin(here).await?;
        is_refused(here, &["migrate", "finish", B], "has not been copied and compared yet").await?;
        is_refused(here, &["remote", "remove", "old"], B).await?;
        is_refused(here, &["bucket", "quota", B, "--objects", "1"], "finish the migration first").await?;
        refused(&mut ours, Call::bucket(Method::DELETE, B), 409, "BucketNotEmpty").await?;
        front.play(&[]);
        migrate(here, &[B]).await?;
        for call in [put("changed", "after"), delete("deleted/1"), put("new", "after")] {
            done(&mut theirs, call).await?;
        }
        is_refused(here, &["migrate", "finish", B], "2 keys are missing or differ").await?;
        let file = here.dir().join("accept");
        std::fs::write(&file, "changed\ndeleted/*\n")?;
        let report = migrate(here, &["finish", B, "--accept", &file.display().to_string()]).await?;
        must(report["stage"] == "finished" && report["accepted"] == 2, report.to_string())?;
        reads(&mut ours, get("changed"), "before").await?;
        reads(&mut ours, get("new"), "after").await?;
        is_refused(here, &["migrate", "abort", B], "is already stored in this cluster").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn abort_names_what_it_would_lose_and_leaves_nothing_behind() {
    on_cluster(one(), async |here: &mut Cluster| -> Test {
        let (there, front) = other_store(here).await?;
        let (mut ours, mut theirs) = (client(here), client(&there));
        for key in ["deleted", "read", "written"] {
            done(&mut theirs, put(key, "there")).await?;
        }
        begin(here).await?;
        let rules = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>";
        done(&mut ours, Call::bucket(Method::PUT, B).query("lifecycle", "").body(rules)).await?;
        is_refused(here, &["migrate", "abort", B], "lifecycle rules were set locally").await?;
        for call in [get("read"), get("deleted"), delete("deleted"), put("written", "here")] {
            done(&mut ours, call).await?;
        }
        is_refused(here, &["migrate", "abort", B], "changed 2 keys").await?;
        done(&mut ours, put("new", "here")).await?;
        let report = migrate(here, &["abort", B, "--accept"]).await?;
        let named = report["changes"]["named"].as_object();
        must(named.is_some_and(|named| named.keys().eq(["deleted", "new", "written"])), report.to_string())?;
        done(&mut ours, put("read", "anew")).await?;
        reads(&mut theirs, get("read"), "anew").await?;

        front.play(&[]);
        wait::until("the copies to go", WITHIN, async || migrate(here, &[B]).await.map_err(|error| error.to_string()))
            .await?;
        drop(front);
        let file = here.dir().join("accept");
        std::fs::write(&file, "*\n")?;
        migrate(here, &["finish", B, "--accept", &file.display().to_string()]).await?;
        for (key, body) in [("deleted", "there"), ("read", "anew"), ("written", "there")] {
            reads(&mut ours, get(key), body).await?;
        }
        refused(&mut ours, get("new"), 404, "NoSuchKey").await
    })
    .await;
}
