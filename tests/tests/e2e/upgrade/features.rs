//! Every action that made release 0.2.0 raise its format to 2, 3 or 4. None of them needs a finalized cluster, and the
//! previous release must understand all that they store.

use futures::future::try_join_all;
use holdfast_tests::client::checked;
use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::Options;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::{SETTLES_WITHIN, Site, Sites};
use holdfast_tests::webhook::{self, Webhook};
use holdfast_tests::{body, wait};
use http::Method;
use serde_json::json;
use tempfile::TempDir;
use tokio::sync::Notify;

use super::finalize::has_groups;
use super::rollout::{replace_node, stop};
use crate::identities::{allow, create_user};
use crate::identity_rows;
use crate::remote::{Test, done, must, refused};
use crate::replication::kms::{is_encrypted, under_key, with_keys};
use crate::replication::{create_versioned, delete, equal_versions, get, put, reads, write};

const ENCRYPTED: &str = "encrypted";
const CODED: &str = "coded";
const TAGGED: &str = "tagged";
const REMOTE: &str = "remote";
/// It receives the locked version that a demotion moves.
const KEPT: &str = "kept";
/// The buckets that nothing writes to after [`Features::create`].
pub const UNCHANGING_BUCKETS: [&str; 5] = [ENCRYPTED, CODED, TAGGED, REMOTE, KEPT];

const REPLICATED: &str = "replicated";
const EXPIRING: &str = "expiring";
const LOCKED: &str = "locked";
/// It is deleted with its open uploads, and created again with notification rules.
const NOTIFYING: &str = "notifying";
const TARGET: &str = "hook";
/// With one key each, these users exceed the 128 KiB of a single record.
const USERS: usize = 1200;

/// Adds the settings that the features need.
pub fn configure(mut options: Options) -> Options {
    options.env.extend(with_keys('A', &["first", "second"]).env);
    options.env.push(("HOLDFAST_LIFECYCLE_DAY_SECONDS".to_owned(), "2".to_owned()));
    options.env.push(("HOLDFAST_ERASURE_DELAY".to_owned(), "0".to_owned()));
    options
}

pub struct Features {
    webhook: Webhook,
    _blob_disk: TempDir,
}

impl Features {
    pub async fn create(sites: &mut Sites) -> Result<Self, Failure> {
        sites.connect(&[REMOTE, REPLICATED, EXPIRING, LOCKED].join(",")).await?;
        let blob_disk = move_blobs(&mut sites.east).await?;

        split_and_add_remote_bucket(&sites.east).await?;
        encrypt_and_rewrap(&sites.east).await?;
        delete_bucket_with_open_uploads(&sites.east).await?;
        let webhook = notify_and_listen(&sites.east).await?;
        replicate_quick_writes(sites).await?;
        expire_replicated_object(sites).await?;
        move_locked_version(sites).await?;
        tag_and_rename_under_conditions(&mut sites.east).await?;
        outgrow_identity_record(&sites.east).await?;
        turn_erasure_on(&sites.east).await?;

        Ok(Self { webhook, _blob_disk: blob_disk })
    }

    /// Checks that the features still work, whichever release runs.
    pub async fn check(&self, sites: &Sites) -> Test {
        let east = &sites.east;
        let mut s3 = east.client();

        is_encrypted(&mut s3, get(ENCRYPTED, "named"), "secret", "aws:kms second").await?;
        must(east.cluster.storage(0).await?.erasure, "erasure coding is off")?;
        let acl = done(&mut s3, Call::bucket(Method::GET, TAGGED).query("acl", "")).await?.text();
        must(acl.contains("tagger"), format!("the bucket has lost its owner: {acl}"))?;

        let list_buckets = || Call::bucket(Method::GET, "");
        done(&mut east.client_with(&identity_rows::keys(USERS - 1)), list_buckets()).await?;
        refused(&mut east.client_with(&identity_rows::keys(0)), list_buckets(), 403, "InvalidAccessKeyId").await?;

        let version = write(&mut s3, put(REPLICATED, "later", "data")).await?;
        done(&mut s3, put(NOTIFYING, &version, "data")).await?;
        self.webhook.until_key(NOTIFYING, &version).await?;
        east.drained(REPLICATED).await?;
        equal_versions(sites, REPLICATED, REPLICATED).await.map(drop)
    }
}

