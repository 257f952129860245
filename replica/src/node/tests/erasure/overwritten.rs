//! A read finishes although its object is overwritten meanwhile.

use holdfast_wire::id::{Seq, UploadId};
use holdfast_wire::object::Upload;
use holdfast_wire::request::{CompleteUpload, PutPart};

use super::*;
use crate::custody::leases::LEASE_DURATION;
use crate::index::apply::PART_MIN;

impl CodedStand {
    /// Replaces the stand's object with one of two parts, and returns its bytes. The stand's blob is then the last part.
    pub(super) async fn put_parts(&mut self) -> Bytes {
        let bucket = self.stand.bucket.id;
        let key: ObjectKey = self.stand.key.parse().unwrap();
        let upload = UploadId(7);
        let created = Upload {
            key: key.clone(),
            id: upload,
            initiated_ms: 0,
            owner: "owner".to_owned(),
            attributes: Attributes::default(),
            checksum: None,
        };
        self.store(Write::CreateUpload { bucket, upload: created }).await;

        let mut whole = Vec::new();
        let mut parts = Vec::new();
        for (number, len) in [(1, PART_MIN), (2, 300_000)] {
            let (name, id, bytes) = self.upload(len as usize).await;
            let etag = format!("part-{number}");
            parts.push((number, etag.clone()));
            let body = NewBody::Blob { id, len };
            let part = PutPart { bucket, key: key.clone(), upload, number, etag, checksum: None, body, salt: None };
            self.store(Write::PutPart(part)).await;
            whole.extend_from_slice(&bytes);
            self.objects.push((name, id, bytes));
            self.stand.blob = id;
        }

        let etag = "whole-2".to_owned();
        let complete =
            CompleteUpload { bucket, key, upload, condition: Default::default(), parts, etag, checksum: None };
        self.store(Write::CompleteUpload(complete)).await;
        whole.into()
    }

    async fn store(&self, write: Write) {
        let outcome = self.stand.cluster.write_key(&self.stand.key, write).await;
        assert!(matches!(outcome, WriteOutcome::Stored { .. }), "{outcome:?}");
    }
}

pub(super) fn whole_object(stand: &Stand) -> GetObject {
    GetObject {
        bucket: stand.bucket.id,
        key: stand.key.parse().unwrap(),
        head: false,
        range: RangeSpec::All,
        condition: Default::default(),
        version: None,
        seq: None,
    }
}

/// Begins a read on a node, and returns the version that it has found.
async fn begin_read(stand: &Stand, at: usize, get: GetObject) -> (Seq, Body) {
    let freshness = Freshness::Mode(ReadMode::Strong);
    let read =
        ReadRequest { group: SHARD, freshness, deadline_ms: 2000, read: Read::Get(get), range: Default::default() };
    let response = stand.cluster.running_node(at).service().call(Request::Read(read), Body::empty()).await;
    match response {
        Ok((Response::Object { object, .. }, stream)) => (object.summary.seq, stream),
        Ok((other, _)) => panic!("{other:?}"),
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_read_outlasts_the_collection_of_its_parts() {
    for is_coded in [false, true] {
        let config = NodeConfig {
            erasure_delay: Duration::from_millis(500),
            undelete: Duration::ZERO,
            gc_grace: Duration::from_secs(5),
            gc_every: Duration::from_secs(1),
            ..NodeConfig::default()
        };
        let mut coded = CodedStand { stand: Stand::start(4, config).await, objects: Vec::new() };
        let bytes = coded.put_parts().await;
        if is_coded {
            coded.switch(true).await;
        }
        coded.until_stored(&VOTERS, if is_coded { 2 } else { 1 }).await;
        let stand = &coded.stand;

        let (_, stream) = begin_read(stand, 1, whole_object(stand)).await;
        stand.cluster.put(stand.bucket.id, &stand.key, b"newer").await;
        stand.cluster.until("the last part is deleted", || VOTERS.iter().all(|at| !stand.has(*at, SHARD))).await;
        sleep(LEASE_DURATION + A_WHILE).await;
        assert!(stream.collect(1 << 30).await.unwrap() == bytes, "coded: {is_coded}");

        sleep(LEASE_DURATION + A_WHILE).await;
        for at in VOTERS {
            assert!(stand.cluster.host(at).handler.custody.leases.deleted_file(stand.blob).is_none(), "node {at}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_read_resumes_on_another_replica_after_an_overwrite() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let (seq, _) = begin_read(&stand, 1, whole_object(&stand)).await;
    stand.cluster.put(stand.bucket.id, &stand.key, b"newer").await;

    let (found, stream) = begin_read(&stand, 2, whole_object(&stand).resumed(seq, 1000, 99_000)).await;
    assert_eq!(found, seq);
    assert!(stream.collect(1 << 30).await.unwrap() == body().slice(1000..));
}
