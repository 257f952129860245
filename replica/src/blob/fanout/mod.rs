//! An upload that this node passes on to the other voters while it writes its own file.

#[cfg(test)]
mod fragment_tests;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use holdfast_fragments::fanout::{CompleteFile, FanoutError, LocalFile, UploadSource};
pub use holdfast_fragments::fanout::{Fanout, FanoutFollower, FanoutOutcome, FollowerRole, UploadForm};
use holdfast_wire::erasure::FragmentKind;
use holdfast_wire::error::CallError;

use super::delete::DeletionProof;
use super::error::BlobError;
use super::format::BlobTrailer;
use super::fragment::FragmentFooter;
use super::store::BlobStore;
use super::writer::BlobWriter;

/// Stores a large body from the client's stream on this node and on the followers, and pins it. This node has the first
/// seat of the form.
///
/// # Errors
/// As [`Fanout::send`]. Nothing is stored on this node then.
pub async fn receive(
    store: &BlobStore,
    fanout: &Fanout<'_>,
    body: BoxStream<'static, Result<Bytes, CallError>>,
) -> Result<FanoutOutcome, CallError> {
    let Fanout { group, id, .. } = *fanout;
    let created_ms = store.0.clock.unix_millis();
    let writer = match &fanout.form {
        UploadForm::Copies { .. } => store.create_copy(group, id, created_ms)?,
        UploadForm::Fragments { len, k, seats } => {
            let trailer = BlobTrailer { group, id, len: *len, created_ms };
            BlobWriter::create_cut_fragment(&store.0, trailer, FragmentKind { k: *k, seat: seats[0] })?
        }
    };

    let source = UploadSource { body, silence: store.0.options.silence, created_ms };
    match fanout.send(source, Some(Box::new(writer))).await {
        Ok(outcome) => {
            store.pin(group, id);
            store.count_dropped_followers(fanout.followers.len() - outcome.holders.len());
            Ok(outcome)
        }
        Err(FanoutError { error, has_local_file }) => {
            if has_local_file {
                delete_own_file(store, fanout).await;
            }
            Err(error)
        }
    }
}

/// Deletes what [`receive`] has stored, for an upload that fails after all. Its success must not have been reported.
pub async fn discard(store: &BlobStore, fanout: &Fanout<'_>) {
    delete_own_file(store, fanout).await;
    fanout.discard().await;
}

async fn delete_own_file(store: &BlobStore, fanout: &Fanout<'_>) {
    let Fanout { group, id, .. } = *fanout;
    if let Err(error) = store.delete(DeletionProof::never_proposed(group, id)).await {
        tracing::warn!(%error, %group, blob = %id, "failed to remove the blob of a failed upload");
    }
}

impl LocalFile for BlobWriter {
    fn has_room(&self) -> bool {
        BlobWriter::has_room(self)
    }

    fn ready(&mut self) -> BoxFuture<'_, Result<(), BlobError>> {
        BlobWriter::ready(self).boxed()
    }

    fn push(&mut self, bytes: &[u8]) {
        BlobWriter::push(self, bytes);
    }

    fn complete(self: Box<Self>, footer: Option<FragmentFooter>) -> Result<CompleteFile, BlobError> {
        let blob = match footer {
            Some(footer) => BlobWriter::complete_with(*self, footer)?,
            None => BlobWriter::complete(*self)?,
        };
        Ok(CompleteFile { digest: blob.digest(), store: blob.store().boxed() })
    }
}
