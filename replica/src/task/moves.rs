//! Orders the moves that the [planner](super::plan) has chosen.

use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::balance::{BalanceMove, MoveKind};
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::Request;
use holdfast_wire::service::Body;
use tokio::time::Instant;

use crate::coordinator::propose;
use crate::index::command::RootCommand;
use crate::member::Member;
use crate::plan::targets::exchange;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the map still places a group as in `planned`. A join, removal or drain since then takes precedence.
pub fn is_unchanged(member: &Member, planned: &Layout, group: GroupId) -> bool {
    let root = member.group(GroupId::ROOT).ok().and_then(|root| root.index().root());
    root.is_some_and(|root| root.layout.map.group(group) == planned.map.group(group))
}

/// Orders `steps` concurrently. The replica moves of one group are adjacent, and become one change of its voters.
pub async fn carry_out(member: &Member, layout: &Layout, steps: Vec<BalanceMove>) {
    let changes: Vec<_> = steps.chunk_by(is_same_change).map(|steps| change_group(member, layout, steps)).collect();
    join_all(changes).await;
}

fn is_same_change(a: &BalanceMove, b: &BalanceMove) -> bool {
    a.group == b.group && a.what == MoveKind::Replica && b.what == MoveKind::Replica
}

async fn change_group(member: &Member, layout: &Layout, steps: &[BalanceMove]) {
    let BalanceMove { group, what, from, to, .. } = steps[0];
    let done = match what {
        MoveKind::Replica => {
            let Some(place) = layout.map.group(group).filter(|_| is_unchanged(member, layout, group)) else { return };
            let mut voters = place.voters.clone();
            steps.iter().for_each(|step| exchange(&mut voters, step.from, step.to));
            propose(member, None, RootCommand::SetVoters { group, voters }, Instant::now() + TIMEOUT).await.map(drop)
        }
        MoveKind::Leader => transfer(member, group, from, to).await,
    };

    for BalanceMove { from, to, why, .. } in steps {
        match &done {
            Ok(()) => tracing::info!(%group, ?what, %from, %to, ?why, "rebalancing a group"),
            Err(error) => tracing::info!(%group, ?what, %from, %to, %error, "failed to rebalance a group; will retry"),
        }
    }
}

async fn transfer(member: &Member, group: GroupId, from: NodeId, to: NodeId) -> Result<(), CallError> {
    let leader = member.view().link(from).cloned().ok_or(CallError::NotHosted)?;
    let (answer, _open) = leader.call(Request::TransferLeader { group, to }, Body::empty());
    answer.await.map(drop)
}
