//! Checks that the voters' files are those that the committed seats and codes call for.

use std::cmp::Reverse;

use holdfast_replica::blob::BlobForm;
use holdfast_wire::erasure::{CodeWidth, FragmentKind};
use holdfast_wire::id::{BlobId, GroupId, NodeId};

use super::{Custody, Shard};
use crate::sim::cluster::{Cluster, name};
use crate::sim::coding::contents::NewFragment;
use crate::sim::coding::file::SimBlobFile;
use crate::sim::coding::rules;

impl Shard {
    /// The file that a referenced blob's code and a node's seat call for; `None` if the node lacks a seat for it.
    fn called_for(&self, blob: BlobId, node: NodeId) -> Option<BlobForm> {
        match self.blobs.get(&blob)?.k {
            k if k.is_coded() => Some(BlobForm::Fragment(FragmentKind { k, seat: *self.coding.seats.get(&node)? })),
            _ => Some(BlobForm::Copy),
        }
    }

    /// The number of referenced blobs that are coded.
    pub fn coded_blobs(&self) -> usize {
        self.blobs.values().filter(|row| row.k.is_coded()).count()
    }
}

impl Custody {
    /// Checks a shard's newest state against the one `before`, and traces a change of seats or codes.
    pub(super) fn check_coding(&mut self, cluster: &Cluster, group: GroupId, before: &Shard) -> Result<(), String> {
        let shard = &self.groups[&group];
        let place = format!("group {group} at entry {}", shard.applied);
        let locate = |violation: String| format!("{violation}, in {place}");
        rules::check_change(before, shard).map_err(locate)?;
        for blob in self.history.record(group, shard, |blob| self.uploads.began_as_fragments(blob)) {
            self.check_coded_write(cluster, group, blob, before).map_err(locate)?;
        }
        if shard.coding.changed == before.coding.changed {
            return Ok(());
        }
        self.history.record_former(group, before, cluster.now_ms());
        if !shard.coding.seats.is_empty() {
            let seats: Vec<_> = shard.coding.seats.iter().map(|(node, seat)| (node.0, seat.0)).collect();
            cluster.journal.note(format!("{place} has {} coded blobs, and the seats {seats:?}", shard.coded_blobs()));
            return Ok(());
        }
        // A fallback may leave a fragment of a blob that was never coded. Nothing relies on it, and repair replaces it.
        let was_coded = |blob: &&BlobId| before.blobs.contains_key(*blob) && self.history.was_coded(**blob);
        for blob in shard.blobs.keys().filter(was_coded) {
            let has_fragment = |voter: &&NodeId| {
                SimBlobFile::on(cluster, **voter, group, *blob).is_some_and(|file| file.kind().is_some())
            };
            if let Some(voter) = shard.voters.iter().flatten().find(has_fragment) {
                return Err(format!("one share: {place} has no seats, but voter {voter} a fragment of blob {blob}"));
            }
        }
        cluster.journal.note(format!("{place} has no seats"));
        Ok(())
    }

    /// Checks a blob that is coded at its first reference: every voter must have its fragment or a copy.
    fn check_coded_write(&self, cluster: &Cluster, group: GroupId, blob: BlobId, before: &Shard) -> Result<(), String> {
        let shard = &self.groups[&group];
        if !self.uploads.began_as_fragments(blob) {
            return Err(format!("codes stay: blob {blob} was uploaded as copies, but is coded at its first reference"));
        }
        // The voters may have changed later in the same tick. The check of all blobs covers that.
        if shard.voters != before.voters {
            return Ok(());
        }
        let k = shard.blobs[&blob].k;
        if !matches!(&shard.voters[..], [voters] if CodeWidth::for_voters(voters.len()) == Some(k)) {
            return Err(format!("codes stay: blob {blob} begins with k = {} for the voters {:?}", k.0, shard.voters));
        }
        for voter in shard.voters.iter().flatten() {
            let found = SimBlobFile::on(cluster, *voter, group, blob).map(|file| file.form);
            if found != Some(BlobForm::Copy) && found != shard.called_for(blob, *voter) {
                return Err(format!("majority rebuilds: blob {blob} is committed as coded, but {voter} has {found:?}"));
            }
        }
        Ok(())
    }

    /// *One share*. An upload may deliver the fragment of any seat that the node has had, however late.
    ///
    /// Any other write may finish after the state has moved on. But a process has confirmed a state of its own
    /// lifetime first, and no shard gives up its seats while a voter is writing.
    pub(super) fn check_fragment(&self, cluster: &Cluster, fragment: &NewFragment) -> Result<(), String> {
        let NewFragment { at, group, blob, kind, is_uploaded } = *fragment;
        let (machine, form) = (&cluster.machines[at], BlobForm::Fragment(kind));
        let Some(node) = machine.id else { return Ok(()) };
        let violation =
            |why: &str| format!("one share: {} wrote blob {blob} of group {group} as {form}, but {why}", name(at));
        if is_uploaded && self.history.was_seated(group, node, kind) {
            return Ok(());
        }
        if !self.history.was_referenced(blob) {
            return Err(violation("neither its upload nor an entry has called for it"));
        }
        // The blob may have been deleted or split off meanwhile.
        let Some(shard) = self.groups.get(&group).filter(|shard| shard.blobs.contains_key(&blob)) else {
            return Ok(());
        };
        let why = match self.history.called_for_until_ms(group, blob, node, kind) {
            _ if shard.called_for(blob, node) == Some(form) => return Ok(()),
            None => "no committed state has called for it",
            Some(until_ms) if until_ms < machine.started_ms => "it was only called for before the process started",
            Some(_) if shard.coding.seats.is_empty() && shard.is_voter(node) => "the shard has given up its seats",
            Some(_) => return Ok(()),
        };
        Err(violation(why))
    }

    /// Describes a voter that lacks the very file that is called for, among the blobs that `matters` selects.
    pub fn misfit(&self, cluster: &Cluster, matters: impl Fn(BlobId) -> bool) -> Option<String> {
        for (group, blob, _) in self.blobs().filter(|(_, blob, _)| matters(*blob)) {
            let shard = &self.groups[&group];
            for voter in shard.voters.iter().flatten() {
                let found = SimBlobFile::on(cluster, *voter, group, blob).map(|file| file.form);
                let wanted = shard.called_for(blob, *voter);
                if found != wanted {
                    return Some(format!("node {voter} has {found:?} of blob {blob} in group {group}, not {wanted:?}"));
                }
            }
        }
        None
    }

    /// Decodes every coded blob from the voters with the highest seats, who have all the parity. There must be no
    /// [`misfit`](Self::misfit).
    pub fn decode_all(&self, cluster: &Cluster) -> Result<(), String> {
        for (group, blob, row) in self.blobs().filter(|(.., row)| row.k.is_coded()) {
            let voters = self.groups[&group].voters.last().into_iter().flatten();
            let mut files: Vec<_> = voters.filter_map(|voter| SimBlobFile::on(cluster, *voter, group, blob)).collect();
            files.sort_by_key(|file| Reverse(file.kind()));
            files.truncate(row.k.0.into());
            if !self.uploads.is_rebuilt_by(blob, &files) {
                let forms: Vec<_> = files.iter().map(|file| file.form).collect();
                return Err(format!("majority rebuilds: blob {blob} of group {group} is not what {forms:?} decode to"));
            }
        }
        Ok(())
    }
}
