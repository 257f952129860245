//! The handlers of the calls that a member of a cluster serves. [`crate::protocol`] declares them.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use holdfast_fragments::protocol::{
    DROP, FALL_BACK, FRAGMENT, PLAN, PROGRESS, READ, READ_VERBATIM, WRITE, WRITE_FRAGMENT,
};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::context;
use holdfast_wire::endpoint::{PeerResponse, Routes};
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::service::Body;
use holdfast_wire::transport::{CALL, HEARTBEATS, decode, encode, read_call, serve_heartbeats};
use tokio::time::Instant;

use super::{Handler, backup, format, place, purged, snapshot, upload};
use crate::blob::{StoredBlob, peer as blob_peer, verbatim};
use crate::coordinator::inventory::inventory;
use crate::coordinator::uploads::abort_batch;
use crate::custody::pending::spot_check;
use crate::custody::{fetch, holders, intact, missed_split, missing, probe, report, share, survey, verification};
use crate::erasure::recode::confirm;
use crate::erasure::{assemble, restore};
use crate::index::command::CommandOutcome;
use crate::protocol::{
    ABORT_BATCH, ADDRESS, APPEND, APPEND_PROGRESS, AUDIT_FIND, AUDIT_PUBLISH, Append, BALANCE, BLOB_LOSS, BlobQuery,
    CHECK_FILES, CONFIRM_COPIES, DISK_TEST, ECHO, EXAMINE, FENCE, FIGURES, FORMAT_REPORT, GATEWAY_WORKERS, HOLDS,
    HOLDS_FORM, HOLDS_SHARE, INTACT, INTACT_FORM, INVENTORY, KEYS_FIND, KEYS_PUBLISH, LEASE, LINK_TEST, MARKS, MIDDLE,
    NEXT_NODE_ID, PLACE, PREPARED, PROBE, PULL, PURGED, RECLAIM, REPORT, RESTORE, ROUND, RoundRequest, RoundResponse,
    SCRUB, SCRUB_LOST, SCRUB_UNREADABLE, SHARD, SIGN_IN, SNAPSHOT, SPLIT, SPLIT_CANCELLED, ShardCommand, TRAFFIC_FIND,
    TRAFFIC_PUBLISH, TRANSFER, VERIFY, VOTE, WORKERS,
};
use crate::task::slow_node::{disk_test, link_test};

/// The maximum size of a batch of entries, in bytes.
const ENTRIES_MAX: usize = 64 << 20;

/// Handles one request from a peer.
pub fn handle(handler: Arc<Handler>, path: &str, head: Bytes, payload: Body) -> BoxFuture<'static, PeerResponse> {
    handler.routes.handle(handler.clone(), path, head, payload)
}

/// Lets the table serve the node's calls to itself.
pub fn serve_own_calls(handler: &Arc<Handler>) {
    let weak = Arc::downgrade(handler);
    handler
        .member
        .serve_own_calls(Box::new(move |path, head| Some(handle(weak.upgrade()?, path, head, Body::empty()))));
}

/// The table of handlers. A node serves the calls that need no member, such as those of a bootstrap, before it.
pub fn routes() -> Routes<Handler> {
    let mut routes = Routes::<Handler>::default();
    routes.raw(CALL.route, call);
    routes.raw(HEARTBEATS, |node, _, _| ready(Ok(serve_heartbeats(node.reporter.heartbeats()))));
    serve_raft(&mut routes);
    serve_coordination(&mut routes);
    serve_transfers(&mut routes);
    serve_custody(&mut routes);
    serve_gateways(&mut routes);
    serve_administration(&mut routes);
    routes
}

fn serve_raft(routes: &mut Routes<Handler>) {
    routes.raw(APPEND.route, append);
    routes.serve_now(APPEND_PROGRESS, |node, group| {
        Ok(node.member.running().get(group).ok().map(|group| group.arrivals.progress()))
    });
    routes.serve(VOTE, |node, query| async move {
        let group = node.member.running().get_soon(query.group).await?;
        group.vote(query).await
    });
    routes.serve(TRANSFER, |node, transfer| async move {
        let group = node.member.group(transfer.group)?;
        group.handle_transfer(&transfer).await
    });
    routes.serve(ROUND, round);
    routes.raw(SNAPSHOT.route, |node, head, payload| async move {
        Ok((encode(&snapshot::receive(&node, decode(&head)?, payload).await?), Body::empty()))
    });
}

