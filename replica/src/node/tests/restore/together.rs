//! Empty nodes restore a backup together.

use std::sync::atomic::AtomicUsize;

use futures::StreamExt;
use futures::future::BoxFuture;
use holdfast_wire::erasure::{CodeWidth, FragmentKind};
use holdfast_wire::id::NodeId;
use parking_lot::Mutex;

use super::super::volumes::Volume;
use super::*;
use crate::blob::BlobForm;
use crate::log::LogOptions;
use crate::node::{BackupSource, BackupSummary, NodeIdentity, SourceError, SourceStream};

/// A backup, and the objects that it has.
struct Backed {
    backup: MemoryBackup,
    bucket: BucketId,
    objects: Vec<(String, Bytes)>,
}

impl Backed {
    /// `count` blobs of about `len` bytes and as many inline objects, spread over `directories`.
    async fn of(count: usize, len: usize, directories: usize) -> Self {
        let old = Cluster::start(1, NodeConfig { replicas: 1, ..NodeConfig::default() }).await;
        let (bucket, mut objects) = (old.create_bucket("photos").await.id, Vec::new());
        let pattern: Bytes = (0..len + 2 * count).map(|at| (at % 251 + at / 4096) as u8).collect();
        for number in 0..count {
            let [small, large] = ["small", "large"].map(|kind| format!("d{}/{kind}-{number}", number % directories));
            // The first blob is too short to be coded.
            let body = pattern.slice(number..if number == 0 { 1000 } else { len + 2 * number });
            old.put(bucket, &small, small.as_bytes()).await;
            old.put_blob(bucket, &large, body.clone()).await;
            objects.extend([(small.clone(), Bytes::from(small)), (large, body)]);
        }
        Self { backup: old.keep(0).await, bucket, objects }
    }

    fn location(&self) -> Arc<Location> {
        let backup = Mutex::new(self.backup.clone());
        Arc::new(Location { backup, reads: AtomicUsize::new(0), reads_max: AtomicUsize::new(usize::MAX) })
    }

    /// The number of blobs of which a disk has a durable file.
    fn stored_on(&self, disk: &SimulatedFiles) -> usize {
        let path = |group: u32, blob: &BlobId| format!("/data/blobs/{group}/{}/{blob}", &blob.to_string()[..2]);
        let has = |blob: &&BlobId| (1..20).any(|group| disk.durable_bytes_of(path(group, blob).as_ref()).is_some());
        self.backup.blobs.keys().filter(has).count()
    }

    /// Reads every object from one of its shard's running members.
    async fn check(&self, cluster: &Cluster) {
        for (key, body) in &self.objects {
            let shard = cluster.shard_of(self.bucket, &key.parse().unwrap());
            assert_eq!(
                cluster.read(cluster.leading(shard).await, self.bucket, key).await.as_ref(),
                Some(body),
                "{key}"
            );
        }
    }
}

/// A backup location that counts the reads of blobs, and fails all beyond a limit.
struct Location {
    backup: Mutex<MemoryBackup>,
    reads: AtomicUsize,
    reads_max: AtomicUsize,
}

impl BackupSource for Location {
    fn describe(&self, backup: Option<&str>) -> BoxFuture<'static, Result<BackupSummary, SourceError>> {
        self.backup.lock().describe(backup)
    }

    fn rows(&self, backup: &str, group: GroupId) -> SourceStream {
        self.backup.lock().rows(backup, group)
    }

    fn blob(&self, backup: &str, blob: BlobId) -> SourceStream {
        if self.reads.load(Ordering::Relaxed) >= self.reads_max.load(Ordering::Relaxed) {
            return futures::stream::iter([Err(SourceError::Unavailable("no connection".to_owned()))]).boxed();
        }
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.backup.lock().blob(backup, blob)
    }
}

impl Location {
    fn fail_after(self: Arc<Self>, reads: usize) -> Arc<Self> {
        self.reads_max.store(reads, Ordering::Relaxed);
        self
    }
}

