//! One slow node gives up its leaderships, and equally slow ones keep theirs.

use holdfast_wire::pressure::Resource;

use super::*;
use crate::file::DiskSpeed;

struct WritingCluster {
    cluster: Cluster,
    bucket: Bucket,
    /// The node that first leads the shard that is written to.
    leader: usize,
}

impl WritingCluster {
    async fn start() -> Self {
        let cluster = Cluster::start(3, NodeConfig::default()).await;
        let bucket = cluster.create_bucket("photos").await;
        let leader = cluster.leading(cluster.shard_of(bucket.id, &"k".parse().unwrap())).await;
        sleep(Duration::from_secs(7)).await;
        Self { cluster, bucket, leader }
    }

    async fn write_for(&self, seconds: u64) {
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(seconds) {
            self.cluster.put(self.bucket.id, "k", &[7; 30_000]).await;
            sleep(Duration::from_millis(300)).await;
        }
    }

    fn verdicts(&self) -> Vec<(usize, Resource)> {
        let view = self.cluster.host(0).member().view();
        (0..3).filter_map(|at| Some((at, view.slow_resource(self.cluster.host(at).id(), Instant::now())?))).collect()
    }

    fn assert_leader_is_slow(&self, resource: Resource) {
        assert_eq!(self.verdicts(), [(self.leader, resource)]);
        let slow = self.cluster.host(self.leader).id();
        let groups = self.cluster.host((self.leader + 1) % 3).groups();
        assert!(groups.iter().all(|group| group.leader().is_some_and(|leader| leader != slow)));
    }

    fn delay_route(&self, one: usize, other: usize, ms: u64) {
        for (from, to) in [(one, other), (other, one)] {
            self.cluster.net.slow_down(&name(from % 3), &name(to % 3), Duration::from_millis(ms));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_disk_leads_nothing_until_it_recovers_even_without_load() {
    let long_syncs = DiskSpeed { sync: Duration::from_secs(2), ..DiskSpeed::INSTANT };
    let throttled = DiskSpeed { bytes_per_second: 100_000, ..DiskSpeed::INSTANT };
    let short_syncs = DiskSpeed { sync: Duration::from_millis(70), ..DiskSpeed::INSTANT };
    for speed in [long_syncs, short_syncs, throttled] {
        let writing = WritingCluster::start().await;
        writing.cluster.disks[writing.leader].set_speed(speed);
        writing.write_for(12).await;
        writing.assert_leader_is_slow(Resource::DiskWrites);

        sleep(Duration::from_secs(30)).await;
        writing.assert_leader_is_slow(Resource::DiskWrites);

        writing.cluster.disks[writing.leader].set_speed(DiskSpeed::INSTANT);
        sleep(Duration::from_secs(16)).await;
        assert_eq!(writing.verdicts(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn equally_slow_disks_get_no_verdict() {
    let writing = WritingCluster::start().await;
    for (disk, ms) in writing.cluster.disks.iter().zip([200, 250, 400]) {
        disk.set_speed(DiskSpeed { sync: Duration::from_millis(ms), ..DiskSpeed::INSTANT });
    }
    for _ in 0..5 {
        writing.write_for(5).await;
        assert_eq!(writing.verdicts(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_link_is_blamed_on_the_node_that_all_slow_routes_share() {
    let writing = WritingCluster::start().await;
    let leader = writing.leader;
    writing.delay_route(leader, leader + 1, 25);
    sleep(Duration::from_secs(45)).await;
    assert_eq!(writing.verdicts(), []);

    writing.delay_route(leader, leader + 2, 25);
    writing.write_for(12).await;
    writing.assert_leader_is_slow(Resource::Network);

    writing.delay_route(leader, leader + 1, 0);
    writing.delay_route(leader, leader + 2, 0);
    sleep(Duration::from_secs(20)).await;
    assert_eq!(writing.verdicts(), []);
}
