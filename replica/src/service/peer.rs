//! What peers ask of each other: Raft, blobs, and commands of root's for shards.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::audit::{AUDIT_FIND, AUDIT_PUBLISH, AuditEntry};
use holdfast_wire::balance::{BALANCE, FIGURES};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::context;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::scrub::SCRUB;
use holdfast_wire::service::Body;
use holdfast_wire::split::{MIDDLE, PREPARED, SPLIT};
use holdfast_wire::transport::{CALL, HEARTBEATS, decode, encode, read_call, serve_heartbeats};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::upload::{self, RECLAIM};
use crate::blob::peer as blob_peer;
use crate::custody::holders::{self, BlobQuery, HOLDS, PULL};
use crate::custody::report::{self, REPORT};
use crate::index::command::Command;
use crate::node::{Host, MARKS};
use crate::raft::message::{
    APPEND, Append, Appended, LeadershipTransfer, ROUND, RoundRequest, RoundResponse, SNAPSHOT, TRANSFER, VOTE,
    VoteQuery, VoteReply,
};
use crate::raft::snapshot;
use crate::task::repair::{self, INTACT_PATH};
use crate::task::split;

/// The path of a [`ShardCommand`].
pub const SHARD: &str = "/shard/propose";
/// The longest batch of entries, bytes.
const ENTRIES_MAX: usize = 64 << 20;

/// A command that root's leader has for a shard; answered with its outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardCommand {
    /// The shard.
    pub group: GroupId,
    /// The command.
    pub command: Command,
}

type PeerResult = Result<(Bytes, Body), CallError>;

/// Answers one peer's request.
pub fn handle(host: Arc<Host>, path: &str, head: Bytes, payload: Body) -> BoxFuture<'static, PeerResult> {
    match path {
        CALL => async move {
            let (context, request, payload) = read_call(&head, payload)?;
            let (response, body) = context::within(context, super::call(host, request, payload)).await?;
            Ok((encode(&response), body))
        }
        .boxed(),
        HEARTBEATS => futures::future::ready(Ok(serve_heartbeats(&head, host.heartbeats()))).boxed(),
        APPEND => append(host, head, payload).boxed(),
        VOTE => vote(host, head).boxed(),
        TRANSFER => transfer(host, head).boxed(),
        SNAPSHOT => async move {
            let ballot = snapshot::receive(&host, decode(&head)?, payload).await?;
            Ok((encode(&ballot), Body::empty()))
        }
        .boxed(),
        ROUND => round(host, head).boxed(),
        MARKS => async move { Ok((encode(&host.marks_of(decode(&head)?)), Body::empty())) }.boxed(),
        SHARD => shard(host, head).boxed(),
        AUDIT_PUBLISH => async move {
            let entries: Vec<AuditEntry> = decode(&head)?;
            host.activity().lock().add(entries);
            Ok((Bytes::new(), Body::empty()))
        }
        .boxed(),
        AUDIT_FIND => async move {
            let found = host.activity().lock().find(&decode(&head)?);
            Ok((encode(&found), Body::empty()))
        }
        .boxed(),
        SCRUB => async move {
            let order = decode(&head)?;
            let state = host.tasks().scrub.obey(order, host.seams().clock.unix_millis());
            Ok((encode(&state), Body::empty()))
        }
        .boxed(),
        FIGURES => async move {
            let pause = host.tasks().balancing.hear(&host, decode(&head)?).map_err(super::unavailable)?;
            Ok((encode(&host.figures(pause)), Body::empty()))
        }
        .boxed(),
        BALANCE => async move {
            let balance = host.tasks().balancing.answer(&host, decode(&head)?).await?;
            Ok((encode(&balance), Body::empty()))
        }
        .boxed(),
        SPLIT => async move { Ok((encode(&split::order(&host, decode(&head)?).await?), Body::empty())) }.boxed(),
        PREPARED => {
            async move { Ok((encode(&host.tasks().splitting.prepared(&host, decode(&head)?)), Body::empty())) }.boxed()
        }
        MIDDLE => async move { Ok((encode(&split::middle(&host, decode(&head)?).await?), Body::empty())) }.boxed(),
        HOLDS => async move { Ok((encode(&holders::holds(&host, decode(&head)?).await?), Body::empty())) }.boxed(),
        PULL => async move { Ok((encode(&repair::pull(&host, decode(&head)?).await), Body::empty())) }.boxed(),
        INTACT_PATH => {
            async move { Ok((encode(&repair::has_sound_copy(&host, decode(&head)?).await?), Body::empty())) }.boxed()
        }
        REPORT => async move { Ok((encode(&report::own(&host, decode(&head)?)?), Body::empty())) }.boxed(),
        blob_peer::DROP => async move { blob_peer::serve_drop(host.blobs(), head).await }.boxed(),
        RECLAIM => async move {
            let ask: BlobQuery = decode(&head)?;
            upload::drop_here(&host, ask.group, ask.blob).await?;
            Ok((Bytes::new(), Body::empty()))
        }
        .boxed(),
        blob_peer::WRITE => async move { blob_peer::serve_write(host.blobs(), head, payload).await }.boxed(),
        blob_peer::READ => async move { blob_peer::serve_read(host.blobs(), head).await }.boxed(),
        other => {
            let reason = format!("no such path: {other}");
            futures::future::ready(Err(CallError::Malformed { reason })).boxed()
        }
    }
}

