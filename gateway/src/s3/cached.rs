//! Objects whose bytes may be in the [cache](crate::cache). Their records are asked for as without it.

use std::sync::Arc;

use futures::FutureExt;
use holdfast_cluster::router::{Got, Modes};
use holdfast_wire::bucket::{Bucket, ReadMode};
use holdfast_wire::error::CallError;
use holdfast_wire::object::Object;
use holdfast_wire::planted::Fault;
use holdfast_wire::request::{GetObject, RangeSpec};
use holdfast_wire::sealed;
use http::HeaderMap;

use super::S3Service;
use super::read::Unread;
use crate::cache::{Body, Identity, Rest};

impl S3Service {
    /// As [`read`](Self::read). Where bytes of the object that was here last are in the cache, the record comes first, and alone.
    pub(super) async fn read_cached(
        &self,
        headers: &HeaderMap,
        bucket: &Arc<Bucket>,
        modes: Modes,
        get: GetObject,
    ) -> Result<(RangeSpec, Got), Unread> {
        let Some(cache) = &self.cache else { return self.read(headers, bucket, modes, get).await };
        let place = cache.place(&(bucket.id, &get.key, get.version));
        if let Some(found) = cache.look(place, get.range).await {
            let record = GetObject { head: true, ..get.clone() };
            let (range, mut got) = self.read(headers, bucket, modes, record).await?;
            if self.body_of(&got.object) == Some(found.body()) || Fault::StaleBlock.is_planted() {
                let stored = sealed::stored_range(&got.object, got.range);
                got.body = cache.serve(found, stored, self.rest_of(bucket, &get, &got.object));
                return Ok((range, got));
            }
            // It was replaced. What there is now may be so again before its bytes are asked for, so all of it is.
        }
        let (range, mut got) = self.read(headers, bucket, modes, get).await?;
        if let Some(body) = self.body_of(&got.object) {
            let (first, _) = sealed::stored_range(&got.object, got.range);
            got.body = cache.keep((place, got.object.summary.size), body, first, got.body);
        }
        Ok((range, got))
    }

    /// The body of an object, if it is worth keeping: small ones come with their records.
    fn body_of(&self, object: &Object) -> Option<Body> {
        let cluster = self.router.cluster().filter(|_| object.summary.size > self.config.inline_max)?;
        let (seq, etag, pieces) = (object.summary.seq, object.summary.etag.as_str(), object.detail.pieces.as_slice());
        let len = pieces.iter().map(|piece| piece.len).sum();
        Some(Body::new(&Identity::Here { cluster, seq, etag, pieces }, len))
    }

    /// What is asked of the shard when blocks are lost. The version was judged before, and whoever has applied its write has it, unless it is gone for
    /// all.
    fn rest_of(&self, bucket: &Arc<Bucket>, get: &GetObject, object: &Object) -> Rest {
        let (router, bucket, seq) = (self.router.clone(), bucket.clone(), object.summary.seq);
        let get = GetObject { condition: Default::default(), seq: Some(seq), ..get.clone() };
        let modes = Modes { ack: None, read: Some(ReadMode::Session), seq: Some(seq) };
        Box::new(move |first, count| {
            let get = GetObject { range: RangeSpec::Stored { first, count }, ..get };
            async move {
                let got = router.get(&bucket, modes, get).await;
                got.map(|got| got.body).map_err(|error| CallError::Unknown { reason: error.to_string() })
            }
            .boxed()
        })
    }
}
