//! `rewind` and `undelete` succeed only if the objects are back, and do no harm otherwise.

use std::os::unix::fs::FileExt;
use std::time::Duration;

use holdfast_tests::client::checked::document;
use holdfast_tests::client::raw::{Call, Raw};
use holdfast_tests::cluster::Options;
use holdfast_tests::cluster::clock::Clock;
use holdfast_tests::cluster::strace::Strace;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site};
use holdfast_tests::skip::{Need, skip};
use holdfast_tests::{body, fault, wait};
use http::Method;
use serde_json::json;

use super::{LARGE, Test};
use crate::events::single;
use crate::remote::{done, must, refused};
use crate::replication::{create_versioned, delete, get, put, reads};

const BUCKET: &str = "bkt";

/// One node, with a bucket that has a history and ACLs.
async fn start(options: Options) -> Result<(Site, Raw), Failure> {
    let site = Site::start("site", options).await?;
    let mut s3 = site.client();
    done(&mut s3, Call::bucket(Method::PUT, BUCKET).header("x-amz-object-ownership", "ObjectWriter")).await?;
    site.run("bucket history bkt --days 3650").await?;
    Ok((site, s3))
}

/// The command that rewinds to the present state.
async fn rewind_to_now(site: &Site) -> Result<String, Failure> {
    let preview = site.admin("/v1/buckets/bkt/rewind?to=0s").await.map_err(Failure::new)?;
    // A change in the same millisecond would be part of that state.
    tokio::time::sleep(Duration::from_millis(2)).await;
    Ok(format!("rewind bkt --apply --to {}", preview["to"].as_str().unwrap_or_default()))
}

async fn fails(site: &Site, command: &str, reason: &str) -> Result<String, Failure> {
    let (code, printed) = site.attempt(command).await?;
    must(code == Some(1) && printed.contains(reason), format!("`{command}` exited with {code:?}: {printed}"))?;
    Ok(printed)
}

#[tokio::test]
async fn no_readable_object_is_replaced_by_a_missing_or_rotten_one() -> Test {
    let (site, mut s3) = start(single(1, &[])).await?;
    for key in ["a", "b"] {
        done(&mut s3, put(BUCKET, key, body::make(1, LARGE))).await?;
    }
    let blobs = site.cluster.blobs(0);
    done(&mut s3, put(BUCKET, "intact", body::make(2, LARGE))).await?;
    let rewind = rewind_to_now(&site).await?;
    for key in ["a", "b", "intact"] {
        done(&mut s3, put(BUCKET, key, "readable")).await?;
    }

    std::fs::remove_file(&blobs[0].path)?;
    let mut rotten = std::fs::read(&blobs[1].path)?;
    rotten[LARGE / 2] ^= 1;
    std::fs::write(&blobs[1].path, rotten)?;

    fails(&site, &rewind, "2 keys were not rewound").await?;
    for key in ["a", "b"] {
        fails(&site, &format!("undelete bkt {key} --replace"), "has the object's data").await?;
        reads(&mut s3, get(BUCKET, key), "readable").await?;
    }
    must(done(&mut s3, get(BUCKET, "intact")).await?.body == body::make(2, LARGE), "the intact object is not back")
}