impl Cluster {
    /// Nodes that start from now on restore from `location`.
    fn restore_from(&mut self, location: &Arc<Location>, erasure: bool) {
        let source = location.clone();
        self.config.restore = Some(RestoreConfig {
            source,
            backup: None,
            erasure: Some(erasure),
            allow_shared_zones: false,
            skip_damaged: false,
        });
    }

    async fn start_stopped(&mut self) {
        for at in 0..self.nodes.len() {
            if self.nodes[at].is_none() {
                self.start_node(at).await;
            }
        }
    }

    async fn until_reported(&self, nodes: impl IntoIterator<Item = usize> + Clone, text: &str) {
        self.until(text, || nodes.clone().into_iter().all(|at| self.reason(at).contains(text))).await;
    }

    fn has_no_identity(&self) -> bool {
        self.running().all(|node| node.inner.stamp.identity().is_none())
    }

    /// Checks that every voter has exactly the file that it should have, and returns the number of fragments.
    async fn check_files(&self) -> usize {
        let mut fragments = 0;
        for host in self.running().map(|node| node.inner.host().unwrap()) {
            for group in host.groups() {
                let (reader, seats) = (group.index().reader(), group.index().coding().seats.clone());
                assert_eq!(reader.unsound().unwrap(), Vec::<String>::new());
                for (blob, row) in reader.blob_rows(None, 1000).unwrap() {
                    let form = match CodeWidth::for_voters(seats.len()).filter(|_| row.len > 65_536) {
                        Some(k) => BlobForm::Fragment(FragmentKind { k, seat: seats[&host.id()] }),
                        None => BlobForm::Copy,
                    };
                    let held = host.blobs().verify_stored(group.id(), blob).await.unwrap().expect("it has a file");
                    assert_eq!((held.form, held.len), (form, row.len));
                    fragments += usize::from(form != BlobForm::Copy);
                }
            }
        }
        fragments
    }
}