async fn append(host: Arc<Host>, head: Bytes, payload: Body) -> PeerResult {
    let head: Append = decode(&head)?;
    let group = host.group_soon(head.group).await?;
    let positions = head.previous.into_iter().chain(head.entries.iter().map(|(position, _)| *position));
    host.divergence().compare(&group, head.ballot, positions)?;
    let payload = payload.collect(ENTRIES_MAX).await?;
    let answer = group.append(head.request(payload)?).await.map_err(super::unavailable)?;
    Ok((encode(&Appended::from(answer)), Body::empty()))
}

async fn round(host: Arc<Host>, head: Bytes) -> PeerResult {
    let ask: RoundRequest = decode(&head)?;
    let answers = ask.questions.iter().map(|question| {
        let group = host.group(question.group);
        async move {
            match group {
                Ok(group) => group.answer(ask.from, question).await,
                Err(_) => RoundResponse::No,
            }
        }
    });
    let answers = futures::future::join_all(answers).await;
    Ok((encode(&answers), Body::empty()))
}

async fn vote(host: Arc<Host>, head: Bytes) -> PeerResult {
    let ask: VoteQuery = decode(&head)?;
    let group = host.group_soon(ask.group).await?;
    if !group.may_vote_for(ask.last) {
        let reason = "this node has come back to the group, which had come further when it left than the candidate has";
        return Err(CallError::Unavailable { reason: reason.to_owned() });
    }
    if !ask.transfer && group.timers().refuses_candidate() {
        return Err(CallError::Unavailable { reason: "the group is quiescent and its leader is alive".to_owned() });
    }
    let answer = match ask.pre {
        true => group.raft().pre_vote(ask.request()).await,
        false => group.raft().vote(ask.request()).await,
    };
    Ok((encode(&VoteReply::from(answer.map_err(super::unavailable)?)), Body::empty()))
}

async fn transfer(host: Arc<Host>, head: Bytes) -> PeerResult {
    let ask: LeadershipTransfer = decode(&head)?;
    let group = host.group(ask.group)?;
    if !group.leads() {
        // If the transfer fails, the followers have to elect a leader.
        group.timers().reset();
    }
    let answer = group.raft().handle_transfer_leader(ask.request()).await.map_err(super::unavailable)?;
    answer.map_err(super::unavailable)?;
    Ok((encode(&()), Body::empty()))
}

async fn shard(host: Arc<Host>, head: Bytes) -> PeerResult {
    let ask: ShardCommand = decode(&head)?;
    let group = host.group(ask.group)?;
    let deadline = Instant::now() + Duration::from_secs(2);
    let proposed = group.propose(None, ask.command, AckMode::Majority, deadline).await?;
    Ok((encode(&proposed.outcome), Body::empty()))
}
