//! A read costs what it reads, however many parts its object has.

use futures::StreamExt;
use holdfast_cluster::router::{FetchedObject, RequestModes, Router};
use holdfast_wire::id::{Seq, UploadId};
use holdfast_wire::request::{CompleteUpload, CopyPart};

use super::overwritten::whole_object;
use super::*;
use crate::index::apply::PART_MIN;

const PARTS: u16 = 100;

impl CodedStand {
    /// Replaces the stand's object with one whose parts all share one blob, and returns the bytes of that.
    async fn put_many_parts(&mut self) -> Bytes {
        let (source, id, bytes) = self.upload(PART_MIN as usize).await;
        let bucket = self.stand.bucket.id;
        let from_key: ObjectKey = source.parse().unwrap();
        let body = NewBody::Blob { id, len: PART_MIN };
        let index = self.stand.cluster.put_body(bucket, &source, body).await;
        let from_seq = Seq { group: SHARD, index };
        self.objects.push((source, id, bytes.clone()));

        let key: ObjectKey = self.stand.key.parse().unwrap();
        let upload = UploadId(8);
        self.create_upload(upload).await;
        let mut parts = Vec::new();
        for number in 1..=PARTS {
            let (key, from_key) = (key.clone(), from_key.clone());
            let copy = CopyPart { bucket, key, upload, number, from_bucket: bucket, from_key, from_seq };
            match self.stand.cluster.write_key(&self.stand.key, Write::CopyPart(copy)).await {
                WriteOutcome::Stored { etag, .. } => parts.push((number, etag)),
                other => panic!("{other:?}"),
            }
        }

        let etag = format!("whole-{PARTS}");
        let complete =
            CompleteUpload { bucket, key, upload, condition: Default::default(), parts, etag, checksum: None };
        self.store(Write::CompleteUpload(complete)).await;
        bytes
    }

    async fn fetch(&self, gateway: &Router, range: RangeSpec) -> FetchedObject {
        let get = GetObject { range, ..whole_object(&self.stand) };
        gateway.get_excerpt(&self.stand.bucket, RequestModes::default(), get).await.unwrap()
    }

    /// Reads the first parts of the range with which a replication begins. A copy reads in the same way.
    async fn assert_few_open_files(&self, gateway: &Router, step: &str) {
        let limit = self.open_files() + 8;
        let range = RangeSpec::Stored { first: 0, count: u64::from(PARTS) * PART_MIN };
        let mut download = self.fetch(gateway, range).await;

        let mut received = 0;
        while received < 10 * PART_MIN {
            received += download.body.next().await.unwrap().unwrap().len() as u64;
            assert!(self.open_files() <= limit, "{step}: {} open files after {received} bytes", self.open_files());
        }
    }

    fn file_lookups(&self) -> u64 {
        self.stand.cluster.disks.iter().map(SimulatedFiles::lookups).sum()
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_opens_and_receives_only_the_parts_that_it_reaches() {
    let config = NodeConfig { erasure_delay: Duration::from_millis(500), ..NodeConfig::default() };
    let mut coded = CodedStand { stand: Stand::start(4, config).await, objects: Vec::new() };
    let part = coded.put_many_parts().await;
    let gateway = coded.stand.cluster.router();

    for k in [1, 2] {
        if k > 1 {
            coded.switch(true).await;
        }
        coded.until_stored(&VOTERS, k).await;
        sleep(Duration::from_secs(1)).await;

        for range in [RangeSpec::All, RangeSpec::From(PART_MIN + 1000)] {
            let (open_before, lookups_before) = (coded.open_files(), coded.file_lookups());
            let download = coded.fetch(&gateway, range).await;
            let opened = coded.file_lookups() - lookups_before;
            assert!(opened < u64::from(PARTS) / 2, "k = {k}: {opened} files before the first byte of {range:?}");
            assert!(coded.open_files() <= open_before + 3, "k = {k}: {range:?}");
            drop(download);
        }

        let across = RangeSpec::FromTo { first: 50 * PART_MIN - 70_000, last: 50 * PART_MIN + 69_999 };
        let download = coded.fetch(&gateway, across).await;
        assert!(download.object.detail.parts.is_empty() && download.object.detail.pieces.is_empty());
        let expected = [&part[part.len() - 70_000..], &part[..70_000]].concat();
        assert!(Body::streamed(download.body).collect(1 << 20).await.unwrap() == expected, "k = {k}");

        let one = coded.fetch(&gateway, RangeSpec::Part(7)).await;
        assert_eq!((one.part_count(), one.stored_range()), (PARTS, (6 * PART_MIN, PART_MIN)));
        assert_eq!(one.part(7).map(|part| part.size), Some(PART_MIN));
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_read_closes_each_part_of_copies_and_of_fragments_also_without_a_holder() {
    let config = NodeConfig { erasure_delay: Duration::from_millis(500), ..NodeConfig::default() };
    let mut coded = CodedStand { stand: Stand::start(4, config).await, objects: Vec::new() };
    coded.put_many_parts().await;
    let gateway = coded.stand.cluster.router();
    coded.until_stored(&VOTERS, 1).await;
    sleep(Duration::from_secs(1)).await;
    coded.assert_few_open_files(&gateway, "copies").await;

    coded.switch(true).await;
    coded.until_stored(&VOTERS, 2).await;
    sleep(Duration::from_secs(1)).await;
    coded.assert_few_open_files(&gateway, "fragments").await;

    coded.stand.cluster.kill(2);
    sleep(Duration::from_secs(3)).await;
    coded.assert_few_open_files(&gateway, "without a holder").await;
}
