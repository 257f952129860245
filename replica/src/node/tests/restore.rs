//! A cut of a running cluster, and another cluster made of it.

mod paused;
mod together;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::backup::BackupRequest;
use holdfast_wire::request::TrailingField;

use super::*;
use crate::index::command::{Command, Envelope};
use crate::index::{CommittedEntry, Index, reconcile_buckets};
use crate::node::restore::MemoryBackup;
use crate::node::{RestoreConfig, RestoreError, RestoreProgress, restore_alone};
use crate::position::Position;

impl Cluster {
    async fn backup(&self, at: usize, request: BackupRequest) -> Result<(Response, Bytes), CallError> {
        let service = self.nodes[at].as_ref().expect("it runs").service();
        let (response, body) = service.call(Request::Backup(request), Body::empty()).await?;
        Ok((response, body.collect(1 << 30).await?))
    }

    /// Adds a snapshot of the group to `kept`, with its blobs.
    async fn cut(&self, at: usize, group: GroupId, kept: &mut MemoryBackup) {
        let (response, rows) = self.backup(at, BackupRequest::Cut { group }).await.expect("a member answers");
        let Response::Cut { index: index @ 1.. } = response else { panic!("{response:?}") };
        for blob in kept.add_group(group, index, rows).expect("sound rows") {
            let (_, bytes) = self.backup(at, BackupRequest::Blob { group, blob }).await.expect("it is held");
            kept.blobs.insert(blob, bytes);
        }
    }

    async fn keep(&self, at: usize) -> MemoryBackup {
        let mut kept = MemoryBackup::new("monday", 7);
        for group in [1, 2, 0].map(GroupId) {
            self.cut(at, group, &mut kept).await;
        }
        kept
    }

    /// A cluster of nodes on empty disks, none of which runs.
    fn empty(count: usize, replicas: u8) -> Self {
        let peers = (0..count).map(|at| (name(at), format!("{}:1", name(at)))).collect();
        let timings = Timings { heartbeat_ms: 50, election_min_ms: 150, election_max_ms: 300 };
        let count = count as u64;
        Self {
            net: MemoryNet::default(),
            clock: clock(),
            config: NodeConfig { peers, timings, shards: 2, replicas, ..NodeConfig::default() },
            nodes: (0..count).map(|_| None).collect(),
            disks: (0..count).map(|at| SimulatedFiles::new(100 + at)).collect(),
            engines: (0..count).map(|_| Arc::new(MemoryEngine::with_power_cuts())).collect(),
            over: (0..count).map(|_| Arc::default()).collect(),
        }
    }

    /// A single node that runs on a backup.
    async fn restored(kept: &MemoryBackup) -> Self {
        let mut cluster = Self::empty(1, 1);
        cluster.restore(0, kept).await.expect("the backup is whole");
        cluster.start_node(0).await;
        cluster.whole_again(1).await;
        cluster
    }

    /// Restores onto one node that does not run. Returns the number of blobs.
    async fn restore(&self, at: usize, kept: &MemoryBackup) -> Result<u64, RestoreError> {
        let config = NodeConfig {
            name: name(at),
            data: "/data".into(),
            address: format!("{}:1", name(at)),
            ..self.config.clone()
        };
        let seams = self.seams(&name(at));
        let restore = RestoreConfig {
            source: Arc::new(kept.clone()),
            backup: None,
            erasure: None,
            allow_shared_zones: false,
            skip_damaged: false,
        };
        let (files, engine) = (Arc::new(self.disks[at].process()), self.engines[at].clone());
        Ok(restore_alone(restore, config, &seams, (files, engine), &RestoreProgress::default()).await?.blobs)
    }
}

