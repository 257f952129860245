//! Finds out whether blobs can be read now, before a rewind or an undelete makes their objects current.
//!
//! A restore reads every file in full. A preview verifies large files only for a limited time. After that, one counts
//! if it opens and no read or scrub has found it damaged.

use std::time::Duration;

use futures::future::try_join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId};
use holdfast_wire::race::Race;
use tokio::time::{Instant, timeout};

use super::{Custody, share};
use crate::group::RaftGroup;
use crate::group::quorum::is_quorum;
use crate::protocol::{BlobQuery, INTACT_FORM, PROBE, Probe, ProbedFile};

/// How long a member has to respond, in addition to the time for reading.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Reading a blob of this size costs little more than opening it.
const ALWAYS_READ_BYTES: u64 = 1 << 20;
const CONCURRENCY: usize = 16;

/// The blobs that the responding members can neither supply nor rebuild; `None` while they are still reading. Fails if
/// those members are no majority.
pub async fn unreadable(
    custody: &Custody,
    group: &RaftGroup,
    blobs: Vec<BlobId>,
    read_time: Duration,
    must_read: bool,
) -> Result<Option<Vec<BlobId>>, CallError> {
    let read_until = Instant::now() + read_time;
    let mut verdicts = Vec::new();
    for batch in blobs.chunks(CONCURRENCY) {
        let checks: Vec<_> =
            batch.iter().map(|blob| is_readable(custody, group, *blob, read_until, must_read)).collect();
        verdicts.extend(try_join_all(checks).await?);
    }

    let unreadable = blobs.iter().zip(&verdicts).filter(|(_, verdict)| **verdict == Some(false));
    Ok(verdicts.iter().all(Option::is_some).then(|| unreadable.map(|(blob, _)| *blob).collect()))
}

async fn is_readable(
    custody: &Custody,
    group: &RaftGroup,
    blob: BlobId,
    read_until: Instant,
    must_read: bool,
) -> Result<Option<bool>, CallError> {
    let file = BlobQuery { group: group.id(), blob };
    let probe = || Probe { file, read_time: read_until.saturating_duration_since(Instant::now()), must_read };
    let own = respond(custody, probe()).await;
    let mut responded = Vec::from_iter(own.is_ok().then(|| custody.member.id()));
    let mut forms = match own {
        Ok(ProbedFile::BeingRead) => return Ok(None),
        Ok(ProbedFile::Usable(form)) => vec![form],
        Ok(ProbedFile::Unusable) | Err(_) => Vec::new(),
    };
    if share::rebuilds(&forms) {
        return Ok(Some(true));
    }

    let peers = custody.member.peers_in(group.id());
    let mut responses: Race<'_, _> = peers.into_iter().map(|node| ask(custody, node, probe())).collect();
    let mut is_being_read = false;
    while let Some(response) = responses.next().await {
        let Ok((node, probed)) = response else { continue };
        responded.push(node);
        match probed {
            ProbedFile::Usable(form) => forms.push(form),
            ProbedFile::BeingRead => is_being_read = true,
            ProbedFile::Unusable => {}
        }
        if share::rebuilds(&forms) {
            return Ok(Some(true));
        }
    }

    if is_being_read {
        return Ok(None);
    }
    if !is_quorum(&group.membership().sets, &responded) {
        return Err(CallError::unavailable("too few voters have reported whether they have an object's data"));
    }
    Ok(Some(false))
}

async fn ask(custody: &Custody, node: NodeId, probe: Probe) -> Result<(NodeId, ProbedFile), CallError> {
    holdfast_wire::needed_for_protocol!(5);
    let within = probe.read_time + TIMEOUT;
    let probed = match custody.member.call(node, PROBE, &probe, within).await {
        // Release 0.3.0 can only read the whole file.
        Err(CallError::OlderPeer { .. }) => {
            let form = custody.member.call(node, INTACT_FORM, &probe.file, within).await?;
            form.map_or(ProbedFile::Unusable, ProbedFile::Usable)
        }
        response => response?,
    };
    Ok((node, probed))
}

/// Handles [`PROBE`].
pub async fn respond(custody: &Custody, Probe { file, read_time, must_read }: Probe) -> Result<ProbedFile, CallError> {
    let stored = match custody.blobs.open_stored(file.group, file.blob).await {
        Ok(Some(stored)) if !custody.blobs.is_damaged(file.group, file.blob) => stored,
        Err(error) if !error.is_bad_copy() => return Err(error.into()),
        Ok(_) | Err(_) => return Ok(ProbedFile::Unusable),
    };
    let usable = ProbedFile::Usable(stored.held().form);

    let verified = if stored.held().len <= ALWAYS_READ_BYTES {
        stored.verify().await
    } else if must_read {
        let reading = custody.probe_reads.is_intact(&custody.blobs, file.group, file.blob);
        let Ok(is_intact) = timeout(read_time, reading).await else { return Ok(ProbedFile::BeingRead) };
        return Ok(if is_intact? { usable } else { ProbedFile::Unusable });
    } else if read_time.is_zero() {
        Ok(())
    } else {
        timeout(read_time, stored.verify()).await.unwrap_or(Ok(()))
    };
    match verified {
        Ok(()) => Ok(usable),
        Err(error) if error.is_bad_copy() => Ok(ProbedFile::Unusable),
        Err(error) => Err(error.into()),
    }
}
