//! A node's background workers. Each one holds only the parts of the node that it needs.
//!
//! | Module | What it maintains |
//! |---|---|
//! | `blob_disk` | A node whose separate blob disk has failed or gone does not run. |
//! | `disk_full` | A node whose disk is full leads no group. |
//! | `divergence` | A replica whose history differs from that of the other voters neither serves nor leads. |
//! | `engine` | A node that cannot read its index leads no group. |
//! | `feed` | Change feeds stay within their bound, and every reader with a backlog has a sender. |
//! | `gc` | Unreferenced blobs are deleted after a grace period. |
//! | `invite` | A node that has lost its disk or its peers finds the cluster. |
//! | `leases` | A read keeps its coded blobs readable on the other members. |
//! | `lifecycle` | Objects expire according to lifecycle rules. |
//! | `members` | Each group has the voters that the map lists, and each shard the code that the switch calls for. |
//! | `orphans` | Files that no index knows are deleted. |
//! | `padding` | The padding of each shard's coded blobs is known. |
//! | `peers` | The layout, addresses, durable marks and Raft timers follow the peers' heartbeats. |
//! | `plan` | Every node has its share of replicas and leaderships. |
//! | `repair` | This node has an intact copy or fragment of every blob that its indexes reference. |
//! | `requests` | An idle group remembers no expired request IDs. |
//! | `root` | Interrupted bucket operations complete, and the layout has the nodes' addresses. |
//! | `scrub` | All stored data is verified periodically. |
//! | `setbacks` | Histories record when the clock was set back. |
//! | `slow_node` | A node whose disk, link or CPU is slow leads no group. |
//! | `split` | Planned shard splits are prepared and completed. |
//! | `sweep` | The index holds no obsolete rows. |
//! | `trim` | The log holds only what followers may still need. |
//!
//! The workers that start and leave groups and check the data directory are in `node/host`, and those of erasure coding
//! in `erasure`.

pub(crate) mod balancing;
pub(crate) mod blob_disk;
pub(crate) mod disk_full;
pub(crate) mod divergence;
mod domains;
pub(crate) mod engine;
pub(crate) mod feed;
pub(crate) mod format;
pub(crate) mod gc;
pub(crate) mod hold;
pub(crate) mod index_files;
pub(crate) mod invite;
pub(crate) mod leader_transfer;
pub(crate) mod leases;
pub(crate) mod lifecycle;
pub(crate) mod members;
mod moves;
pub(crate) mod orphans;
pub(crate) mod padding;
pub(crate) mod peers;
pub(crate) mod plan;
pub(crate) mod repair;
pub(crate) mod requests;
pub(crate) mod root;
pub(crate) mod scrub;
pub(crate) mod setbacks;
pub(crate) mod slow_node;
pub(crate) mod split;
pub(crate) mod sweep;
pub(crate) mod trim;
mod undelete_budget;
