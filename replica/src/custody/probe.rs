//! Finds out whether blobs can be read now, before a rewind or an undelete makes their objects current.
//!
//! A rewind must not take as long as reading its data. So large files are verified for a limited time, after which one
//! counts if it opens and no read or scrub has found it damaged.

use std::time::Duration;

use futures::future::try_join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId};
use holdfast_wire::race::Race;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::fetch::{BlobQuery, INTACT_FORM_PATH};
use super::{Custody, share};
use crate::blob::BlobForm;
use crate::group::RaftGroup;
use crate::group::quorum::is_quorum;

/// The RPC path that takes a [`Probe`], and returns the form of a usable file as `Option<BlobForm>`.
pub const PROBE: &str = "/blob/probe";

/// How long a member has to respond, in addition to the time for reading.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Reading a blob of this size costs little more than opening it.
const ALWAYS_READ_BYTES: u64 = 1 << 20;
const CONCURRENCY: usize = 16;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Probe {
    file: BlobQuery,
    read_time: Duration,
}

/// The blobs that the responding members can neither supply nor rebuild. Fails if those are no majority.
pub async fn unreadable(
    custody: &Custody,
    group: &RaftGroup,
    blobs: Vec<BlobId>,
    read_time: Duration,
) -> Result<Vec<BlobId>, CallError> {
    let read_until = Instant::now() + read_time;
    let mut unreadable = Vec::new();
    for batch in blobs.chunks(CONCURRENCY) {
        let checks: Vec<_> = batch.iter().map(|blob| is_readable(custody, group, *blob, read_until)).collect();
        let verdicts = try_join_all(checks).await?;
        unreadable.extend(batch.iter().zip(verdicts).filter_map(|(blob, is_readable)| (!is_readable).then_some(*blob)));
    }
    Ok(unreadable)
}

async fn is_readable(
    custody: &Custody,
    group: &RaftGroup,
    blob: BlobId,
    read_until: Instant,
) -> Result<bool, CallError> {
    let file = BlobQuery { group: group.id(), blob };
    let probe = || Probe { file, read_time: read_until.saturating_duration_since(Instant::now()) };
    let own = respond(custody, probe()).await;
    let mut responded = Vec::from_iter(own.is_ok().then(|| custody.member.id()));
    let mut forms = Vec::from_iter(own.ok().flatten());
    if share::rebuilds(&forms) {
        return Ok(true);
    }

    let peers = custody.member.peers_in(group.id());
    let mut responses: Race<'_, _> = peers.into_iter().map(|node| ask(custody, node, probe())).collect();
    while let Some(response) = responses.next().await {
        let Ok((node, form)) = response else { continue };
        responded.push(node);
        forms.extend(form);
        if share::rebuilds(&forms) {
            return Ok(true);
        }
    }

    if !is_quorum(&group.membership().sets, &responded) {
        return Err(CallError::unavailable("too few voters have reported whether they have an object's data"));
    }
    Ok(false)
}

async fn ask(custody: &Custody, node: NodeId, probe: Probe) -> Result<(NodeId, Option<BlobForm>), CallError> {
    let within = probe.read_time + TIMEOUT;
    let form = match custody.member.ask_peer(node, PROBE, &probe, within).await {
        // Release 0.3.0 can only read the whole file.
        Err(CallError::Malformed { .. }) => {
            custody.member.ask_peer(node, INTACT_FORM_PATH, &probe.file, within).await?
        }
        response => response?,
    };
    Ok((node, form))
}

/// Handles [`PROBE`].
pub async fn respond(custody: &Custody, Probe { file, read_time }: Probe) -> Result<Option<BlobForm>, CallError> {
    let stored = match custody.blobs.open_stored(file.group, file.blob).await {
        Ok(Some(stored)) if !custody.blobs.is_damaged(file.group, file.blob) => stored,
        Err(error) if !error.is_bad_copy() => return Err(error.into()),
        Ok(_) | Err(_) => return Ok(None),
    };

    let verified = if stored.held().len <= ALWAYS_READ_BYTES {
        stored.verify().await
    } else if read_time.is_zero() {
        Ok(())
    } else {
        timeout(read_time, stored.verify()).await.unwrap_or(Ok(()))
    };
    match verified {
        Ok(()) => Ok(Some(stored.held().form)),
        Err(error) if error.is_bad_copy() => Ok(None),
        Err(error) => Err(error.into()),
    }
}
