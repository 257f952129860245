//! What the logs, the Activity page and the commands say about users and their keys.

use holdfast_tests::client::raw::{Call, Raw, Signing};
use holdfast_tests::cluster::{Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use http::Method;
use serde_json::{Value, json};

use super::{Browser, SPREAD, Test, at, body, holdfast, user};

const KEY: &str = "pay\x1b[2J\nforged\u{9b}\u{202e}";
const ENCODED: &str = "pay%1B%5B2J%0Aforged%C2%9B%E2%80%AE";
const LISTS: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:GetObject"], "Resource": "*"}]}"#;
const BUCKET_POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::files/pay*"},
    {"Sid": "Merger", "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject",
     "Resource": "arn:aws:s3:::files/closed"}]}"#;

fn options() -> Options {
    let env = [("HOLDFAST_ACCESS_LOG", "all"), ("HOLDFAST_LOG_FORMAT", "json"), ("HOLDFAST_LOG", "info")];
    let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Options { nodes: 1, shards: 1, env, ..Options::default() }
}

/// Creates the bucket `files` with the given configurations, and returns root's client.
async fn files(cluster: &Cluster, documents: &[(&str, &'static str)]) -> Result<Raw, Failure> {
    let mut s3 = Raw::new(&cluster.gateways()[0], cluster.keys().clone(), 4 * SPREAD);
    assert_eq!(s3.call(Call::bucket(Method::PUT, "files")).await?.status, 200);
    for (name, document) in documents {
        let reply = s3.call(Call::bucket(Method::PUT, "files").query(name, "").body(*document)).await?;
        assert!(reply.status.is_success(), "{reply:?}");
    }
    Ok(s3)
}

async fn get(browser: &Browser, path: &str) -> Result<Value, Failure> {
    body(&browser.call(Method::GET, path, Value::Null).await?)
}

/// Signs in as a new user who may list and read.
async fn reader(cluster: &mut Cluster, name: &str) -> Result<(Browser, String), Failure> {
    let (keys, authority) = (user(cluster, name, LISTS).await?, at(cluster, 0));
    let sign_in = async || Browser::sign_in(authority.clone(), &keys).await.map_err(|error| format!("{error:?}"));
    Ok((wait::until("the new user", SPREAD, sign_in).await?, keys.access))
}

/// Waits for a line of the access log that has all members of `expected`.
async fn logged(log: impl Fn() -> String, expected: Value) -> Test {
    let fits = |line: &Value| expected.as_object().unwrap().iter().all(|(name, value)| line[name] == *value);
    let find = async || {
        let found = log().lines().filter_map(|line| serde_json::from_str(line).ok()).any(|line| fits(&line));
        if found { Ok(()) } else { Err(format!("{expected} is not in {}", log())) }
    };
    Ok(wait::until("the line of the access log", SPREAD, find).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_access_log_says_who_read_an_object() {
    on_cluster(options(), async |cluster| -> Test {
        let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        let website = "<WebsiteConfiguration><IndexDocument><Suffix>i</Suffix></IndexDocument></WebsiteConfiguration>";
        let documents = [("versioning", versioning), ("website", website), ("policy", BUCKET_POLICY)];
        let mut s3 = files(cluster, &documents).await?;
        let put = s3.call(Call::object(Method::PUT, "files", KEY).body("12345")).await?;
        let version = put.header("x-amz-version-id").expect("the bucket is versioned");
        let read = |who: &str, access_key: &str| {
            json!({
                "who": who, "access_key": access_key, "source": "127.0.0.1", "operation": "GetObject",
                "bucket": "files", "key": KEY, "version": version, "status": 200, "bytes": 5,
            })
        };

        let (ann, ann_key) = reader(cluster, "ann").await?;
        assert_eq!(ann.status(Method::GET, &format!("s3?bucket=files&key={ENCODED}")).await?, 200);
        assert_eq!(ann.status(Method::GET, "s3?bucket=files&key=closed").await?, 403);
        s3.call(Call { signing: Signing::Query, ..Call::object(Method::GET, "files", KEY) }).await?;
        let source = format!("files/{ENCODED}");
        s3.call(Call::object(Method::PUT, "files", "copy").header("x-amz-copy-source", source)).await?;

        let (root, node) = (cluster.keys().clone(), &*cluster.node(0));
        let log = || node.log_tail(usize::MAX);
        let arn = |name: &str| format!("arn:aws:iam::000000000000:{name}");
        logged(log, read(&arn("user/ann"), &ann_key)).await?;
        logged(log, read(&arn("root"), &root.access)).await?;
        logged(log, json!({ "access_key": ann_key, "bucket": "files", "key": "closed", "status": 403 })).await?;
        logged(log, json!({ "key": KEY, "version": version, "request_bytes": 5 })).await?;
        let copy = json!({
            "who": arn("root"), "key": "copy",
            "copy_source_bucket": "files", "copy_source_key": KEY, "copy_source_version": version,
        });
        logged(log, copy).await?;
        let all = log();
        assert!(!all.contains(['\x1b', '\u{9b}', '\u{202e}']) && !all.contains("Signature"), "{all}");
        assert!(!all.contains(&root.secret));

        // The website listener borrows an unused port of its gateway's block.
        let mut gateway = cluster.gateway(1);
        let address = gateway.at(gateway.ports.peer);
        gateway.args.extend(["--website-listen".to_owned(), address.clone()]);
        gateway.start()?;
        let mut web = Raw::new(address, root, SPREAD);
        let visit =
            || Call { path: format!("/{ENCODED}"), signing: Signing::Anonymous, ..Call::bucket(Method::GET, "") };
        wait::until("the website", 4 * SPREAD, async || match web.call(visit().header("host", "files")).await {
            Ok(reply) if reply.status == 200 => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await?;
        logged(|| gateway.log_tail(usize::MAX), read("anonymous", "")).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_print_keys_as_text() {
    on_cluster(options(), async |cluster| -> Test {
        let mut s3 = files(cluster, &[]).await?;
        s3.call(Call::object(Method::PUT, "files", KEY).body("x")).await?;
        s3.call(Call::object(Method::DELETE, "files", KEY)).await?;
        assert_eq!(holdfast(cluster, &["undelete", "files"]).await?[0]["key"], KEY);
        let commands: [&[&str]; 4] = [
            &["undelete", "files"],
            &["undelete", "files", "-o", "json"],
            &["undelete", "files", "--prefix", "pay"],
            &["provision", KEY],
        ];
        for command in commands {
            let (_, printed) = cluster.holdfast(0, command).await?;
            assert!(printed.contains(r"[2J\nforged\u"), "{command:?}: {printed:?}");
            assert!(!printed.contains(['\x1b', '\u{9b}', '\u{202e}']), "{command:?}: {printed:?}");
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_denials_is_logged_and_hides_nobody() {
    on_cluster(options(), async |cluster| -> Test {
        let root = Browser::sign_in(at(cluster, 0), cluster.keys()).await?;
        let ((ann, _), (eve, _)) = (reader(cluster, "ann").await?, reader(cluster, "eve").await?);
        assert_eq!(ann.status(Method::DELETE, "v1/users/earlier").await?, 403);
        let long = json!({ "user": "\x01".repeat(1000) + &"x".repeat(5000) });
        assert_eq!(eve.call(Method::POST, "sign-out", long).await?.status(), 403);
        for _ in 0..300 {
            assert_eq!(eve.status(Method::DELETE, "v1/users/flood").await?, 403);
        }
        let page = get(&root, "activity?refused").await?;
        let records = page["records"].as_array().unwrap();
        assert_eq!((records.len(), &records[199]["resource"]), (200, &json!("earlier")));
        let log = cluster.node(0).log_tail(usize::MAX);
        assert_eq!(log.lines().filter(|line| line.contains("flood")).count(), 300);
        let sign_out = log.lines().find(|line| line.contains("SignOutEverywhere")).expect("it is audited");
        assert!(sign_out.len() < 6000, "{}", sign_out.len());
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_shows_nothing_that_policies_deny() {
    on_cluster(options(), async |cluster| -> Test {
        files(cluster, &[("policy", BUCKET_POLICY)]).await?;
        let root = Browser::sign_in(at(cluster, 0), cluster.keys()).await?;
        let (bob, key) = reader(cluster, "bob").await?;
        assert_eq!(bob.status(Method::GET, "s3?bucket=files&key=closed").await?, 403);
        let question = json!({ "key": key, "action": "s3:GetObject", "resource": "files/closed" });
        for (browser, may) in [(&root, true), (&bob, false)] {
            let versioning = json!(may.then_some("off"));
            assert_eq!(get(browser, "session?bucket=files").await?["versioning"], versioning);
            let listed = &get(browser, "buckets").await?[0];
            assert_eq!((&listed["name"], &listed["versioning"]), (&json!("files"), &versioning));
            let explained = browser.call(Method::POST, "explain", question.clone()).await?.into_body();
            for shown in [explained, get(browser, "activity?refused").await?.to_string()] {
                assert!(shown.contains("the bucket's policy") && shown.contains("Merger") == may, "{shown}");
            }
        }

        assert_eq!(cluster.holdfast(0, &["user", "remove", "bob"]).await?.0, Some(0));
        let (bob, _) = reader(cluster, "bob").await?;
        assert_eq!(bob.status(Method::DELETE, "v1/users/second").await?, 403);
        let page = get(&bob, "activity").await?.to_string();
        assert!(page.contains("second") && !page.contains("closed") && !page.contains(&key), "{page}");
        Ok(())
    })
    .await;
}
