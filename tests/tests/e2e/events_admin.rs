//! How operators set up notifications: commands, `provision.toml`, MinIO's variables, and migrations.

use std::fs;

use holdfast_tests::client::checked::document;
use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::wait;
use holdfast_tests::webhook::{ARRIVES_WITHIN, Arrival, Record, WRITES, Webhook, all_writes, arn, configuration, rule};
use http::Method;
use serde_json::{Value, json};

use crate::import::import;
use crate::minio_mode::{Site, root, stop};
use crate::remote::{Test, add, client, done, holdfast, must, one, works};

const SIGNING_SECRETS: [&str; 2] = ["whsec_MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1u", "whsec_YWJjZGVmZ2hpamtsbW5vcHFyc3R1dnd4"];

/// Runs a command whose arguments contain no spaces, and returns its JSON.
async fn run(cluster: &mut Cluster, line: &str) -> Result<Value, Failure> {
    works(cluster, &line.split(' ').collect::<Vec<_>>(), "").await
}

async fn fails(cluster: &mut Cluster, line: &str, cause: &str) -> Test {
    let outcome = holdfast(cluster, &line.split(' ').collect::<Vec<_>>(), "").await?;
    let is_clear = |message: &String| message.contains(cause) && !message.contains("hunter2");
    must(outcome.as_ref().is_err_and(is_clear), format!("{line}: expected {cause:?}, got {outcome:?}"))
}

/// Writes a file, and returns its path.
fn file(cluster: &Cluster, name: &str, text: &str) -> Result<String, Failure> {
    let path = cluster.dir().join(name);
    fs::write(&path, text)?;
    Ok(path.display().to_string())
}

async fn put(cluster: &Cluster, bucket: &str, key: &str) -> Test {
    done(&mut client(cluster), Call::object(Method::PUT, bucket, key).body("data")).await.map(drop)
}

fn header(arrival: &Arrival, name: &str) -> String {
    arrival.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned()
}

/// The request that delivered the first event of a key.
async fn delivery(webhook: &Webhook, bucket: &str, key: &str) -> Result<Arrival, Failure> {
    webhook.until_key(bucket, key).await?;
    let found = webhook.arrivals().into_iter().find(|arrival| arrival.records().any(|record| record.key() == key));
    found.ok_or_else(|| Failure::harness("a record without its request"))
}

#[tokio::test]
async fn a_target_is_added_without_showing_its_secrets_again() {
    on_cluster(one(), async |cluster| {
        let webhook = Webhook::start().await?;
        let token = file(cluster, "token", "hunter2-token\n")?;
        let add = format!("remote add thumbs --webhook {}/hunter2 --token-file {token} --for", webhook.url());
        let added = run(cluster, &format!("{add} photos,team-*")).await?;
        assert_eq!(added["arn"], arn("thumbs"));
        assert!(added["signing_secret"].as_str().is_some_and(|secret| secret.starts_with("whsec_")), "{added}");
        assert_eq!(run(cluster, &format!("{add} photos")).await?["signing_secret"], Value::Null, "it is kept");

        run(cluster, "bucket create photos").await?;
        done(&mut client(cluster), all_writes("photos", "thumbs")).await?;
        put(cluster, "photos", "a").await?;
        let first = delivery(&webhook, "photos", "a").await?;
        assert_eq!((&*first.path, &*header(&first, "authorization")), ("/events/hunter2", "Bearer hunter2-token"));
        assert_eq!(header(&first, "webhook-signature").matches("v1,").count(), 1);

        let shown = run(cluster, "remote show thumbs").await?;
        assert_eq!(shown["buckets"], json!(["photos"]));
        assert_eq!([&shown["target"]["kind"], &shown["target"]["for"]], ["webhook", "photos"]);
        let (_, table) = cluster.holdfast(0, &["remote", "list"]).await?;
        assert!(table.contains(&arn("thumbs")), "{table}");
        for text in [shown.to_string(), table, cluster.node(0).log_tail(10_000)] {
            assert!(!text.contains("hunter2") && !text.contains("whsec_"), "{text}");
        }

        let [new, old] = [file(cluster, "new", SIGNING_SECRETS[0])?, file(cluster, "old", SIGNING_SECRETS[1])?];
        run(cluster, &format!("{add} photos --signing-secret-file {new} --signing-secret-file {old}")).await?;
        wait::until("a request with two signatures", ARRIVES_WITHIN, async || {
            put(cluster, "photos", "b").await.map_err(|error| error.to_string())?;
            let last = webhook.arrivals().last().map(|arrival| header(arrival, "webhook-signature"));
            last.filter(|signatures| signatures.matches("v1,").count() == 2).ok_or_else(|| "one".to_owned())
        })
        .await?;

        fails(cluster, &format!("{add} team-*"), "bucket \"photos\" sends events").await?;
        fails(cluster, "remote remove thumbs", "bucket \"photos\" sends events").await?;
        done(&mut client(cluster), configuration("photos", &[])).await?;
        run(cluster, "remote remove thumbs").await?;
        fails(cluster, "remote show thumbs", "does not exist").await
    })
    .await;
}