#[tokio::test(start_paused = true)]
async fn members_build_equal_state_write_fragments_and_vote_only_when_all_are_done() {
    let backed = Backed::of(12, 300_000, 12).await;
    let (mut new, location, slow) = (Cluster::empty(7, 6), backed.location(), backed.location().fail_after(1));
    new.restore_from(&slow, true);
    new.start_node(3).await;
    new.restore_from(&location, true);
    new.start_stopped().await;
    new.until_reported([0, 1, 2, 4, 5, 6], "waiting for n4 (").await;
    new.until_reported([3], "no connection").await;
    assert!(new.has_no_identity());
    for group in [0, 1, 2].map(GroupId) {
        let digest = |engine: &Arc<MemoryEngine>| Index::open(engine.clone(), group).unwrap().digest();
        let digests: Vec<_> = new.engines.iter().filter_map(digest).collect();
        assert_eq!(digests, [digests[0]; 6]);
    }
    slow.clone().fail_after(usize::MAX);
    new.wait_ready().await;
    assert_eq!(slow.reads.load(Ordering::Relaxed) + location.reads.load(Ordering::Relaxed), 6 * 12);
    assert_eq!(new.check_files().await, 6 * 11);
    assert!(new.running().all(|node| node.inner.host().unwrap().id() > NodeId(1)), "new ids");
    assert!(new.disks.iter().all(|disk| disk.len_of("/data/restore-plan".as_ref()).is_none()));
    assert!(new.put(backed.bucket, "d0/new", b"new").await > 1 << 41);
    new.kill(5);
    new.kill(6);
    backed.check(&new).await;
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_is_larger_than_any_node_is_split_and_too_little_room_is_refused() {
    let backed = Backed::of(80, 250_000, 1).await;
    let (mut new, location) = (Cluster::empty(9, 3), backed.location());
    new.config.log = LogOptions { segment_bytes: 256 << 10, reserve_bytes: 256 << 10, ..new.config.log };
    new.disks.iter().for_each(|disk| disk.set_capacity(6 << 20));
    new.restore_from(&location, false);
    new.start_stopped().await;
    new.until_reported(0..9, "not enough disk space: with `replicas = 3` and no erasure coding, the backup needs")
        .await;
    assert_eq!(location.reads.load(Ordering::Relaxed), 0);
    assert!(new.engines.iter().all(|engine| Index::open(engine.clone(), GroupId::ROOT).unwrap().root().is_none()));

    new.disks.iter().for_each(|disk| disk.set_capacity(17 << 20));
    new.wait_ready().await;
    assert!(new.host(0).member().layout().map.shards().count() > 2);
    assert_eq!((new.check_files().await, location.reads.load(Ordering::Relaxed)), (0, 3 * 80));
    backed.check(&new).await;

    let mut roomy = Cluster::empty(6, 1);
    roomy.restore_from(&location, false);
    roomy.start_stopped().await;
    roomy.wait_ready().await;
    assert!(roomy.disks.iter().all(|disk| backed.stored_on(disk) < 40), "several nodes share the work");
}

#[tokio::test(start_paused = true)]
async fn a_restore_resumes_after_power_cuts_at_any_point() {
    let backed = Backed::of(14, 70_000, 14).await;
    let (mut new, location) = (Cluster::empty(3, 3), backed.location());
    // Until the others have been checked, n3 keeps the cluster from running, and so from repairing what they lack.
    let (held_back, mut is_checked) = (backed.location().fail_after(0), false);
    let has_identity = |disk: &SimulatedFiles| NodeIdentity::owner_of(disk, "/data".as_ref()).is_some();
    let mut cuts = 0;
    while !new.disks.iter().all(has_identity) {
        cuts += 1;
        assert!(cuts < 400, "the restore makes no progress");
        for at in 0..3 {
            new.restore_from(if at == 2 { &held_back } else { &location }, true);
            new.disks[at].crash_after(cuts * (at as u64 + 2));
            new.nodes[at] = new.starting(at).await.ok();
        }
        sleep(Duration::from_secs(5)).await;
        let is_complete = |at: usize| new.nodes[at].is_some() && new.reason(at).contains("has its share");
        if !is_checked && is_complete(0) && is_complete(1) {
            assert_eq!([0, 1].map(|at| backed.stored_on(&new.disks[at])), [14; 2]);
            held_back.clone().fail_after(usize::MAX);
            is_checked = true;
        }
        for at in 0..3 {
            drop(new.nodes[at].take());
            new.over[at].store(true, Ordering::Relaxed);
            new.net.kill(&name(at));
            new.disks[at].power_cut(if cuts % 2 == 0 { PowerCut::Torn } else { PowerCut::Clean });
            new.engines[at].cut_power(cuts % 3);
        }
        sleep(Duration::from_millis(10)).await;
    }
    assert!(cuts > 10, "only {cuts} interruptions");
    new.start_stopped().await;
    new.whole_again(3).await;
    assert_eq!(new.check_files().await, 3 * 13);
    backed.check(&new).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_reads_no_finished_blob_again_and_even_the_first_may_lose_its_disk() {
    let backed = Backed::of(14, 70_000, 14).await;
    let (mut new, location) = (Cluster::empty(3, 3), backed.location().fail_after(18));
    new.restore_from(&location, false);
    new.start_stopped().await;
    new.until("the location fails", || location.reads.load(Ordering::Relaxed) == 18).await;
    sleep(Duration::from_secs(2)).await;
    let [first, others] = [(); 2].map(|()| backed.location());
    new.mount(0, Volume::empty());
    let done = backed.stored_on(&new.disks[1]) + backed.stored_on(&new.disks[2]);
    assert!(done > 0);
    new.cut_power(1);
    new.cut_power(2);
    new.restore_from(&first, false);
    new.start_node(0).await;
    new.restore_from(&others, false);
    new.start_node(1).await;
    new.until_reported([0], "waiting for n3: this node has lost its directory").await;
    assert_eq!(first.reads.load(Ordering::Relaxed), 0, "n3 might know a vote of the lost disk");
    new.start_node(2).await;
    new.whole_again(3).await;
    assert_eq!([&first, &others].map(|it| it.reads.load(Ordering::Relaxed)), [14, 2 * 14 - done]);
    backed.check(&new).await;
}

#[tokio::test(start_paused = true)]
async fn the_cluster_begins_without_a_dead_node_which_finishes_or_joins_later() {
    let backed = Backed::of(6, 70_000, 6).await;
    for keeps_its_disk in [true, false] {
        let (mut new, location) = (Cluster::empty(3, 3), backed.location());
        new.config.replace_after = Duration::from_secs(8);
        new.restore_from(&backed.location().fail_after(2), true);
        new.start_node(2).await;
        new.restore_from(&location, true);
        new.start_stopped().await;
        new.until_reported([0, 1], "has its share").await;
        sleep(Duration::from_secs(10)).await;
        new.cut_power(2);
        sleep(Duration::from_secs(7)).await;
        assert!(new.has_no_identity());
        new.wait_ready().await;
        backed.check(&new).await;
        let planned = new.host(0).member().layout().nodes[2].id;
        if !keeps_its_disk {
            new.mount(2, Volume::empty());
        }
        new.start_node(2).await;
        new.whole_again(3).await;
        assert_eq!(new.host(2).id() == planned, keeps_its_disk);
        new.kill(0);
        backed.check(&new).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_blob_holds_up_the_restore_until_it_is_replaced_or_given_up() {
    let mut backed = Backed::of(6, 70_000, 6).await;
    let (blob, bytes) = backed.backup.blobs.first_key_value().map(|(blob, bytes)| (*blob, bytes.clone())).unwrap();
    for is_replaced in [true, false] {
        let (mut new, location) = (Cluster::empty(3, 3), backed.location());
        location.backup.lock().blobs.insert(blob, bytes.slice(1..));
        new.restore_from(&location, true);
        new.start_stopped().await;
        new.until_reported(0..3, &format!("damaged or missing blobs (1 so far), such as blob {blob}")).await;
        if is_replaced {
            location.backup.lock().blobs.insert(blob, bytes.clone());
        } else {
            (0..3).for_each(|at| new.kill(at));
            new.config.restore.as_mut().unwrap().skip_damaged = true;
            new.start_stopped().await;
            backed.objects.retain(|(_, body)| *body != bytes);
        }
        new.wait_ready().await;
        backed.check(&new).await;
        let missing =
            || [1, 2].map(|shard| new.host(0).handler.custody.repair.missing(GroupId(shard))).iter().sum::<u64>();
        new.until("the lost blob is known", || missing() == u64::from(!is_replaced)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_disagree_neither_restore_nor_bootstrap() {
    let backed = Backed::of(1, 70_000, 1).await;
    let (mut new, location, other) = (Cluster::empty(3, 3), backed.location(), backed.location());
    other.backup.lock().id.name = "tuesday".to_owned();
    new.start_node(0).await;
    new.restore_from(&other, false);
    new.start_node(1).await;
    new.restore_from(&location, false);
    new.start_node(2).await;
    sleep(Duration::from_secs(10)).await;
    assert!(new.has_no_identity());
    assert!(new.reason(0).contains("n2, which does not bootstrap because it restores a backup"), "{}", new.reason(0));
    let reason = new.reason(2);
    assert!(
        reason.contains("n1, which has no `restore-from`") && reason.contains("would restore backup tuesday"),
        "{reason}"
    );

    (0..2).for_each(|at| new.kill(at));
    new.start_stopped().await;
    new.whole_again(3).await;
    // The setting means nothing to nodes that have data.
    let cluster = new.cluster_of(0);
    new.put(backed.bucket, "d0/new", b"new").await;
    (0..3).for_each(|at| new.kill(at));
    new.restore_from(&other, true);
    new.start_stopped().await;
    new.wait_ready().await;
    assert_eq!((new.cluster_of(0), new.read(0, backed.bucket, "d0/new").await), (cluster, Some("new".into())));
}

#[tokio::test(start_paused = true)]
async fn a_half_restored_directory_serves_only_its_own_node() {
    let backed = Backed::of(6, 70_000, 6).await;
    let mut new = Cluster::empty(3, 3);
    new.restore_from(&backed.location().fail_after(8), true);
    new.start_stopped().await;
    new.until("a node is stuck", || (0..3).any(|at| new.reason(at).contains("no connection"))).await;
    let first = new.mount(0, Volume::empty());
    new.mount(1, first);
    new.start_node(1).await;
    assert_eq!(new.running_node(1).failed().await, r#"the data directory belongs to node "n1", not "n2""#);
}

#[tokio::test(start_paused = true)]
async fn empty_volumes_do_not_take_the_ids_of_nodes_that_may_have_voted() {
    let backed = Backed::of(2, 70_000, 2).await;
    let (mut new, location) = (Cluster::empty(3, 3), backed.location());
    new.config.replace_after = Duration::from_secs(2);
    new.restore_from(&backed.location().fail_after(0), false);
    new.start_node(2).await;
    new.restore_from(&location, false);
    new.start_stopped().await;
    new.until_reported([2], "no connection").await;
    new.kill(2);
    new.wait_ready().await;
    new.put(backed.bucket, "d0/new", b"new").await;

    let volumes = [0, 1].map(|at| new.mount(at, Volume::empty()));
    new.start_stopped().await;
    sleep(Duration::from_secs(10)).await;
    new.until_reported([0, 1], "Mount the old volumes").await;
    assert!(new.has_no_identity());
    volumes.into_iter().enumerate().for_each(|(at, volume)| drop(new.mount(at, volume)));
    new.start_stopped().await;
    new.whole_again(3).await;
    assert_eq!(new.read(2, backed.bucket, "d0/new").await, Some("new".into()));
}

#[tokio::test(start_paused = true)]
async fn one_node_does_not_count_as_two() {
    let backed = Backed::of(1, 70_000, 1).await;
    let mut new = Cluster::empty(3, 3);
    new.config.peers[2].1 = "n2:1".to_owned();
    new.restore_from(&backed.location(), false);
    new.start_node(0).await;
    new.start_node(1).await;
    new.until_reported([0, 1], "the node at this address is n2").await;
}

#[tokio::test(start_paused = true)]
async fn a_node_joins_a_running_cluster_that_its_peers_name_differently() {
    let backed = Backed::of(1, 70_000, 1).await;
    let mut running = Cluster::start(3, NodeConfig::default()).await;
    running.kill(2);
    running.mount(2, Volume::empty());
    running.restore_from(&backed.location(), false);
    // The address of a machine responds with the name of one of its nodes.
    running.config.peers[..2].iter_mut().for_each(|(name, _)| name.insert_str(0, "machine-of-"));
    running.start_node(2).await;
    running.whole_again(3).await;
}

#[tokio::test(start_paused = true)]
async fn erasure_coding_on_too_few_machines_or_zones_needs_consent() {
    let backed = Backed::of(2, 70_000, 2).await;
    for by_zone in [false, true] {
        let mut new = Cluster::empty(3, 3);
        new.restore_from(&backed.location(), true);
        let start = async |new: &mut Cluster| {
            for (at, domain) in ["a", "a", "b"].into_iter().enumerate() {
                let setting = if by_zone { &mut new.config.zone } else { &mut new.config.machine };
                *setting = domain.to_owned();
                new.start_node(at).await;
            }
        };
        start(&mut new).await;
        new.until_reported(0..3, "would destroy the objects of shard").await;
        assert!(new.has_no_identity());

        (0..3).for_each(|at| new.kill(at));
        new.config.restore.as_mut().unwrap().allow_shared_zones = true;
        start(&mut new).await;
        new.wait_ready().await;
        assert_eq!(new.check_files().await, 3);
    }
}
