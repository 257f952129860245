//! The switch of erasure coding and the replication factor: `holdfast cluster erasure` and `cluster replicas`.

use clap::ValueEnum;
use holdfast_replica::plan::change::{NoHome, PlacementChange};
use holdfast_replica::plan::targets::SharedZones;
use holdfast_wire::balance::PlacementObstacle;
use holdfast_wire::id::RequestId;
use holdfast_wire::request::RootRequest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::AdminError;
use crate::cluster::status::ClusterStatus;
use crate::cluster::status::storage::{StorageSample, StorageStatus, room};
use crate::cluster::{Cluster, OperationError};
use crate::command::api::ApiConnection;
use crate::command::confirm::confirm;
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stderr;
use crate::command::{CommandResult, failed};

pub const ERASURE_PATH: &str = "/v1/cluster/erasure";
pub const REPLICAS_PATH: &str = "/v1/cluster/replicas";

const GIVEN_UP: &str = "\
Erasure coding reduces large objects, old and new, to one fragment on each voter. What you give up:
  - A minority of the disks no longer has the data. `salvage` from one directory, eventual reads without a majority,
    and the promise of ack=all that one disk is enough all end for coded objects.
  - With three voters (2+1), nothing is spare until a lost node is rebuilt: one bad block then loses an object.
  - Disks write more, and reads fetch all but one fragment over the network.
  - A node can be removed only if another one takes its place.
Turning it off again needs room for whole copies.";

/// A request to turn erasure coding on or off.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchErasure {
    pub enabled: bool,
    /// Go ahead even if one zone or machine then holds more voters of a group than may fail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_shared_zones: bool,
}

/// The number of voters of each group.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplicationFactor {
    pub replicas: u8,
    /// Go ahead even if one zone or machine then holds more voters of a group than may fail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_shared_zones: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ErasureState {
    On,
    Off,
}

/// The state of erasure coding, from new reports of all nodes.
pub async fn show(cluster: &Cluster) -> Result<StorageStatus, AdminError> {
    let (status, _) = observe(cluster).await?;
    Ok(status.storage.ok_or(OperationError::UnexpectedResponse)?)
}

/// Turns erasure coding on or off, and returns whether that is a change. A dry run checks the zones, or the room for
/// copies.
pub async fn switch(
    cluster: &Cluster,
    enabled: bool,
    shared_zones: SharedZones,
    dry_run: bool,
) -> Result<bool, AdminError> {
    let (status, sample) = observe(cluster).await?;
    if sample.setting.is_some_and(|setting| setting.enabled == enabled) {
        return Ok(false);
    }
    if !enabled {
        let refused = |no_room| AdminError::conflict(format!("erasure coding stays on: {no_room}"));
        room::for_copies(&status, &sample).map_err(refused)?;
    }
    match (dry_run, enabled) {
        (true, true) if shared_zones == SharedZones::Refused => {
            cluster.check_zones_for_coding().await.map_err(refusal)?
        }
        (true, _) => {}
        (false, true) => cluster.place(PlacementChange::ErasureOn, shared_zones).await.map_err(refusal)?,
        (false, false) => {
            let request = RequestId(cluster.random.next_u128());
            cluster.change_root(RootRequest::SetErasure { request, enabled }).await.map_err(refusal)?;
        }
    }
    Ok(true)
}

/// Raises the replication factor.
pub async fn raise_replicas(cluster: &Cluster, wanted: &ReplicationFactor) -> Result<(), AdminError> {
    let shared_zones = SharedZones::allowed_if(wanted.allow_shared_zones);
    cluster.place(PlacementChange::Replicas(wanted.replicas), shared_zones).await.map_err(refusal)
}

async fn observe(cluster: &Cluster) -> Result<(ClusterStatus, StorageSample), OperationError> {
    let sample = cluster.sample_storage().await?;
    let mut status = ClusterStatus::of(&*cluster.view().ok_or(OperationError::NoView)?);
    status.add_storage(&sample);
    Ok((status, sample))
}

/// A refusal must not be an `OperationError`, which provisioning at startup would retry forever.
fn refusal(error: OperationError) -> AdminError {
    match error {
        OperationError::NoHome(refusal) => AdminError::conflict(refusal),
        OperationError::Refused(_) => AdminError::conflict(error.to_string()),
        error => error.into(),
    }
}

/// Whether [`switch`] has failed only because voters share a zone or a machine.
pub fn is_refused_for_zones(error: &AdminError) -> bool {
    let AdminError::Resource { cause, .. } = error else { return false };
    cause.downcast_ref::<NoHome>().is_some_and(|refusal| refusal.obstacle == PlacementObstacle::Zones)
}

/// `holdfast cluster erasure`.
pub async fn run_erasure(
    api: &ApiConnection,
    output: OutputArgs,
    wanted: Option<ErasureState>,
    yes: bool,
    allow_shared_zones: bool,
) -> CommandResult {
    let mut storage: StorageStatus = api.client.get(ERASURE_PATH).await?;
    if let Some(enabled) = wanted.map(|state| state == ErasureState::On) {
        if enabled && !storage.erasure && !yes {
            Stderr.lines(&format!("{GIVEN_UP}\n"));
            if !confirm("Turn erasure coding on?") {
                return Err(failed("nothing was changed; use --yes to turn erasure coding on without confirmation"));
            }
        }
        storage = api.client.request(ERASURE_PATH, &SwitchErasure { enabled, allow_shared_zones }).await?;
    }
    output.print(&storage, text)
}

/// `holdfast cluster replicas`.
pub async fn run_replicas(api: &ApiConnection, replicas: u8, yes: bool, allow_shared_zones: bool) -> CommandResult {
    let now = api.client.status().await?.copies;
    let effect = "Every shard gets more voters, which makes small writes more expensive, and you cannot lower it again";
    if replicas > now && !yes && !confirm(&format!("{effect}.\nRaise the replication factor from {now} to {replicas}?"))
    {
        return Err(failed(format!("nothing was changed. {effect}; confirm it with --yes")));
    }
    let raised: ReplicationFactor =
        api.client.request(REPLICAS_PATH, &ReplicationFactor { replicas, allow_shared_zones }).await?;
    api.output.print(&raised, |ReplicationFactor { replicas, .. }| {
        format!("the replication factor is {replicas}; shards grow one by one, as `holdfast cluster status` shows\n")
    })
}

fn text(storage: &StorageStatus) -> String {
    let mut text = format!("{storage}\n");
    if !storage.no_spare.is_empty() {
        let shards: Vec<String> = storage.no_spare.iter().map(|id| format!("shard {id}")).collect();
        text += &format!("  ! no spare fragment: one more lost disk loses objects of {}\n", shards.join(", "));
    }
    if !storage.settled {
        let work = if storage.erasure { "coding" } else { "decoding" };
        text += &format!("  in progress: {work} has not finished; `holdfast cluster status` shows what delays it\n");
    }
    text
}