#[tokio::test]
async fn a_deleted_key_is_read_to_its_end_however_long_that_takes() -> Test {
    const ROTTEN: usize = 6_000_001;
    const INTACT: usize = 20_000_003;
    let (site, mut s3) = start(single(1, &[])).await?;
    for (key, len) in [("rewound", ROTTEN), ("p/rotten", ROTTEN), ("p/intact", INTACT), ("scripted", INTACT)] {
        done(&mut s3, put(BUCKET, key, vec![7_u8; len])).await?;
    }
    let rewind = rewind_to_now(&site).await? + " --prefix rewound";
    for key in ["rewound", "p/rotten", "p/intact", "scripted"] {
        done(&mut s3, delete(BUCKET, key)).await?;
    }

    // A read has 256 KiB, so the intact object outlasts a request.
    let blobs = site.cluster.blobs(0);
    let mut arguments = vec!["-e", "trace=pread64,preadv,preadv2", "-e", "inject=all:delay_enter=75000"];
    arguments.extend(blobs.iter().flat_map(|blob| ["-P", blob.path.to_str().unwrap_or_default()]));
    for blob in blobs.iter().filter(|blob| blob.len == ROTTEN as u64) {
        std::fs::File::options().write(true).open(&blob.path)?.write_all_at(b"rotten", blob.len - 10)?;
    }
    let pid = site.cluster.nodes().find_map(|node| node.pid()).ok_or_else(|| Failure::new("no node runs"))?;
    let attached = Strace::attach(pid, &arguments, &site.cluster.dir().join("reads.trace"));
    let Ok(strace) = attached.inspect_err(|error| skip(Need::Ptrace, "a restore with slow reads", error)) else {
        return Ok(());
    };

    tokio::try_join!(
        fails(&site, &rewind, "has the object's data"),
        fails(&site, "undelete bkt --prefix p/", "1 of 2 objects were not restored"),
    )?;

    // A script that was written for 0.3.0 sends its request once.
    let request = site.admin_request(Method::POST, "/v1/buckets/bkt/undelete", r#"{"keys":["scripted"]}"#);
    let results = request.await.map_err(Failure::new)?;
    must(results[0]["back"] == true, results.to_string())?;
    drop(strace);

    for key in ["rewound", "p/rotten"] {
        refused(&mut s3, get(BUCKET, key), 404, "NoSuchKey").await?;
    }
    must(done(&mut s3, get(BUCKET, "p/intact")).await?.body.len() == INTACT, "the intact object is not back")
}

/// Deletes an object, and then sets a rule under which it must not be restored.
async fn is_refused_under(rule: &str, reason: &str) -> Test {
    let (site, mut s3) = start(single(1, &[("HOLDFAST_LIFECYCLE_DAY_SECONDS", "1")])).await?;
    done(&mut s3, put(BUCKET, "a", "good")).await?;
    let rewind = rewind_to_now(&site).await?;
    done(&mut s3, delete(BUCKET, "a")).await?;
    let rules = format!("<LifecycleConfiguration><Rule><Status>Enabled</Status>{rule}</Rule></LifecycleConfiguration>");
    done(&mut s3, document(Method::PUT, BUCKET, "lifecycle", rules)).await?;

    fails(&site, &rewind, reason).await?;
    fails(&site, "undelete bkt a", reason).await?;

    done(&mut s3, Call::bucket(Method::DELETE, BUCKET).query("lifecycle", "")).await?;
    site.run(&rewind).await?;
    reads(&mut s3, get(BUCKET, "a"), "good").await
}

#[tokio::test]
async fn nothing_is_restored_that_a_rule_expires_at_once() -> Test {
    is_refused_under("<Filter/><Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>", "would expire").await
}

#[tokio::test]
async fn nothing_is_restored_to_the_bucket_of_a_deleted_claim() -> Test {
    let rule = "<ID>the bucket's claim was deleted</ID><Filter/><Expiration><Days>1</Days></Expiration>\
                <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>";
    is_refused_under(rule, "reclaimPolicy").await
}

/// Lets everybody read the objects that have the tag `public=yes`.
async fn open_by_tag(s3: &mut Raw) -> Test {
    let statement = json!({
        "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bkt/*",
        "Condition": { "StringEquals": { "s3:ExistingObjectTag/public": "yes" } },
    });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
    done(s3, Call::bucket(Method::DELETE, BUCKET).query("publicAccessBlock", "")).await?;
    done(s3, document(Method::PUT, BUCKET, "policy", policy.to_string())).await?;
    Ok(())
}

/// Each removal comes before the plan, between the plan and the write, or after the write. It must last in every case.
#[tokio::test]
async fn a_tag_that_is_removed_during_a_rewind_does_not_come_back() -> Test {
    let (site, mut s3) = start(single(1, &[])).await?;
    open_by_tag(&mut s3).await?;
    let keys: Vec<String> = (0..60).map(|number| format!("k{number}")).collect();
    for key in &keys {
        done(&mut s3, put(BUCKET, key, body::make(1, LARGE)).header("x-amz-tagging", "public=yes")).await?;
    }
    let rewind = rewind_to_now(&site).await?;
    for key in &keys {
        done(&mut s3, put(BUCKET, key, "bad").header("x-amz-tagging", "public=yes")).await?;
    }

    let untag = async {
        for key in &keys {
            done(&mut s3, delete(BUCKET, key).query("tagging", "")).await?;
        }
        Ok::<(), Failure>(())
    };
    let ((code, printed), ()) = tokio::try_join!(site.attempt(&rewind), untag)?;
    must(code == Some(0) || printed.contains("a client changed the key"), printed)?;

    for key in &keys {
        let tags = done(&mut s3, get(BUCKET, key).query("tagging", "")).await?.text();
        must(!tags.contains("yes"), format!("{key} is public again"))?;
    }
    Ok(())
}

#[tokio::test]
async fn a_rewind_makes_nothing_more_public_than_it_was_or_is() -> Test {
    let (site, mut s3) = start(single(1, &[])).await?;
    open_by_tag(&mut s3).await?;
    for key in ["public", "closed"] {
        let public = put(BUCKET, key, "good").header("x-amz-acl", "public-read");
        done(&mut s3, public.header("x-amz-tagging", "public=yes")).await?;
    }
    done(&mut s3, put(BUCKET, "opened", "good")).await?;
    let rewind = rewind_to_now(&site).await?;

    let tags = "<Tagging><TagSet><Tag><Key>public</Key><Value>yes</Value></Tag></TagSet></Tagging>";
    for call in [
        put(BUCKET, "opened", "").query("acl", "").header("x-amz-acl", "public-read"),
        put(BUCKET, "opened", tags).query("tagging", ""),
        delete(BUCKET, "opened"),
        delete(BUCKET, "public"),
        put(BUCKET, "closed", "private"),
    ] {
        done(&mut s3, call).await?;
    }
    let printed = site.run(&rewind).await?;

    for key in ["opened", "closed", "public"] {
        reads(&mut s3, get(BUCKET, key), "good").await?;
        for (part, opening) in [("acl", "AllUsers"), ("tagging", "yes")] {
            let text = done(&mut s3, get(BUCKET, key).query(part, "")).await?.text();
            assert_eq!(text.contains(opening), key == "public", "{key}: {text}");
        }
        assert_eq!(printed.contains(&format!("{key} comes back without")), key != "public", "{printed}");
    }
    Ok(())
}

#[tokio::test]
async fn a_prefix_restores_or_names_the_keys_behind_delete_markers() -> Test {
    let site = Site::start("site", single(2, &[])).await?;
    let mut s3 = site.client();
    create_versioned(&mut s3, BUCKET).await?;
    for key in ["p/old", "p/new", "p/twice"] {
        done(&mut s3, put(BUCKET, key, key)).await?;
    }
    done(&mut s3, delete(BUCKET, "p/old")).await?;
    site.run("bucket history bkt --days 7").await?;
    for key in ["p/never", "p/new", "p/twice", "p/twice"] {
        done(&mut s3, delete(BUCKET, key)).await?;
    }

    fails(&site, "undelete bkt --prefix p/", "1 of 3 objects were not restored").await?;
    refused(&mut s3, get(BUCKET, "p/old"), 404, "NoSuchKey").await?;
    site.run("undelete bkt p/old").await?;
    for key in ["p/old", "p/new", "p/twice"] {
        reads(&mut s3, get(BUCKET, key), key).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_continued_restore_replaces_no_key_twice() -> Test {
    let (site, mut s3) = start(single(1, &[])).await?;
    for (key, text) in [("p/a", "good"), ("p/a", "bad"), ("p/b", "good"), ("p/b", "bad")] {
        done(&mut s3, put(BUCKET, key, text)).await?;
    }

    // The longer prefix stands for an attempt that got only this far.
    let printed = site.run("undelete bkt --prefix p/a --replace").await?;
    let started = printed.split_whitespace().find(|word| word.starts_with("--started=")).unwrap_or_default();
    fails(&site, "undelete bkt --prefix p/ --replace --started=2999-01-01T00:00:00Z", "the past time").await?;
    site.run(&format!("undelete bkt --prefix p/ --replace {started}")).await?;

    reads(&mut s3, get(BUCKET, "p/a"), "good").await?;
    reads(&mut s3, get(BUCKET, "p/b"), "good").await
}

#[tokio::test]
async fn named_keys_are_restored_and_reported_while_another_shard_is_down() -> Test {
    let mut site = Site::start("site", Options { nodes: 3, ..single(3, &[("HOLDFAST_REPLICAS", "1")]) }).await?;
    let mut s3 = site.client();
    site.run("bucket create bkt --placement key").await?;
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>9</Days></Expiration>\
                 </Rule></LifecycleConfiguration>";
    done(&mut s3, document(Method::PUT, BUCKET, "lifecycle", rules.to_owned())).await?;
    let keys: Vec<String> = (0..16).map(|number| format!("k{number}")).collect();
    for (key, text) in keys.iter().flat_map(|key| [(key, "good"), (key, "bad")]) {
        done(&mut s3, put(BUCKET, key, text)).await?;
    }

    site.cluster.node(2).kill();
    let printed = fails(&site, &format!("undelete bkt --replace {}", keys.join(" ")), "of 16 objects were not").await?;
    must(printed.contains("unknown whether it was restored") && printed.contains("would undo that"), &printed)?;
    for row in printed.lines().filter(|row| row.contains(" true ")) {
        reads(&mut s3, get(BUCKET, row.split_whitespace().next().unwrap_or_default()), "good").await?;
    }
    must(printed.contains(" true "), printed)
}

#[tokio::test]
async fn a_restored_cluster_does_not_claim_that_a_prefix_is_complete() -> Test {
    let mut site = Site::start("site", single(1, &[])).await?;
    for call in [Call::bucket(Method::PUT, BUCKET), put(BUCKET, "p/a", "good"), delete(BUCKET, "p/a")] {
        done(&mut site.client(), call).await?;
    }
    site.run("backup create saved").await?;

    let node = site.cluster.node(0);
    node.kill();
    node.wipe()?;
    let place = format!("--data {} --peer-address {}", node.data.display(), node.at(node.ports.peer));
    site.run(&format!("backup restore saved --name n1 --replicas 1 {place}")).await?;
    site.cluster.node(0).start()?;
    site.cluster.ready().await?;

    fails(&site, "undelete bkt --prefix p/", "unknown whether objects with this prefix were purged").await?;
    reads(&mut site.client(), get(BUCKET, "p/a"), "good").await
}

fn fake_clock(dir: &tempfile::TempDir) -> Option<Clock> {
    let skip = |error| fault::skipped(Need::Package("faketime"), "clock-jump", "rewind with a wrong clock", &error);
    Clock::make(dir.path()).map_err(skip).ok()
}

#[tokio::test]
async fn a_rewind_after_a_corrected_clock_names_the_misdated_key_and_can_be_undone() -> Test {
    let dir = tempfile::tempdir()?;
    let Some(clock) = fake_clock(&dir) else { return Ok(()) };
    let mut options = single(1, &[]);
    options.env.extend(clock.env());
    let (site, mut s3) = start(options).await?;
    clock.jump(600)?;
    done(&mut s3, put(BUCKET, "ahead", "first")).await?;
    clock.jump(0)?;

    done(&mut s3, put(BUCKET, "other", "first")).await?;
    let rewind = rewind_to_now(&site).await?;
    done(&mut s3, put(BUCKET, "other", "second")).await?;
    let printed = fails(&site, &rewind, "the clock was set back").await?;
    reads(&mut s3, get(BUCKET, "ahead"), "first").await?;
    reads(&mut s3, get(BUCKET, "other"), "first").await?;

    let undo = printed.lines().find_map(|line| line.strip_prefix("To undo this rewind: holdfast "));
    fails(&site, undo.unwrap_or_default(), "1 key was not rewound").await?;
    reads(&mut s3, get(BUCKET, "other"), "second").await
}

#[tokio::test]
async fn an_age_counts_from_the_time_of_the_nodes_and_not_from_that_of_the_gateway() -> Test {
    let dir = tempfile::tempdir()?;
    let Some(clock) = fake_clock(&dir) else { return Ok(()) };
    let (site, _) = start(single(1, &[])).await?;
    clock.jump(86_400)?;
    let mut gateway = site.cluster.gateway(1);
    gateway.env.extend(clock.env());
    gateway.start()?;

    let admin = format!("--admin http://{}", gateway.at(gateway.ports.admin));
    let responds = async || site.run(&format!("bucket history bkt {admin}")).await.map_err(|error| error.to_string());
    wait::until("the gateway to respond", SETTLES_WITHIN, responds).await?;
    fails(&site, &format!("rewind bkt --to 1h --apply {admin}"), "does not reach back").await.map(drop)
}
