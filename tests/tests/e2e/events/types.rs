//! The events of each operation, in both formats.

use holdfast_tests::client::raw::{Call, Raw, Reply};
use holdfast_tests::client::{checked, form};
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::webhook::{Record, WRITES, Webhook, configuration, rule};
use http::Method;
use serde_json::json;

use super::{changes, delete, drained, lines, notifying, put, run, single, user};
use crate::identities::allow;
use crate::remote::{Test, client, done, put_in_parts, refused};

const ALL: [&str; 7] = [
    "s3:ObjectCreated:*",
    "s3:ObjectRemoved:*",
    "s3:LifecycleExpiration:*",
    "s3:ObjectTagging:*",
    "s3:ObjectAcl:Put",
    "s3:ObjectRetention:Put",
    "s3:ObjectLegalHold:Put",
];
/// Enough top-level directories that every shard has some.
const DIRECTORIES: usize = 20;

/// A target of each format.
struct Targets {
    aws: Webhook,
    minio: Webhook,
}

impl Targets {
    /// Sends all events of a bucket to both.
    async fn subscribe(&self, s3: &mut Raw, bucket: &str) -> Test {
        let rules = ["aws", "minio"].map(|target| rule(&format!("to-{target}"), target, &ALL, &[]));
        done(s3, configuration(bucket, &rules)).await.map(drop)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_change_sends_its_event() {
    on_cluster(single(2, &[("HOLDFAST_LIFECYCLE_DAY_SECONDS", "1")]), async |cluster| -> Test {
        let targets = Targets { aws: Webhook::start().await?, minio: Webhook::start().await? };
        targets.aws.add_to(cluster, "aws", "*", &[]).await?;
        targets.minio.add_to(cluster, "minio", "*", &["--format", "minio"]).await?;
        let ann = user(cluster, "ann", &[allow("s3:*", "*")]).await?;
        tokio::try_join!(
            operations(cluster, &targets),
            copies(cluster),
            versions(cluster, &targets),
            expirations(cluster, &targets),
            fields(cluster, &targets, ann),
            filters(cluster),
        )
        .map(drop)
    })
    .await;
}

/// A request that changes the metadata of an object.
fn amend(bucket: &str, key: &str, subresource: &str, body: &str) -> Call {
    let call = checked::document(Method::PUT, bucket, subresource, body.to_owned());
    Call { path: put(bucket, key).path, ..call }
}

fn copy(bucket: &str, from: &str, to: &str) -> Call {
    Call::object(Method::PUT, bucket, to).header("x-amz-copy-source", format!("{bucket}/{from}"))
}

fn rename(bucket: &str, from: &str, to: &str) -> Call {
    let call = Call::object(Method::PUT, bucket, to).query("renameObject", "");
    call.header("x-amz-rename-source", format!("/{bucket}/{from}"))
}

async fn operations(cluster: &Cluster, targets: &Targets) -> Test {
    const B: &str = "operations";
    let s3 = &mut client(cluster);
    done(s3, Call::bucket(Method::PUT, B).header("x-amz-object-ownership", "ObjectWriter")).await?;
    done(s3, put(B, "earlier")).await?;
    targets.subscribe(s3, B).await?;

    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    done(s3, put(B, "d/a")).await?;
    done(s3, amend(B, "d/a", "tagging", tags)).await?;
    done(s3, delete(B, "d/a").query("tagging", "")).await?;
    done(s3, Call::object(Method::PUT, B, "d/a").query("acl", "").header("x-amz-acl", "private")).await?;
    done(s3, rename(B, "d/a", "d/b")).await?;
    done(s3, delete(B, "d/b")).await?;
    run(cluster, "undelete operations d/b").await?;
    let form = form::post(&cluster.gateways()[0], B, Some(cluster.keys()), &[("key", "form")], "file").await?;
    assert!(form.status().is_success(), "{}", form.body());
    put_in_parts(s3, B, "parts", &[70_000]).await?;
    let both = "<Delete><Object><Key>form</Key></Object><Object><Key>nothing</Key></Object></Delete>";
    done(s3, checked::document(Method::POST, B, "delete", both.to_owned())).await?;
    // These change nothing.
    refused(s3, put(B, "parts").header("if-none-match", "*"), 412, "PreconditionFailed").await?;
    done(s3, delete(B, "nothing")).await?;
    done(s3, Call::object(Method::GET, B, "parts")).await?;
    done(s3, Call::object(Method::POST, B, "open").query("uploads", "")).await?;

    drained(cluster, B).await?;
    let expected = [
        ("d/a", "ObjectCreated:Put", "ObjectCreated:Put"),
        ("d/a", "ObjectTagging:Put", "ObjectCreated:PutTagging"),
        ("d/a", "ObjectTagging:Delete", "ObjectCreated:DeleteTagging"),
        ("d/a", "ObjectAcl:Put", "ObjectAcl:Put"),
        ("d/a", "ObjectRemoved:Delete", "ObjectRemoved:Delete"),
        ("d/b", "ObjectCreated:Copy", "ObjectCreated:Copy"),
        ("d/b", "ObjectRemoved:Delete", "ObjectRemoved:Delete"),
        ("d/b", "ObjectCreated:Put", "ObjectCreated:Put"),
        ("form", "ObjectCreated:Post", "ObjectCreated:Post"),
        ("form", "ObjectRemoved:Delete", "ObjectRemoved:Delete"),
        ("parts", "ObjectCreated:CompleteMultipartUpload", "ObjectCreated:CompleteMultipartUpload"),
    ];
    let aws = changes(&targets.aws, B);
    assert_eq!(lines(&aws), expected.map(|(key, name, _)| format!("{key} {name}")));
    assert_eq!(lines(&changes(&targets.minio, B)), expected.map(|(key, _, name)| format!("{key} s3:{name}")));
    let parts = &aws[expected.len() - 1];
    assert!(parts.0["s3"]["object"]["size"] == 70_000 && parts.text("/s3/object/eTag").ends_with("-1"), "{parts:?}");
    Ok(())
}

/// A copy between shards reaches its shard as a put, but its event is that of a copy.
async fn copies(cluster: &Cluster) -> Test {
    const B: &str = "copies";
    let (mut s3, webhook) = notifying(cluster, B, &[]).await?;
    let shard = |reply: Reply| reply.header("x-holdfast-seq")?.split_once('-').map(|(shard, _)| shard.to_owned());
    let mut shards = vec![shard(done(&mut s3, put(B, "small")).await?)];
    done(&mut s3, put(B, "large").body(vec![7; 100_000])).await?;
    let mut expected = vec!["large ObjectCreated:Put".to_owned(), "small ObjectCreated:Put".to_owned()];
    for directory in 0..DIRECTORIES {
        for source in ["large", "small"] {
            let key = format!("to{directory:02}/{source}");
            shards.push(shard(done(&mut s3, copy(B, source, &key)).await?));
            expected.push(format!("{key} ObjectCreated:Copy"));
        }
    }
    assert!(shards.iter().flatten().min() < shards.iter().flatten().max(), "one shard has all keys: {shards:?}");
    drained(cluster, B).await?;
    assert_eq!(lines(&changes(&webhook, B)), expected);
    Ok(())
}

async fn versions(cluster: &Cluster, targets: &Targets) -> Test {
    const B: &str = "versions";
    let s3 = &mut client(cluster);
    done(s3, Call::bucket(Method::PUT, B).header("x-amz-bucket-object-lock-enabled", "true")).await?;
    targets.subscribe(s3, B).await?;
    let version = |reply: Reply| reply.header("x-amz-version-id").unwrap_or("none").to_owned();
    let first = version(done(s3, put(B, "k")).await?);
    let second = version(done(s3, put(B, "k")).await?);
    let retention = "<Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate>";
    done(s3, amend(B, "k", "retention", &format!("<Retention>{retention}</Retention>"))).await?;
    done(s3, amend(B, "k", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")).await?;
    refused(s3, delete(B, "k").query("versionId", &second), 403, "AccessDenied").await?;
    let marker = version(done(s3, delete(B, "k")).await?);
    done(s3, delete(B, "k").query("versionId", &first)).await?;
    done(s3, delete(B, "k").query("versionId", &marker)).await?;

    drained(cluster, B).await?;
    let records = changes(&targets.aws, B);
    let found: Vec<_> = records.iter().map(|record| (record.name(), record.text("/s3/object/versionId"))).collect();
    let expected = [
        ("ObjectCreated:Put", &first),
        ("ObjectCreated:Put", &second),
        ("ObjectRetention:Put", &second),
        ("ObjectLegalHold:Put", &second),
        ("ObjectRemoved:DeleteMarkerCreated", &marker),
        ("ObjectRemoved:Delete", &first),
        ("ObjectRemoved:Delete", &marker),
    ];
    assert_eq!(found, expected.map(|(name, version)| (name, version.as_str())));
    assert!(records.is_sorted_by(|a, b| a.sequencer() < b.sequencer()), "{records:?}");
    Ok(())
}

async fn expirations(cluster: &Cluster, targets: &Targets) -> Test {
    let s3 = &mut client(cluster);
    let failed = |error: checked::Failed| Failure::new(error.to_string());
    for (bucket, name) in [("expiring", "Delete"), ("expiring-versions", "DeleteMarkerCreated")] {
        done(s3, Call::bucket(Method::PUT, bucket)).await?;
        if name != "Delete" {
            checked::enable_versioning(s3, bucket).await.map_err(failed)?;
        }
        done(s3, put(bucket, "k")).await?;
        targets.subscribe(s3, bucket).await?;
        checked::expire(s3, bucket, "<Days>1</Days>").await.map_err(failed)?;
        let aws = targets.aws.until_key(bucket, "k").await?;
        assert_eq!(aws.name(), format!("LifecycleExpiration:{name}"));
        assert_eq!((aws.text("/eventVersion"), aws.text("/userIdentity/principalId")), ("2.3", "s3.amazonaws.com"));
        assert_eq!(targets.minio.until_key(bucket, "k").await?.name(), format!("s3:ObjectRemoved:{name}"));
    }
    Ok(())
}

/// The fields of a record, for a user's writes of keys that need encoding.
async fn fields(cluster: &Cluster, targets: &Targets, mut ann: Raw) -> Test {
    const B: &str = "fields";
    let s3 = &mut client(cluster);
    done(s3, Call::bucket(Method::PUT, B)).await?;
    targets.subscribe(s3, B).await?;
    for (key, encoded) in [
        ("a dir/b+c&d=%41.txt", "a+dir/b%2Bc%26d%3D%2541.txt"),
        ("ü/\"日\"\\\n\t", "%C3%BC/%22%E6%97%A5%22%5C%0A%09"),
        ("dir//", "dir//"),
    ] {
        let reply = done(&mut ann, put(B, key)).await?;
        let (aws, minio) = (targets.aws.until_key(B, key).await?, targets.minio.until_key(B, key).await?);
        let etag = reply.header("etag").map(|etag| etag.trim_matches('"'));
        let object = json!({ "key": encoded, "size": 4, "eTag": etag, "sequencer": aws.sequencer() });
        assert_eq!((&aws.0["s3"]["object"], aws.sequencer().len()), (&object, 20));
        assert_eq!(minio.text("/s3/object/key"), encoded.replace('/', "%2F"));
        for (record, source, rule) in [(&aws, "aws:s3", "to-aws"), (&minio, "minio:s3", "to-minio")] {
            for (pointer, expected) in [
                ("/eventSource", source),
                ("/awsRegion", "us-east-1"),
                ("/userIdentity/principalId", "ann"),
                ("/requestParameters/sourceIPAddress", "127.0.0.1"),
                ("/responseElements/x-amz-request-id", reply.header("x-amz-request-id").unwrap_or("none")),
                ("/s3/configurationId", rule),
                ("/s3/bucket/arn", "arn:aws:s3:::fields"),
            ] {
                assert_eq!(record.text(pointer), expected, "{pointer} of {record:?}");
            }
        }
        let messages = targets.minio.arrivals();
        let message = messages.iter().find(|arrival| arrival.json["Key"] == format!("{B}/{key}"));
        assert_eq!(message.map(|arrival| &arrival.json["EventName"]), Some(&json!("s3:ObjectCreated:Put")));
    }
    Ok(())
}

async fn filters(cluster: &Cluster) -> Test {
    const B: &str = "filters";
    let (mut s3, webhook) = notifying(cluster, B, &[]).await?;
    let rules = [
        rule("images", B, &["s3:ObjectCreated:Put"], &[("prefix", "my+images/"), ("suffix", ".jpg")]),
        rule("overlapping", B, &WRITES, &[("suffix", "%2B.jpg")]),
    ];
    done(&mut s3, configuration(B, &rules)).await?;
    for key in ["my images/a.jpg", "my images/a.png", "my+images/a.jpg", "my images/b+.jpg", "c+.jpg", "c .jpg"] {
        done(&mut s3, put(B, key)).await?;
        done(&mut s3, delete(B, key)).await?;
    }
    drained(cluster, B).await?;
    let line = |record: &Record| format!("{} {} {}", record.key(), record.name(), record.text("/s3/configurationId"));
    assert_eq!(
        changes(&webhook, B).iter().map(line).collect::<Vec<_>>(),
        [
            "c+.jpg ObjectCreated:Put overlapping",
            "c+.jpg ObjectRemoved:Delete overlapping",
            "my images/a.jpg ObjectCreated:Put images",
            "my images/b+.jpg ObjectCreated:Put images",
            "my images/b+.jpg ObjectRemoved:Delete overlapping",
        ]
    );
    Ok(())
}