#[tokio::test(start_paused = true)]
async fn a_cut_becomes_another_cluster_that_grows_and_goes_on() {
    let old = Cluster::start(3, NodeConfig::default()).await;
    let bucket = old.create_bucket("photos").await;
    let large = Bytes::from((0..300_000u32).map(|i| (i % 251) as u8).collect::<Vec<_>>());
    let mut newest = BTreeMap::new();
    for i in 0..20 {
        let key = format!("d{i}/k");
        let index = old.put(bucket.id, &key, key.as_bytes()).await;
        let shard = old.shard_of(bucket.id, &key.parse().unwrap());
        newest.entry(shard).and_modify(|newest: &mut u64| *newest = index.max(*newest)).or_insert(index);
        old.put_blob(bucket.id, &format!("d{i}/large"), large.clone()).await;
    }
    let kept = old.keep(1).await;
    assert_eq!(kept.blobs.len(), 20);
    old.put(bucket.id, "d0/k", b"behind the cut").await;
    old.put(bucket.id, "later/k", b"behind the cut").await;

    let mut new = Cluster::empty(3, 3);
    assert_eq!(new.restore(0, &kept).await.expect("the backup is whole"), 20);
    let again = new.restore(0, &kept).await.unwrap_err();
    assert!(matches!(again, RestoreError::Taken(_)), "{again}");
    for at in 0..3 {
        new.start_node(at).await;
    }
    let host = |at: usize| new.nodes[at].as_ref().unwrap().inner.host().ok();
    new.whole_again(3).await;
    assert_ne!(
        host(0).unwrap().identity.cluster,
        old.nodes[0].as_ref().unwrap().inner.host().unwrap().identity.cluster
    );
    assert!(host(0).unwrap().id().0 > 3, "an id that was never in use");

    for i in 0..20 {
        let key = format!("d{i}/k");
        let read = new.get(2, bucket.id, &key, ReadMode::Strong).await.expect("a replica answers");
        assert_eq!(read.as_deref(), Some(key.as_bytes()));
        let read = new.get(2, bucket.id, &format!("d{i}/large"), ReadMode::Strong).await.expect("a replica answers");
        assert_eq!(read.as_ref(), Some(&large));
    }
    assert_eq!(new.get(1, bucket.id, "later/k", ReadMode::Strong).await, Ok(None), "it came behind the cut");
    for i in 0..20 {
        let key = format!("d{i}/k");
        let index = new.put(bucket.id, &key, b"new").await;
        let shard = new.shard_of(bucket.id, &key.parse().unwrap());
        assert!(index > newest[&shard], "version numbers go on");
        assert_eq!(new.get(2, bucket.id, &key, ReadMode::Strong).await.unwrap().as_deref(), Some(&b"new"[..]));
    }
    let other = new.create_bucket("others").await;
    assert!(other.id > bucket.id, "bucket ids go on");
}

#[tokio::test(start_paused = true)]
async fn a_restore_needs_room_for_whole_copies_beside_the_reserve() {
    let old = Cluster::start(1, NodeConfig { replicas: 1, ..NodeConfig::default() }).await;
    let mut kept = old.keep(0).await;
    let cluster = Cluster::empty(1, 1);
    cluster.disks[0].set_capacity(1 << 30);
    kept.groups.get_mut(&GroupId(1)).unwrap().0.blob_bytes = 1000 << 20;
    let refused = cluster.restore(0, &kept).await.unwrap_err().to_string();
    assert!(refused.contains("needs 1001 MiB") && refused.contains("`restore-from`"), "{refused}");
    kept.groups.get_mut(&GroupId(1)).unwrap().0.blob_bytes = 800 << 20;
    cluster.restore(0, &kept).await.expect("the refusal has left the directory usable");
}

#[tokio::test(start_paused = true)]
async fn no_version_id_repeats_however_often_a_backup_is_restored() {
    let old = Cluster::start(1, NodeConfig { replicas: 1, ..NodeConfig::default() }).await;
    let bucket = old.create_bucket("photos").await;
    let kept = old.keep(0).await;
    let mut used = BTreeSet::new();
    let mut write = async |cluster: &Cluster| {
        for _ in 0..8 {
            let index = cluster.put(bucket.id, "d/k", b"bytes").await;
            assert!(used.insert(index), "{index} was used before");
        }
    };
    write(&old).await;
    for _ in 0..2 {
        write(&Cluster::restored(&kept).await).await;
    }
}

impl Cluster {
    async fn delete_bucket(&self, bucket: &Bucket) {
        let request = RootRequest::DeleteBucket { request: request_id(), name: bucket.name.clone() };
        assert_eq!(self.ask(Request::Root(request)).await, Response::Done);
    }
}