#[tokio::test]
async fn bad_input_changes_nothing_and_a_target_is_never_a_store() {
    on_cluster(one(), async |cluster| {
        let webhook = Webhook::start().await?;
        let (url, short) = (webhook.url(), file(cluster, "short", "whsec_hunter2")?);
        for (arguments, cause) in [
            (format!("a:b --webhook {url} --for *"), "a target's name"),
            ("t --webhook 127.0.0.1/hunter2 --for *".to_owned(), "http://HOST"),
            (format!("t --webhook {url} --for Photos"), "not a bucket name"),
            (format!("t --webhook {url} --for * --batch 101"), "between 1 and 100"),
            (format!("t --webhook {url} --for * --topic s3"), "does not take a topic"),
            (format!("t --webhook {url} --for * --signing-secret-file {short}"), "24 to 64 bytes"),
            (format!("t --redis {} --for *", url.replace("http", "redis").replace("/events", "")), "needs a topic"),
        ] {
            fails(cluster, &format!("remote add {arguments}"), cause).await?;
        }
        assert_eq!(run(cluster, "remote list").await?, json!([]));

        webhook.add_to(cluster, "hook", "*", &[]).await?;
        for line in ["bucket create photos --on hook", "remote check hook", "migrate photos --from hook"] {
            fails(cluster, line, "not an S3 store").await?;
        }
        let (_, status) = cluster.holdfast(0, &["cluster", "status"]).await?;
        assert!(!status.contains("hook"), "{status}");
        must(webhook.arrivals().is_empty(), "the target was contacted")
    })
    .await;
}

