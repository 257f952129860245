//! Which entries a salvage keeps: all whose bytes are on the disk, and no others.

use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::id::UploadId;
use holdfast_wire::lock::BucketLock;
use holdfast_wire::object::Upload;
use holdfast_wire::request::PutPart;

use super::*;
use crate::blob::BlobStore;
use crate::file::Files;
use crate::index::Index;

const LEN: u64 = 100_000;

fn large() -> Bytes {
    Bytes::from(vec![7; LEN as usize])
}

impl Cluster {
    async fn single() -> Self {
        Self::start(1, NodeConfig { replicas: 1, ..NodeConfig::default() }).await
    }

    async fn write_accepted(&self, key: &str, write: Write) {
        let outcome = self.write_key(key, write).await;
        assert!(!matches!(outcome, WriteOutcome::Refused(_)), "{outcome:?}");
    }

    async fn configure(&self, bucket: &Bucket, change: BucketChange) {
        let request = RootRequest::ChangeBucket { request: request_id(), name: bucket.name.clone(), change };
        assert!(matches!(self.ask(Request::Root(request)).await, Response::Bucket(_)));
    }

    async fn stored_blobs(&self) -> BlobStore {
        BlobStore::open(Arc::new(self.disks[0].process()), "/data/blobs".into(), clock()).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn no_entry_of_any_kind_stays_without_its_bytes() {
    let mut cluster = Cluster::single().await;
    let (plain, locked) = (cluster.create_bucket("plain").await.id, cluster.create_bucket("locked").await);
    cluster.configure(&locked, BucketChange::Versioning(Versioning::Enabled)).await;
    cluster.configure(&locked, BucketChange::Lock(BucketLock::default())).await;
    let mut missing = Vec::new();
    for key in ["deleted", "overwritten"] {
        missing.push(cluster.put_blob(plain, key, large()).await);
    }
    cluster.delete(plain, "deleted").await;
    cluster.put_blob(plain, "overwritten", large()).await;
    // Of five versions under a legal hold only the second has its bytes.
    for number in 0..5 {
        let id = cluster.upload(locked.id, "held", large()).await;
        let mut version = put(locked.id, "held".parse().unwrap(), NewBody::Blob { id, len: LEN });
        version.attributes.lock.legal_hold = Some(true);
        cluster.write_accepted("held", Write::Put(version)).await;
        missing.extend((number != 1).then_some(id));
    }
    let (key, id): (ObjectKey, _) = ("open".parse().unwrap(), cluster.upload(plain, "open", large()).await);
    let (upload, attributes) = (UploadId(1), Attributes::default());
    let begun =
        Upload { id: upload, key: key.clone(), initiated_ms: 0, owner: String::new(), attributes, checksum: None };
    cluster.write_accepted("open", Write::CreateUpload { bucket: plain, upload: begun }).await;
    let body = NewBody::Blob { id, len: LEN };
    let part =
        PutPart { bucket: plain, key, upload, number: 1, etag: "etag".to_owned(), checksum: None, body, salt: None };
    cluster.write_accepted("open", Write::PutPart(part)).await;
    missing.push(id);
    cluster.stop_node(0).await;
    let blobs = cluster.stored_blobs().await;
    for (shard, blob) in missing.iter().flat_map(|blob| [(1, *blob), (2, *blob)]) {
        blobs.remove(GroupId(shard), blob).await.unwrap();
    }

    let (preview, lost) = cluster.salvage(0).await;
    assert_eq!(preview.groups.iter().map(|held| held.missing_blobs).sum::<u64>(), missing.len() as u64);
    let mut lost: Vec<_> = lost.iter().map(|lost| (lost.key.as_str(), lost.deleted, lost.upload)).collect();
    lost.sort();
    let held = ("held", false, false);
    assert_eq!(
        lost,
        [("deleted", true, false), held, held, held, held, ("open", false, true), ("overwritten", true, false)]
    );
    for shard in [1, 2] {
        let index = Index::open(cluster.engines[0].clone(), GroupId(shard)).unwrap();
        assert!(missing.iter().all(|blob| index.references(*blob).unwrap() == 0));
        assert_eq!(index.reader().unsound().unwrap(), Vec::<String>::new());
    }
    cluster.start_node(0).await;
    cluster.whole_again(1).await;
    for (bucket, key) in [(plain, "overwritten"), (locked.id, "held")] {
        assert_eq!(cluster.get(0, bucket, key, ReadMode::Strong).await, Ok(Some(large())), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_blobs_of_a_shard_are_found_under_any_older_one() {
    let mut cluster = Cluster::single().await;
    let bucket = cluster.create_bucket("photos").await.id;
    let mut keys = (0..).map(|i| format!("d{i}/large"));
    let key = keys.find(|key| cluster.shard_of(bucket, &key.parse().unwrap()) == GroupId(2)).unwrap();
    let blob = cluster.put_blob(bucket, &key, large()).await;
    cluster.stop_node(0).await;
    // No lineage on this node leads from shard 2 to shard 1, as for a shard whose parent was never here.
    let (files, name) = (cluster.disks[0].process(), blob.to_string());
    let directory = |shard: u32| std::path::PathBuf::from(format!("/data/blobs/{shard}/{}", &name[..2]));
    files.create_dir_all(&directory(1)).unwrap();
    files.link(&directory(2).join(&name), &directory(1).join(&name)).unwrap();
    files.remove_file(&directory(2).join(&name)).unwrap();

    assert_eq!(cluster.salvage(0).await.1, []);
    cluster.start_node(0).await;
    cluster.whole_again(1).await;
    assert_eq!(cluster.get(0, bucket, &key, ReadMode::Strong).await, Ok(Some(large())));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_record_of_a_divergence_ends_with_the_salvage() {
    let mut cluster = Cluster::single().await;
    let bucket = cluster.create_bucket("photos").await.id;
    cluster.put_blob(bucket, "only-copy", large()).await;
    cluster.stop_node(0).await;
    crate::file::replace(&cluster.disks[0].process(), "/data/diverged".as_ref(), b"damaged").unwrap();

    assert_eq!(cluster.salvage(0).await.1, []);
    cluster.start_node(0).await;
    cluster.whole_again(1).await;
    assert_eq!(cluster.get(0, bucket, "only-copy", ReadMode::Strong).await, Ok(Some(large())));
}