#[tokio::test(start_paused = true)]
async fn a_bucket_that_was_deleted_between_the_cuts_leaves_nothing_behind() {
    let old = Cluster::start(1, NodeConfig { replicas: 1, ..NodeConfig::default() }).await;
    let (deleted, other) = (old.create_bucket("photos").await, old.create_bucket("other").await);
    old.put(other.id, "d/k", b"stays").await;
    let keys: Vec<_> = (0..8).map(|i| format!("d{i}/k")).collect();
    for key in &keys {
        old.put(deleted.id, key, b"overwritten").await;
        old.put_blob(deleted.id, key, Bytes::from(vec![7; 100_000])).await;
    }
    let mut kept = old.keep(0).await;
    for key in &keys {
        old.delete(deleted.id, key).await;
    }
    old.delete_bucket(&deleted).await;
    let again = old.create_bucket("photos").await;
    old.cut(0, GroupId::ROOT, &mut kept).await;

    let new = Cluster::restored(&kept).await;
    for shard in [1, 2] {
        let index = new.host(0).group(GroupId(shard)).unwrap().index().clone();
        new.until("the shard has the new bucket", || index.bucket(again.id).is_some()).await;
        assert_eq!((index.bucket(deleted.id), index.usage(deleted.id)), (None, Default::default()));
        assert_eq!((index.blobs(None, 1).unwrap(), index.kept().objects), (Vec::new(), 0));
        assert_eq!(index.reader().unsound().unwrap(), Vec::<String>::new());
    }
    assert_eq!(new.get(0, other.id, "d/k", ReadMode::Strong).await.unwrap().as_deref(), Some(&b"stays"[..]));
}

/// As on a salvaged node whose copy of root lags behind its shards. Snapshots can mix moments at will.
#[tokio::test(start_paused = true)]
async fn buckets_that_root_missed_are_kept_and_their_ids_do_not_repeat() {
    let old = Cluster::start(1, NodeConfig { replicas: 1, ..NodeConfig::default() }).await;
    let (replaced, revived) = (old.create_bucket("photos").await, old.create_bucket("revived").await);
    let root = old.keep(0).await.groups.remove(&GroupId::ROOT).unwrap();
    old.delete_bucket(&replaced).await;
    old.delete_bucket(&revived).await;
    let (missed, last) = (old.create_bucket("photos").await, old.create_bucket("last").await);
    old.put(missed.id, "d/k", b"stays").await;
    old.delete_bucket(&last).await;
    let mut kept = old.keep(0).await;
    kept.groups.insert(GroupId::ROOT, root);

    let engine = Arc::new(MemoryEngine::new());
    let install = |(group, (_, chunks)): (GroupId, (_, Vec<Bytes>))| {
        let index = Index::open(engine.clone(), group).unwrap();
        let mut installer = index.install();
        chunks.into_iter().for_each(|chunk| installer.push(chunk).unwrap());
        installer.finish().unwrap();
        index
    };
    let indexes: Vec<Index> = kept.groups.into_iter().map(install).collect();
    let (root, shards) = indexes.split_first().unwrap();
    reconcile_buckets(root, shards, 0).unwrap();
    assert_eq!(root.buckets().iter().map(|bucket| bucket.id).collect::<Vec<_>>(), [missed.id, revived.id]);
    assert!(root.root().unwrap().next_bucket > last.id);
    assert!(shards.iter().any(|shard| shard.object(missed.id, &"d/k".parse().unwrap()).unwrap().is_some()));
    let command = Command::InstallBucket(revived.clone());
    let entry = Envelope { request: None, now_ms: 0, command }.encode();
    let position = Position { index: 1 << 40, ..shards[0].applied().position.unwrap() };
    shards[0].apply(position, CommittedEntry::Command(&entry)).unwrap();
    assert!(shards[0].bucket(revived.id).is_some(), "a shard accepts the bucket again");
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_lacks_something_is_not_started_on() {
    let old = Cluster::start(1, NodeConfig { replicas: 1, ..NodeConfig::default() }).await;
    let bucket = old.create_bucket("photos").await;
    old.put_blob(bucket.id, "a/large", Bytes::from(vec![7; 200_000])).await;
    let mut kept = old.keep(0).await;

    let blobs = std::mem::take(&mut kept.blobs);
    let mut new = Cluster::empty(1, 1);
    let missing = new.restore(0, &kept).await.unwrap_err();
    assert!(matches!(missing, RestoreError::DamagedBlobs { count: 1, .. }), "{missing}");
    new.start_node(0).await;
    let reason = new.running_node(0).failed().await;
    assert!(reason.contains("unfinished restore of backup monday"), "{reason}");
    new.kill(0);
    kept.blobs = blobs;
    assert_eq!(new.restore(0, &kept).await.expect("it resumes"), 1);

    kept.groups.get_mut(&GroupId(1)).unwrap().1.pop();
    let new = Cluster::empty(1, 1);
    let cut_off = new.restore(0, &kept).await.unwrap_err();
    assert!(matches!(cut_off, RestoreError::Rows { group: GroupId(1), .. }), "{cut_off}");
}

#[tokio::test(start_paused = true)]
async fn a_backup_reads_past_a_bad_block_from_the_other_copies() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let bytes: Bytes = (0..1_100_003_u32).map(|at| (at % 251) as u8).collect();
    let blob = cluster.put_blob(bucket, "large", bytes.clone()).await;
    let group = cluster.shard_of(bucket, &"large".parse().unwrap());
    sleep(Duration::from_secs(5)).await;

    // Opening the file does not reveal damage in its last block.
    let name = blob.to_string();
    let path = std::path::PathBuf::from(format!("/data/blobs/{group}/{}/{name}", &name[..2]));
    cluster.disks[0].corrupt(&path, |file| file[1_100_000] ^= 1).unwrap();
    let (_, read) = cluster.backup(0, BackupRequest::Blob { group, blob }).await.expect("two copies are intact");
    assert!(read == bytes, "the backup has other bytes");
}