fn serve_coordination(routes: &mut Routes<Handler>) {
    routes.serve_now(ADDRESS, |node, peer| Ok(node.member.peers().target(peer).map(|target| target.address)));
    routes.serve_now(MARKS, |node, peer| Ok(node.marks.of(&node.member, peer)));
    routes.serve_now(FORMAT_REPORT, format::report);

    routes.serve(SHARD, shard);
    routes.serve_now(INVENTORY, |node, query| inventory(&node.member, query));
    routes.serve(ABORT_BATCH, |node, batch| async move { abort_batch(&node.member, batch).await });
    routes.serve(MIDDLE, |node, query| async move { node.splitting.split_point(query).await });
    routes.serve_now(PREPARED, |node, split| Ok(node.splitting.prepared(split)));
    routes.serve_now(SPLIT_CANCELLED, |node, child| Ok(node.member.group(GroupId::ROOT)?.index().has_cancelled(child)));
    routes.serve_now(FIGURES, |node, pause| {
        Ok(node.reporter.figures(node.balancing.adopt_pause(pause).map_err(CallError::unavailable)?))
    });

    routes.serve(PLACE, |node, request| async move {
        place::handle(&node, request, Instant::now() + super::DEFAULT_TIMEOUT).await
    });
    routes.serve(SPLIT, |node, request| async move { node.splitting.start(request).await });
    routes.serve(BALANCE, |node, paused| async move { node.balancing.handle(paused).await });
    routes.serve(NEXT_NODE_ID, |node, ()| async move { place::next_node_id(&node).await });

    routes.serve(DISK_TEST, |node, test| async move { Ok(disk_test::run(&node.reporter, test).await) });
    routes.serve(LINK_TEST, |node, test| async move { Ok(link_test::run(&node.member, test).await) });
    routes.raw(ECHO.route, |node, _, payload| async move { link_test::serve_echo(&node.health, payload).await });
}

fn serve_transfers(routes: &mut Routes<Handler>) {
    routes.raw(WRITE.route, |node, head, payload| async move {
        node.health.may_take_blobs()?;
        blob_peer::serve_write(&node.custody.blobs, head, payload).await
    });
    routes.raw(WRITE_FRAGMENT.route, |node, head, payload| async move {
        node.health.may_take_blobs()?;
        blob_peer::serve_write_fragment(&node.custody.blobs, head, payload).await
    });
    routes.raw(READ.route, |node, head, _| read(node, head));
    routes.raw(FRAGMENT.route, |node, head, _| read_fragment(node, head));
    routes.raw(READ_VERBATIM.route, |node, head, _| async move { verbatim::serve(&node.custody.blobs, head).await });
    routes.raw(DROP.route, |node, head, _| async move { blob_peer::serve_drop(&node.custody.blobs, head).await });
    routes.serve_now(PLAN, upload::plan);
    routes.serve(FALL_BACK, |node, fallback| async move { upload::serve_fallback(&node, fallback).await });
    routes.serve_now(PROGRESS, |node, blob| Ok(node.custody.blobs.idle_time(blob)));
}

fn serve_custody(routes: &mut Routes<Handler>) {
    // For `HOLDS`, which only release 0.3.0 sends.
    holdfast_wire::needed_for_protocol!(5);
    routes.serve(HOLDS, |node, query| async move { holders::holds(&node.custody, query).await });
    routes.serve(HOLDS_FORM, |node, query| async move { holders::holds_form(&node.custody, query).await });
    routes.serve(HOLDS_SHARE, |node, query| async move { share::holds(&node.custody, query).await });
    routes.serve(INTACT, |node, query| async move { fetch::has_intact_copy(&node.custody, query).await });
    routes.serve(INTACT_FORM, |node, query| async move { fetch::intact_form(&node.custody, query).await });
    routes.serve(PROBE, |node, query| async move { probe::respond(&node.custody, query).await });
    routes.serve(EXAMINE, |node, query| async move { survey::examine(&node.custody, query).await });
    routes.serve(CHECK_FILES, |node, query| async move { intact::respond(&node.custody, query).await });
    routes.serve(CONFIRM_COPIES, |node, query| async move { confirm::respond(&node.erasure, &query).await });
    routes.serve(PULL, |node, query| async move {
        node.health.may_take_blobs()?;
        Ok(fetch::pull(&node.custody, query).await)
    });
    routes.serve(RESTORE, |node, request| async move {
        node.health.may_take_blobs()?;
        restore::respond(&node.erasure, request).await
    });
    routes.serve_now(LEASE, |node, blobs| {
        node.custody.blobs.leases().grant(blobs);
        Ok(())
    });
    routes.serve(FENCE, |node, group| async move {
        node.member.group(group)?.fence(Instant::now() + super::DEFAULT_TIMEOUT).await
    });
    routes.serve(RECLAIM, |node, query| async move { upload::drop_here(&node, query.group, query.blob).await });
    routes.serve_now(REPORT, |node, group| report::own(&node.custody, group));
    routes.serve(VERIFY, |node, demand| async move { verification::respond(&node.custody, demand).await });
    routes.serve(BLOB_LOSS, |node, blob| async move { backup::blob_loss(&node, blob).await });
}

fn serve_gateways(routes: &mut Routes<Handler>) {
    routes.serve_now(AUDIT_PUBLISH, |node, entries| {
        node.audit.lock().add(entries);
        Ok(())
    });
    routes.serve_now(AUDIT_FIND, |node, filter| Ok(node.audit.lock().find(&filter)));
    routes.serve_now(TRAFFIC_PUBLISH, |node, slot| {
        node.traffic.lock().add(slot, Instant::now());
        Ok(())
    });
    routes.serve_now(TRAFFIC_FIND, |node, ()| Ok(node.traffic.lock().slots().into_iter().cloned().collect()));
    routes.serve_now(SIGN_IN, |node, request| Ok(node.sign_ins.lock().handle(request, Instant::now())));
    routes.serve_now(KEYS_PUBLISH, |node, report| {
        node.key_reports.lock().add(report, Instant::now());
        Ok(())
    });
    routes.serve_now(KEYS_FIND, |node, ()| Ok(node.key_reports.lock().current(Instant::now())));
    routes.serve_now(GATEWAY_WORKERS, |node, ()| Ok(node.key_reports.lock().current(Instant::now())));
}

