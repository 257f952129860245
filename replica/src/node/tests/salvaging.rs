//! Tests salvaging a cluster from one node after a permanent loss of quorum.

use holdfast_wire::remote::{Remote, RemoteSetting};

use super::*;
use crate::blob::BlobStore;
use crate::file::Files;
use crate::node::{LostObject, Salvage, SalvageError, SurvivingData};

impl Cluster {
    pub(super) async fn open(&self, at: usize) -> Result<Salvage, SalvageError> {
        let config = NodeConfig {
            name: name(at),
            data: "/data".into(),
            address: format!("{}:1", name(at)),
            ..self.config.clone()
        };
        let seams = self.seams(&name(at));
        Salvage::open(config, &seams, Arc::new(self.disks[at].process()), self.engines[at].clone()).await
    }

    pub(super) async fn salvage(&self, at: usize) -> (SurvivingData, Vec<LostObject>) {
        let salvage = self.open(at).await.expect("it was a node's");
        let remains = salvage.look().await.expect("it has root");
        let lost = salvage.found(&remains, false).await.expect("the disk is well");
        (remains, lost)
    }

    /// All lose power at once; only the disk of one node comes back.
    pub(super) fn lose_all_but(&mut self, survivor: usize) {
        for at in 0..self.nodes.len() {
            self.cut_power(at);
            if at != survivor {
                self.disks[at] = SimulatedFiles::new(100 + at as u64);
                self.engines[at] = Arc::new(MemoryEngine::with_power_cuts());
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_disk_of_three_becomes_a_cluster_that_grows_again() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await;
    let large = Bytes::from((0..300_000u32).map(|i| (i % 251) as u8).collect::<Vec<_>>());
    for i in 0..20 {
        cluster.put(bucket.id, &format!("d{i}/k"), format!("{i}").as_bytes()).await;
        cluster.put_blob(bucket.id, &format!("d{i}/large"), large.clone()).await;
    }
    cluster.whole_again(3).await;
    let late = cluster.put_blob(bucket.id, "late/large", large.clone()).await;
    cluster.whole_again(3).await;
    let group = cluster.shard_of(bucket.id, &"late/large".parse().unwrap());
    let host = cluster.nodes[0].as_ref().unwrap().inner.host().unwrap();
    let (old, old_id) = (host.identity.cluster, host.id());
    drop(host);
    cluster.lose_all_but(0);
    // As if the bytes of one object had not come to the survivor yet.
    let files = Arc::new(cluster.disks[0].process());
    let blobs = BlobStore::open(files, "/data/blobs".into(), clock()).await.unwrap();
    blobs.remove(group, late).await.unwrap();

    let (remains, lost) = cluster.salvage(0).await;
    assert_eq!((remains.cluster, &remains.nodes[..]), (old, &["n1", "n2", "n3"].map(str::to_owned)[..]));
    assert!(remains.running.is_empty());
    assert!(remains.groups.len() == 3 && remains.groups.iter().all(|held| held.copy.is_some()), "{remains:?}");
    let gone = LostObject {
        bucket: "photos".into(),
        key: "late/large".parse().unwrap(),
        version: None,
        upload: false,
        deleted: false,
    };
    assert_eq!(lost, [gone]);

    cluster.start_node(0).await;
    cluster.whole_again(1).await;
    let host = cluster.nodes[0].as_ref().unwrap().inner.host().unwrap();
    assert!(host.identity.cluster != old && host.id() > old_id, "nothing of the old cluster takes it for its own");
    drop(host);
    cluster.start_node(1).await;
    cluster.start_node(2).await;
    cluster.whole_again(3).await;
    for i in 0..20 {
        for (key, bytes) in [("k", Bytes::from(format!("{i}"))), ("large", large.clone())] {
            let read = cluster.get(2, bucket.id, &format!("d{i}/{key}"), ReadMode::Strong).await;
            assert_eq!(read, Ok(Some(bytes)), "d{i}/{key}");
        }
    }
    assert_eq!(cluster.get(1, bucket.id, "late/large", ReadMode::Strong).await, Ok(None));
    // It is a cluster like any other: one of three may die.
    cluster.kill(0);
    cluster.put(bucket.id, "d0/k", b"new").await;
}

#[tokio::test(start_paused = true)]
async fn a_group_of_which_no_copy_is_left_begins_empty_and_without_root_there_is_no_way() {
    let mut cluster = Cluster::start(4, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await;
    let keys: Vec<String> = (0..20).map(|i| format!("d{i}/k")).collect();
    let mut newest = 0;
    for key in &keys {
        newest = cluster.put(bucket.id, key, b"old").await.max(newest);
    }
    cluster.whole_again(3).await;
    // The second node has root and the first shard.
    let kept = |cluster: &Cluster, key: &String| cluster.shard_of(bucket.id, &key.parse().unwrap()) == GroupId(1);
    let kept: Vec<bool> = keys.iter().map(|key| kept(&cluster, key)).collect();
    assert!(kept.contains(&true) && kept.contains(&false));
    for at in 0..4 {
        cluster.cut_power(at);
    }
    let fourth = cluster.open(3).await.unwrap();
    assert!(matches!(fourth.look().await, Err(SalvageError::NoRoot)));
    drop(fourth);

    let (remains, lost) = cluster.salvage(1).await;
    let copies: Vec<_> = remains.groups.iter().map(|held| (held.group.0, held.copy.is_some())).collect();
    assert_eq!((&copies[..], lost), (&[(0, true), (1, true), (2, false)][..], Vec::new()));
    let empty = crate::index::Index::open(cluster.engines[1].clone(), GroupId(2)).unwrap();
    assert!(empty.bucket(bucket.id).is_some(), "the first request must not get NoSuchBucket");
    drop(empty);
    cluster.start_node(1).await;
    cluster.whole_again(1).await;
    for (key, kept) in keys.iter().zip(kept) {
        let read = cluster.get(1, bucket.id, key, ReadMode::Strong).await.unwrap();
        assert_eq!(read.as_deref(), kept.then_some(&b"old"[..]), "{key}");
        let index = cluster.put(bucket.id, key, b"new").await;
        assert!(kept || index > newest, "version numbers do not repeat");
    }
}

#[tokio::test(start_paused = true)]
async fn it_is_refused_who_still_runs_and_an_interrupted_one_is_repeated() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await;
    cluster.put(bucket.id, "d/k", b"old").await;
    cluster.cut_power(0);
    let salvage = cluster.open(0).await.unwrap();
    assert_eq!(salvage.look().await.unwrap().running, ["n2", "n3"]);
    drop(salvage);
    cluster.lose_others();

    // Interrupted at its first step, and again when all but the last was done.
    let files = cluster.disks[0].process();
    crate::file::replace(&files, "/data/salvage".as_ref(), b"").unwrap();
    let refused = cluster.try_start(0).await.unwrap_err();
    assert!(refused.contains("`holdfast salvage` was interrupted"), "{refused}");
    cluster.salvage(0).await;
    crate::file::replace(&files, "/data/salvage".as_ref(), b"").unwrap();
    files.sync_dir("/data".as_ref()).unwrap();
    cluster.salvage(0).await;
    cluster.start_node(0).await;
    cluster.whole_again(1).await;
    assert_eq!(cluster.get(0, bucket.id, "d/k", ReadMode::Strong).await.unwrap().as_deref(), Some(&b"old"[..]));
}

#[tokio::test(start_paused = true)]
async fn version_ids_that_the_survivor_never_saw_do_not_repeat() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await;
    cluster.whole_again(3).await;
    cluster.stop_node(0).await;
    let mut newest = 0;
    for _ in 0..30 {
        newest = cluster.put(bucket.id, "d/k", b"unseen").await;
    }
    cluster.lose_others();
    cluster.salvage(0).await;
    cluster.start_node(0).await;
    cluster.whole_again(1).await;
    assert!(cluster.put(bucket.id, "d/k", b"new").await > newest);
}

impl Cluster {
    fn lose_others(&mut self) {
        for at in 1..self.nodes.len() {
            self.cut_power(at);
        }
    }

    async fn try_start(&self, at: usize) -> Result<(), String> {
        let config = NodeConfig {
            name: name(at),
            data: "/data".into(),
            listen: format!("{}:1", name(at)),
            ..self.config.clone()
        };
        let seams = self.seams(&name(at));
        let engine = self.engines[at].clone();
        let started = Node::start(config, seams, Arc::new(self.disks[at].process()), engine).await;
        started.map(drop).map_err(|error| error.to_string())
    }
}

#[tokio::test(start_paused = true)]
async fn stores_and_targets_keep_their_settings_and_lose_their_secrets() {
    let mut cluster = Cluster::start(1, NodeConfig::default()).await;
    let remote = |settings: &[(RemoteSetting, &str)], sealed: &[u8]| Remote {
        endpoint: "http://remote".to_owned(),
        region: String::new(),
        access_key: String::new(),
        sealed: sealed.to_vec(),
        settings: settings.iter().map(|(name, value)| (*name, (*value).to_owned())).collect(),
    };
    let stored = |cluster: &Cluster| cluster.host(0).group(GroupId::ROOT).unwrap().index().remotes();
    let target = [(RemoteSetting::Kind, "webhook"), (RemoteSetting::Buckets, "*")];
    let remotes = [("store", &[][..]), ("target", &target[..])];
    for (name, settings) in remotes {
        let (request, expect) = (request_id(), stored(&cluster).version);
        let remote = Some(remote(settings, b"secret"));
        let change = RootRequest::ChangeRemote { request, expect, name: name.to_owned(), remote };
        assert_eq!(cluster.ask(Request::Root(change)).await, Response::Done);
    }
    cluster.stop_node(0).await;
    let (remains, _) = cluster.salvage(0).await;
    assert_eq!(remains.remotes, ["store", "target"]);
    cluster.start_node(0).await;
    cluster.whole_again(1).await;
    for (name, settings) in remotes {
        assert_eq!(stored(&cluster).stores[name], remote(settings, b""));
    }
}