/// Gives the last node the setting `blobs`, with a directory on another file system.
async fn move_blobs(site: &mut Site) -> Result<TempDir, Failure> {
    let disk = TempDir::with_prefix_in("holdfast-test-", "/dev/shm")?;
    let blobs = disk.path().display().to_string();
    let last = site.cluster.len() - 1;
    let data = site.cluster.node(last).data.clone();

    stop(site.cluster.node(last)).await?;
    site.run(&format!("move-blobs --data {} --blobs {blobs}", data.display())).await?;
    std::fs::remove_dir_all(data.join("blobs"))?;

    site.cluster.node(last).env.push(("HOLDFAST_BLOBS".to_owned(), blobs));
    let program = site.cluster.binary().to_owned();
    replace_node(site, last, &program).await?;
    Ok(disk)
}

async fn split_and_add_remote_bucket(site: &Site) -> Test {
    let groups = site.cluster.status(0).await?.groups.len();
    site.run("cluster split 1 --no-wait").await?;
    has_groups(&site.cluster, groups + 1).await?;

    site.run(&format!("bucket create {REMOTE} --on west")).await?;
    done(&mut site.client(), put(REMOTE, "key", "at west")).await.map(drop)
}

async fn encrypt_and_rewrap(site: &Site) -> Test {
    let mut s3 = site.client();
    done(&mut s3, Call::bucket(Method::PUT, ENCRYPTED)).await?;
    done(&mut s3, under_key(put(ENCRYPTED, "named", "secret"), "first")).await?;

    let default = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
        <SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>\
        </ServerSideEncryptionConfiguration>";
    done(&mut s3, checked::document(Method::PUT, ENCRYPTED, "encryption", default.to_owned())).await?;
    done(&mut s3, put(ENCRYPTED, "by-default", body::make(1, 100_000))).await?;

    site.run(&format!("encryption rewrap {ENCRYPTED} --from first --to second")).await.map(drop)
}

/// The 1,010 uploads share a directory, and therefore a shard.
async fn delete_bucket_with_open_uploads(site: &Site) -> Test {
    done(&mut site.client(), Call::bucket(Method::PUT, NOTIFYING)).await?;

    let open_uploads = async |client: u32| -> Test {
        let mut s3 = site.client();
        for upload in 0..101 {
            let key = format!("open/{client}-{upload}");
            done(&mut s3, Call::object(Method::POST, NOTIFYING, &key).query("uploads", "")).await?;
        }
        Ok(())
    };
    try_join_all((0..10).map(open_uploads)).await?;

    done(&mut site.client(), Call::bucket(Method::DELETE, NOTIFYING)).await.map(drop)
}

/// Adds a target with MinIO's format, a change feed and a listener to a bucket whose name was used before.
async fn notify_and_listen(site: &Site) -> Result<Webhook, Failure> {
    let mut s3 = site.client();
    let webhook = Webhook::start().await?;
    done(&mut s3, Call::bucket(Method::PUT, NOTIFYING)).await?;
    webhook.add_to(&site.cluster, TARGET, NOTIFYING, &["--format", "minio"]).await?;
    done(&mut s3, webhook::all_writes(NOTIFYING, TARGET)).await?;
    site.run(&format!("bucket changes {NOTIFYING} --keep 1h")).await?;

    done(&mut s3, put(NOTIFYING, "first", "data")).await?;
    webhook.until_key(NOTIFYING, "first").await?;

    let heartbeat = Notify::new();
    let listen = Call::bucket(Method::GET, ENCRYPTED).query("events", "s3:ObjectCreated:*");
    let receive = |chunk: &[u8]| {
        if chunk.starts_with(b"{\"Records\"") {
            heartbeat.notify_one();
        }
    };
    tokio::select! {
        ended = s3.stream(listen, receive) => Err(Failure::new(format!("the listener has ended: {ended:?}"))),
        () = heartbeat.notified() => Ok(webhook),
    }
}

/// The standby never sees the second version, so it has to be told when the first became noncurrent.
async fn replicate_quick_writes(sites: &Sites) -> Test {
    let mut s3 = sites.east.client();
    create_versioned(&mut s3, REPLICATED).await?;
    done(&mut s3, put(REPLICATED, "key", "first")).await?;
    sites.pair(REPLICATED, REPLICATED).await?;
    sites.east.drained(REPLICATED).await?;

    sites.cut();
    let second = write(&mut s3, put(REPLICATED, "key", "second")).await?;
    done(&mut s3, put(REPLICATED, "key", "third")).await?;
    done(&mut s3, delete(REPLICATED, "key").query("versionId", second)).await?;
    sites.heal();

    sites.east.drained(REPLICATED).await?;
    sites.east.run(&format!("replicate verify {REPLICATED}")).await.map(drop)
}

