//! Describes and copies a blob's file without trusting it. The intact blocks of a damaged file may be all that is left
//! of an object, so the file moves with its shard.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use holdfast_fragments::protocol::READ_VERBATIM;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::service::Body;
use holdfast_wire::transport::{Client, PeerTarget, decode, encode};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use xxhash_rust::xxh3::Xxh3;

use super::buffer::RUN;
use super::peer::{FetchError, PROGRESS_TIMEOUT};
use super::reader::InheritedLookup;
use super::{BlobClaim, BlobError, BlobForm, BlobStore};
use crate::file::File;

type Chunks = BoxStream<'static, Result<Bytes, CallError>>;

/// What a node's disk has of a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobFileState {
    Absent,
    /// Every block has been verified.
    Intact(BlobForm),
    Damaged {
        /// `None` if the footer is invalid.
        form: Option<BlobForm>,
        /// A hash of the whole file.
        digest: u128,
    },
    /// There may be a file, but it cannot be read.
    Unknown,
}

impl BlobStore {
    /// Reads a blob's file to its end, and marks it if it is damaged.
    pub async fn examine(&self, group: GroupId, id: BlobId) -> Result<BlobFileState, BlobError> {
        let (form, verified) = match self.open_stored(group, id).await {
            Ok(None) => return Ok(BlobFileState::Absent),
            Ok(Some(stored)) => (Some(stored.held().form), stored.verify().await),
            Err(error) => (None, Err(error)),
        };
        match (form, verified) {
            (Some(form), Ok(())) => Ok(BlobFileState::Intact(form)),
            (_, Err(error)) if !error.is_bad_copy() => Err(error),
            _ => {
                let digest = self.digest(group, id).await;
                Ok(digest.map_or(BlobFileState::Unknown, |digest| BlobFileState::Damaged { form, digest }))
            }
        }
    }

    async fn digest(&self, group: GroupId, id: BlobId) -> Result<u128, CallError> {
        let ((_, mut chunks), mut hash) = (self.read_verbatim(group, id).await?, Box::new(Xxh3::new()));
        while let Some(chunk) = chunks.try_next().await? {
            hash.update(&chunk);
        }
        Ok(hash.digest128())
    }

    async fn read_verbatim(&self, group: GroupId, id: BlobId) -> Result<(u64, Chunks), CallError> {
        let shared = self.0.clone();
        let open = move || -> io::Result<Option<(u64, Arc<dyn File>)>> {
            let Some(file) = shared.file(group, id, InheritedLookup::InPlace)? else { return Ok(None) };
            Ok(Some((file.len()?, file)))
        };
        let (len, file) = self.0.reading.run(open).await.map_err(CallError::unavailable)?.ok_or(CallError::NotHeld)?;
        let shared = self.0.clone();
        let chunks = stream::iter((0..len).step_by(RUN)).then(move |at| {
            let (shared, file) = (shared.clone(), file.clone());
            let read = move || {
                let mut chunk = vec![0; (len - at).min(RUN as u64) as usize];
                file.read_direct_at(&mut chunk, at).map(|()| Bytes::from(chunk))
            };
            async move { shared.reading.run(read).await.map_err(CallError::unavailable) }
        });
        Ok((len, chunks.boxed()))
    }
}

/// Handles [`READ_VERBATIM`].
pub async fn serve(store: &BlobStore, head: Bytes) -> Result<(Bytes, Body), CallError> {
    let (group, id) = decode(&head)?;
    let (len, stream) = store.read_verbatim(group, id).await?;
    Ok((encode(&len), Body { len: Some(len), stream }))
}

/// Writes the claimed blob's file with the bytes of the file that `source` has. The caller has to verify it.
pub async fn copy(claim: &BlobClaim, client: &Client, source: &PeerTarget) -> Result<(), FetchError> {
    let request = encode(&(claim.group(), claim.id()));
    let (head, payload) =
        client.exchange(source, READ_VERBATIM.route, request, Body::empty(), PROGRESS_TIMEOUT).await?;
    let chunks = stream::try_unfold(payload.stream, |mut chunks| async move {
        let chunk = timeout(PROGRESS_TIMEOUT, chunks.try_next()).await.map_err(|_| CallError::Aborted)??;
        Ok::<_, CallError>(chunk.map(|chunk| (chunk, chunks)))
    });
    claim.write_verbatim(decode(&head)?, chunks.boxed()).await.map_err(FetchError::of_write)
}