fn serve_administration(routes: &mut Routes<Handler>) {
    routes.serve_now(WORKERS, |node, ()| Ok(node.workers.statuses()));
    routes.serve_now(SCRUB, |node, command| Ok(node.scrub.execute(command)));
    routes.serve(SCRUB_LOST, |node, ()| async move { Ok(missing::lost_objects(&node.custody).await) });
    routes.serve(SCRUB_UNREADABLE, |node, ()| async move { Ok(missing::unreadable_objects(&node.custody).await) });
    routes.serve(PURGED, |node, query| async move {
        purged::find(&node.member, query).await.map_err(CallError::unavailable)
    });
}

async fn call(handler: Arc<Handler>, head: Bytes, payload: Body) -> PeerResponse {
    let (context, request, payload) = read_call(&head, payload)?;
    let (response, body) = context::within(context, super::call(handler, request, payload)).await?;
    Ok((encode(&response), body))
}

async fn read(handler: Arc<Handler>, head: Bytes) -> PeerResponse {
    let response = blob_peer::serve_read(&handler.custody.blobs, head.clone()).await;
    let is_missing = matches!(response, Err(CallError::NotHeld));
    let leased = if is_missing { leased_file(&handler, &head).await } else { None };
    match leased {
        Some(file) => blob_peer::serve_read_from(file, head).await,
        None => noticing_miss(&handler, &head, response).await,
    }
}

async fn read_fragment(handler: Arc<Handler>, head: Bytes) -> PeerResponse {
    let response = assemble::serve_fragment(&handler.custody.blobs, head.clone()).await;
    let is_missing = matches!(response, Err(CallError::NotHeld));
    let leased = if is_missing { leased_file(&handler, &head).await } else { None };
    match leased {
        Some(file) => assemble::serve_fragment_from(file, head).await,
        None => noticing_miss(&handler, &head, response).await,
    }
}

/// The deleted file that a lease keeps, for a read that has found no other.
async fn leased_file(handler: &Handler, head: &Bytes) -> Option<StoredBlob> {
    let query: BlobQuery = decode(head).ok()?;
    handler.custody.blobs.open_set_aside(query.blob).await.ok()?
}

/// Passes on the response to a read of a blob, and tells repair if the file has vanished. The `head` of every such read
/// begins with the fields of a [`BlobQuery`].
async fn noticing_miss(handler: &Handler, head: &Bytes, response: PeerResponse) -> PeerResponse {
    if matches!(response, Err(CallError::NotHeld))
        && let Err(error) = spot_check::report_unserved(&handler.custody, decode(head)?).await
    {
        tracing::warn!(%error, "failed to queue a missing blob for repair");
    }
    response
}

async fn append(handler: Arc<Handler>, head: Bytes, payload: Body) -> PeerResponse {
    let head: Append = decode(&head)?;
    let group = handler.member.running().get_soon(head.group).await?;
    let positions = head.previous.into_iter().chain(head.entries.iter().map(|(position, _)| *position));
    handler.divergence.compare(&group, head.ballot, positions)?;
    let payload = group.arrivals.watch(payload).collect(ENTRIES_MAX).await?;
    let _storing = (!head.entries.is_empty()).then(|| group.arrivals.begin_storing());
    let mut request = head.request(payload)?;
    let _admitted = match missed_split::admit_append(&handler.member, &group, &request.entries).await {
        Ok(admitted) => Some(admitted),
        // Such a heartbeat keeps the leader in office, but it must not commit a split that the log has already.
        Err(_) if request.prev_log_id.is_none() && request.entries.is_empty() => {
            group.withhold_commit(&mut request);
            None
        }
        Err(error) => return Err(error),
    };
    let answer = group.append(request).await?;
    Ok((encode(&answer), Body::empty()))
}

async fn round(handler: Arc<Handler>, ask: RoundRequest) -> Result<Vec<RoundResponse>, CallError> {
    let answers = ask.questions.iter().map(|question| {
        let group = handler.member.group(question.group);
        async move {
            match group {
                Ok(group) => group.answer(ask.from, question).await,
                Err(_) => RoundResponse::No,
            }
        }
    });
    Ok(futures::future::join_all(answers).await)
}

async fn shard(handler: Arc<Handler>, ask: ShardCommand) -> Result<CommandOutcome, CallError> {
    let group = handler.member.group(ask.group)?;
    group.adopt_format(ask.format.0)?;

    // The caller cancels the request when its own time is up.
    let deadline = Instant::now() + super::TIMEOUT_MAX;
    Ok(group.propose(None, ask.command, AckMode::Majority, deadline).await?.outcome)
}