#[tokio::test]
async fn the_retention_of_changes_is_set_and_shown() {
    on_cluster(one(), async |cluster| {
        run(cluster, "bucket create photos").await?;
        assert_eq!(run(cluster, "bucket changes photos").await?["keep"], "off");
        assert_eq!(run(cluster, "bucket changes photos --keep 168h").await?["keep"], "7d");
        fails(cluster, "bucket changes photos --keep 9m", "at least ten minutes").await?;
        fails(cluster, "bucket changes missing --keep 7d", "does not exist").await?;
        assert_eq!(run(cluster, "bucket changes photos").await?["keep"], "7d");
        assert_eq!(run(cluster, "bucket changes photos --off").await?["keep"], "off");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn parked_events_are_listed_dropped_and_retried() {
    on_cluster(one(), async |cluster| {
        let webhook = Webhook::start().await?;
        webhook.add_to(cluster, "hook", "photos", &[]).await?;
        run(cluster, "bucket create photos").await?;
        done(&mut client(cluster), all_writes("photos", "hook")).await?;
        webhook.refuse(&["a/bad", "a/worse"]);
        put(cluster, "photos", "a/bad").await?;
        put(cluster, "photos", "a/worse").await?;
        // An event is parked only while others of its shard succeed.
        let listed = wait::until("two parked events", ARRIVES_WITHIN, async || {
            put(cluster, "photos", "a/good").await.map_err(|error| error.to_string())?;
            let listed = run(cluster, "parked photos").await.map_err(|error| error.to_string())?;
            if listed["events"][1].is_null() { Err(listed.to_string()) } else { Ok(listed) }
        })
        .await?;
        assert_eq!([&listed["events"][0]["key"], &listed["events"][1]["key"]], ["a/bad", "a/worse"]);
        assert!(listed["events"][0]["error"].as_str().is_some_and(|error| error.contains("500")), "{listed}");
        assert_eq!(run(cluster, "parked photos --limit 1").await?["more"], true);
        let only = run(cluster, "parked photos --target hook --key a/worse").await?;
        assert_eq!((only["events"].as_array().map(Vec::len), &only["events"][0]["key"]), (Some(1), &json!("a/worse")));
        fails(cluster, "parked photos --target other", "sends no events").await?;

        fails(cluster, "parked photos --drop", "This is a gap").await?;
        assert_eq!(run(cluster, "parked photos --drop --key a/worse --yes").await?["dropped"], 1);
        webhook.until("photos", "the announcement of the gap", Record::is_gap).await?;
        webhook.refuse(&[]);
        run(cluster, "parked photos --retry").await?;
        webhook.until_key("photos", "a/bad").await.map(drop).map_err(Failure::from)
    })
    .await;
}

/// A provision file with the targets `first` and `second`, and a bucket that sends its events to one of them.
fn provision(url: &str, first_for: &str, target: &str) -> String {
    format!(
        "[[remotes]]\nname='first'\nwebhook='{url}/first'\nfor='{first_for}'\n\
         [[remotes]]\nname='second'\nwebhook='{url}/second'\nfor='*'\nsigning_secret_files=['signing']\n\
         [[buckets]]\nname='photos'\nkeep_changes='1d'\n\
         [[buckets.events]]\ntarget='{target}'\nevents=['s3:ObjectCreated:*']\nprefix='a b/'\n"
    )
}

#[tokio::test]
async fn a_provision_file_is_checked_first_idempotent_and_can_narrow_a_target() {
    on_cluster(one(), async |cluster| {
        let webhook = Webhook::start().await?;
        file(cluster, "signing", SIGNING_SECRETS[0])?;
        let command = |cluster: &Cluster, text: &str| file(cluster, "p.toml", text).map(|it| format!("provision {it}"));
        let (url, nothing) = (webhook.url(), json!({ "changed": [] }));
        let valid = provision(&url, "photos", "first");
        for (text, cause) in [
            (provision(&url, "other", "first"), "whose `for` includes the bucket"),
            (provision(&url, "photos", "third"), "\"third\""),
            (valid.replace("ObjectCreated", "ObjectMade"), "s3:ObjectMade"),
            (valid.replace("1d", "1m"), "at least ten minutes"),
            (valid.replace("keep_changes", "on='second'\nkeep_changes"), "not an S3 store"),
        ] {
            let line = command(cluster, &text)?;
            fails(cluster, &line, cause).await?;
        }
        let line = command(cluster, &valid)?;
        let planned = run(cluster, &format!("{line} --dry-run")).await?;
        assert_eq!([run(cluster, "remote list").await?, run(cluster, "bucket list").await?], [json!([]), json!([])]);

        let applied = run(cluster, &line).await?;
        assert_eq!(planned, json!({ "changed": applied["changed"] }));
        assert_eq!(applied["changed"].as_array().map(Vec::len), Some(5), "{applied}");
        let generated = &applied["signing_secrets"];
        assert!(generated["first"].is_string() && generated["second"].is_null(), "{applied}");
        assert_eq!(run(cluster, &line).await?, nothing);
        assert!(webhook.arrivals().is_empty(), "no test event is sent");
        put(cluster, "photos", "a b/1").await?;
        assert_eq!(delivery(&webhook, "photos", "a b/1").await?.path, "/events/first");

        let narrowed = provision(&url, "other", "second");
        let line = command(cluster, narrowed.split("[[buckets]]").next().unwrap_or_default())?;
        fails(cluster, &line, "bucket \"photos\" sends events").await?;
        let line = command(cluster, &narrowed)?;
        assert_eq!(run(cluster, &line).await?, json!({ "changed": ["remote first", "events of bucket photos"] }));
        assert_eq!(run(cluster, "remote show first").await?["target"]["for"], "other");
        assert_eq!(run(cluster, &line).await?, nothing);
        put(cluster, "photos", "a b/2").await?;
        assert_eq!(delivery(&webhook, "photos", "a b/2").await?.path, "/events/second");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn the_webhooks_of_minio_are_ready_at_once_and_follow_a_restart() -> Test {
    let (site, webhook) = (Site::new()?, Webhook::start().await?);
    let url = webhook.url();
    let start = async |key: (&str, &str), endpoint: &str| {
        let variables = [
            ("MINIO_DEFAULT_BUCKETS", "plain,named"),
            ("MINIO_NOTIFY_WEBHOOK_ENABLE", "on"),
            ("MINIO_NOTIFY_WEBHOOK_ENDPOINT", url.as_str()),
            ("MINIO_NOTIFY_WEBHOOK_ENABLE_PRIMARY", "on"),
            ("MINIO_NOTIFY_WEBHOOK_ENDPOINT_PRIMARY", endpoint),
            ("MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN_PRIMARY", "token"),
            ("MINIO_NOTIFY_WEBHOOK_QUEUE_DIR_PRIMARY", "queue"),
        ];
        site.start(&mut site.minio(&[&root(key)[..], &variables[..]].concat())).await
    };
    let key = ("ann", "first-password");
    let server = start(key, &format!("{url}/before")).await?;
    for (bucket, arn) in [("plain", "arn:minio:sqs::_:webhook"), ("named", "arn:minio:sqs:us-east-1:PRIMARY:webhook")] {
        let rule =
            format!("<QueueConfiguration><Event>s3:ObjectCreated:*</Event><Queue>{arn}</Queue></QueueConfiguration>");
        let body = format!("<NotificationConfiguration>{rule}</NotificationConfiguration>");
        let reply = site.call(key, document(Method::PUT, bucket, "notification", body)).await?;
        assert_eq!(reply.status, 200, "{}", reply.text());
        assert_eq!(site.call(key, Call::object(Method::PUT, bucket, bucket)).await?.status, 200);
    }
    assert_eq!(delivery(&webhook, "plain", "plain").await?.json["EventName"], "s3:ObjectCreated:Put");
    let named = delivery(&webhook, "named", "named").await?;
    assert_eq!((&*named.path, &*header(&named, "authorization")), ("/events/before", "Bearer token"));
    stop(server).await?;

    let key = ("bob", "second-password");
    let server = start(key, &format!("{url}/after")).await?;
    wait::until("an event at the new endpoint", ARRIVES_WITHIN, async || {
        site.call(key, Call::object(Method::PUT, "named", "later")).await.map_err(|error| error.to_string())?;
        let last = webhook.arrivals().pop().map(|arrival| arrival.path).unwrap_or_default();
        if last == "/events/after" { Ok(()) } else { Err(last) }
    })
    .await?;
    stop(server).await
}

#[tokio::test]
async fn a_migration_copies_the_rules_whose_targets_exist_and_names_the_others() -> Test {
    let (source, mut cluster) = (Cluster::start_with(one()).await?, Cluster::start_with(one()).await?);
    let (old, new) = (Webhook::start().await?, Webhook::start().await?);
    let names = ["thumbs", "ledger"];
    for name in names {
        old.add_to(&source, name, "*", &[]).await?;
    }
    done(&mut client(&source), Call::bucket(Method::PUT, "photos")).await?;
    done(&mut client(&source), configuration("photos", &names.map(|name| rule(name, name, &WRITES, &[])))).await?;
    put(&source, "photos", "before").await?;

    new.add_to(&cluster, "thumbs", "photos", &[]).await?;
    add(&mut cluster, &format!("http://{}", source.gateways()[0]), source.keys()).await?;
    let remedy = "holdfast remote add ledger --webhook URL --for photos";
    let (_, imported, _) = import(&source, &cluster, &["--dry-run"]).await?;
    assert!(imported["buckets"]["photos"]["notes"].to_string().contains(remedy), "{imported}");
    let preview = run(&mut cluster, "migrate --all --from old --dry-run").await?;
    let settings = &preview["buckets"]["photos"]["settings"];
    assert!(settings["copied"].to_string().contains("event notifications"), "{preview}");
    assert!(settings["notes"].to_string().contains(remedy), "{preview}");
    let notes = run(&mut cluster, "migrate photos --from old").await?["notes"].to_string();
    assert!(notes.contains("\"copied: event notifications to thumbs\"") && notes.contains(remedy), "{notes}");

    put(&cluster, "photos", "after").await?;
    new.until_key("photos", "after").await?;
    must(new.records("photos").iter().all(|record| record.key() == "after"), "a copied object caused an event")
}
