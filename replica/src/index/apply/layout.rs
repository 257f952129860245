//! Stores changes of the layout in the root group.

use holdfast_wire::heartbeat::Layout;
use holdfast_wire::placement::{GroupPlacement, ShardMap};

use super::draft::Draft;
use crate::index::record::RootRecord;

/// Stores a changed layout and advances its version and epochs. `change` may edit each group and returns whether it
/// did.
pub(super) fn change_layout(
    draft: &mut Draft<'_>,
    mut root: RootRecord,
    mut change: impl FnMut(&mut GroupPlacement) -> bool,
) {
    let Layout { version, nodes, map: ShardMap { epoch, groups }, .. } = &mut root.layout;
    *version = draft.place.position.index;
    epoch.0 += 1;
    nodes.sort_by_key(|node| node.id);
    for group in groups {
        if change(group) {
            moved(group);
        }
    }
    draft.put_root(root);
}

/// Advances the epoch of a group whose voters have changed.
pub(super) fn moved(group: &mut GroupPlacement) {
    group.voters.sort_unstable();
    group.epoch.0 += 1;
}