#[tokio::test(start_paused = true)]
async fn blobs_are_kept_while_a_backup_holds_them() {
    let (undelete, gc_grace, gc_every) = (Duration::ZERO, Duration::ZERO, Duration::from_secs(1));
    let config = NodeConfig { replicas: 1, undelete, gc_grace, gc_every, ..NodeConfig::default() };
    let cluster = Cluster::start(1, config).await;
    let bucket = cluster.create_bucket("photos").await;
    let blob = cluster.put_blob(bucket.id, "a/large", Bytes::from(vec![7; 200_000])).await;
    let group = cluster.shard_of(bucket.id, &"a/large".parse().unwrap());
    let hold = || cluster.backup(0, BackupRequest::Hold { for_ms: 6_000, backup: TrailingField(None) });
    hold().await.unwrap();
    cluster.delete(bucket.id, "a/large").await;
    let ask = || cluster.backup(0, BackupRequest::Blob { group, blob });
    for _ in 0..2 {
        sleep(Duration::from_secs(4)).await;
        hold().await.unwrap();
        assert_eq!(ask().await.expect("it is held").1.len(), 200_000);
    }
    // It is let go of, and its bytes go.
    sleep(Duration::from_secs(12)).await;
    assert!(ask().await.is_err(), "without a hold it is reclaimed");
}

#[tokio::test(start_paused = true)]
async fn a_backup_releases_its_own_hold_and_no_other() {
    let cluster = Cluster::start(1, NodeConfig { replicas: 1, ..NodeConfig::default() }).await;
    let held = async |backup, for_ms| {
        cluster.backup(0, BackupRequest::Hold { for_ms, backup: TrailingField(backup) }).await.unwrap();
        cluster.host(0).handler.holds.is_active()
    };
    assert!(held(Some(1), 60_000).await && held(Some(2), 60_000).await);
    assert!(held(Some(1), 0).await, "the second backup still runs");
    assert!(!held(Some(2), 0).await);
    assert!(held(None, 5_000).await);
    assert!(held(Some(1), 0).await && held(None, 0).await, "the backup of an earlier release may still run");
    assert!(held(Some(3), 5_000).await);
    sleep(Duration::from_secs(5)).await;
    assert!(!cluster.host(0).handler.holds.is_active(), "holds that are not renewed expire");
}
