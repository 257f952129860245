//! Checks the bytes of blob files against those of the upload: each file when it gets its name, and at the end of a run
//! what the fragments decode to.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::erasure::FragmentKind;
use holdfast_wire::id::{BlobId, GroupId};

use super::arithmetic;
use super::file::SimBlobFile;
use crate::sim::cluster::{Cluster, name};
use crate::sim::disk::NamedFile;
use crate::sim::stats::SimCodingStats;

/// A fragment that has just got its name.
pub struct NewFragment {
    /// The machine that wrote it.
    pub at: usize,
    pub group: GroupId,
    pub blob: BlobId,
    pub kind: FragmentKind,
}

/// The uploads of a cluster that uses erasure coding.
#[derive(Default)]
pub struct UploadedBlobs {
    /// The first copy of each blob. Clients check that it has the bytes that they sent.
    first_copies: BTreeMap<BlobId, SimBlobFile>,
    /// The blobs of which a fragment was written.
    coded: BTreeSet<BlobId>,
    fragments: u64,
}

impl UploadedBlobs {
    /// Checks the files that were named since the last call, and returns the fragments among them.
    pub fn check(&mut self, cluster: &Cluster) -> Result<Vec<NewFragment>, String> {
        let mut fragments = Vec::new();
        for (at, machine) in cluster.machines.iter().enumerate() {
            for file in machine.device.take_named().into_iter().filter(|_| cluster.erasure) {
                let (group, blob) = (file.group, file.blob);
                let failed = |why| format!("one share: {} wrote blob {blob} of group {group} as {why}", name(at));
                let kind = self.check_file(file).map_err(failed)?;
                fragments.extend(kind.map(|kind| NewFragment { at, group, blob, kind }));
            }
        }
        self.coded.extend(fragments.iter().map(|fragment| fragment.blob));
        self.fragments += fragments.len() as u64;
        Ok(fragments)
    }

    fn check_file(&mut self, NamedFile { blob, bytes, synced, .. }: NamedFile) -> Result<Option<FragmentKind>, String> {
        let file = SimBlobFile::parse(bytes).ok_or("a file without a valid footer")?;
        if !synced {
            return Err(format!("{}, which got its name before it was synced", file.form));
        }
        if file.kind().is_none() {
            self.first_copies.entry(blob).or_insert_with(|| file.clone());
        }
        let upload = self.bytes(blob).ok_or("a fragment, before any node had a copy")?;
        let intact = match file.kind() {
            Some(kind) => file.blocks() == arithmetic::share(upload, kind),
            None => file.blocks() == upload,
        };
        if !intact || file.len != upload.len() as u64 {
            return Err(format!("{}, with bytes that do not follow from the upload", file.form));
        }
        Ok(file.kind())
    }

    /// Whether a fragment of a blob was ever written.
    pub fn is_coded(&self, blob: BlobId) -> bool {
        self.coded.contains(&blob)
    }

    /// The bytes of a blob's upload.
    pub fn bytes(&self, blob: BlobId) -> Option<&[u8]> {
        self.first_copies.get(&blob).map(SimBlobFile::blocks)
    }

    /// Whether `fragments`, which must be `k` files, decode to the upload.
    pub fn is_rebuilt_by(&self, blob: BlobId, fragments: &[SimBlobFile]) -> bool {
        let shares: Vec<_> = fragments.iter().filter_map(|file| Some((file.kind()?, file.blocks()))).collect();
        self.bytes(blob).is_some_and(|upload| arithmetic::decode(upload.len(), &shares).as_deref() == Some(upload))
    }

    pub fn stats(&self) -> SimCodingStats {
        SimCodingStats { blobs: self.coded.len() as u64, fragments: self.fragments }
    }
}