async fn expire_replicated_object(sites: &Sites) -> Test {
    let mut s3 = sites.east.client();
    create_versioned(&mut s3, EXPIRING).await?;
    sites.pair(EXPIRING, EXPIRING).await?;
    done(&mut s3, put(EXPIRING, "key", "data")).await?;
    checked::expire(&mut s3, EXPIRING, "<Days>1</Days>").await.map_err(|error| Failure::new(error.to_string()))?;

    let has_expired = async || match s3.call(get(EXPIRING, "key")).await {
        Ok(reply) if reply.status == 404 => Ok(()),
        other => Err(format!("{other:?}")),
    };
    Ok(wait::until("the object to expire", SETTLES_WITHIN, has_expired).await?)
}

/// After a forced failover, the demotion moves a version with a compliance retention that was never sent.
async fn move_locked_version(sites: &Sites) -> Test {
    let mut s3 = sites.east.client();
    done(&mut s3, Call::bucket(Method::PUT, LOCKED).header("x-amz-bucket-object-lock-enabled", "true")).await?;
    sites.pair(LOCKED, LOCKED).await?;
    sites.east.drained(LOCKED).await?;

    sites.cut();
    let unsent = put(LOCKED, "unsent", "east").header("x-amz-object-lock-mode", "COMPLIANCE");
    done(&mut s3, unsent.header("x-amz-object-lock-retain-until-date", "2090-01-01T00:00:00Z")).await?;
    sites.west.run(&format!("replicate promote {LOCKED} --force")).await?;
    sites.heal();
    sites.east.until(LOCKED, "the fence", |status| status["role"] == "fenced").await?;

    let report = sites.east.run(&format!("replicate demote {LOCKED} --keep-in {KEPT}")).await?;
    must(report.contains("moved there with their compliance retention: 1"), report)?;
    reads(&mut s3, get(KEPT, "unsent"), "east").await
}

/// Gives a bucket to a user whose policy tests the tags of existing objects, and who then tags and renames one.
async fn tag_and_rename_under_conditions(site: &mut Site) -> Test {
    let deny_secrets = json!({
        "Effect": "Deny",
        "Action": "s3:*",
        "Resource": "*",
        "Condition": { "StringEquals": { "s3:ExistingObjectTag/team": "secret" } },
    });
    create_user(&mut site.cluster, "tagger", &[allow("s3:*", "*"), deny_secrets]).await?;
    done(&mut site.client(), Call::bucket(Method::PUT, TAGGED)).await?;
    site.run(&format!("bucket owner {TAGGED} tagger")).await?;

    let mut s3 = site.client_with(&site.create_key("tagger").await?);
    let tags = "<Tagging><TagSet><Tag><Key>team</Key><Value>open</Value></Tag></TagSet></Tagging>";
    done(&mut s3, put(TAGGED, "d/before", "data")).await?;
    done(&mut s3, put(TAGGED, "d/before", tags).query("tagging", "")).await?;
    let rename = put(TAGGED, "d/after", "").query("renameObject", "").header("x-amz-rename-source", "d/before");
    done(&mut s3, rename).await.map(drop)
}

async fn outgrow_identity_record(site: &Site) -> Test {
    for first in (0..USERS).step_by(400) {
        identity_rows::provision(&site.cluster, first..first + 400).await?;
    }
    site.run("user remove user-0").await.map(drop)
}

async fn turn_erasure_on(site: &Site) -> Test {
    let mut s3 = site.client();
    done(&mut s3, Call::bucket(Method::PUT, CODED)).await?;
    site.run("cluster erasure on --yes").await?;
    done(&mut s3, put(CODED, "large", body::make(2, 2 << 20))).await?;

    let has_fragment = async || {
        let is_coded = site.cluster.blobs(0).iter().any(|blob| blob.is_fragment);
        is_coded.then_some(()).ok_or_else(|| "there are only copies".to_owned())
    };
    Ok(wait::until("a fragment", SETTLES_WITHIN, has_fragment).await?)
}
