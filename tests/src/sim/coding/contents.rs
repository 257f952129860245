//! Checks the bytes of blob files against those of the upload: each file when it gets its name, and at the end of a run
//! what the fragments decode to. The first fragments of an upload are checked as soon as there are enough to decode.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::erasure::FragmentKind;
use holdfast_wire::id::{BlobId, GroupId};

use super::arithmetic;
use super::file::SimBlobFile;
use crate::sim::cluster::{Cluster, name};
use crate::sim::disk::NamedFile;

/// A fragment that has just got its name.
pub struct NewFragment {
    /// The machine that wrote it.
    pub at: usize,
    pub group: GroupId,
    pub blob: BlobId,
    pub kind: FragmentKind,
    /// Whether it may be part of the upload: the blob began as fragments, this is the machine's first one, and it has
    /// replaced no file.
    pub is_uploaded: bool,
}

/// What the files of one blob have shown so far.
#[derive(Default)]
struct UploadedBlob {
    /// The first copy, or what the first fragments decode to. Clients check that these are the bytes that they sent.
    bytes: Option<Vec<u8>>,
    /// The files that came while `bytes` was unknown.
    unchecked: Vec<SimBlobFile>,
    began_as_fragments: bool,
    /// The machines that have written a fragment.
    coded_on: BTreeSet<usize>,
}

impl UploadedBlob {
    fn add(&mut self, file: SimBlobFile) -> Result<(), String> {
        if self.bytes.is_none() && self.unchecked.is_empty() {
            self.began_as_fragments = file.kind().is_some();
        }
        self.unchecked.push(file);
        if self.bytes.is_none() {
            self.bytes = rebuild(&self.unchecked);
        }
        let Some(upload) = &self.bytes else { return Ok(()) };
        let is_intact = |file: &SimBlobFile| {
            let matches = match file.kind() {
                Some(kind) => file.blocks() == arithmetic::share(upload, kind),
                None => file.blocks() == upload,
            };
            matches && file.len == upload.len() as u64
        };
        match self.unchecked.drain(..).find(|file| !is_intact(file)) {
            Some(file) => Err(format!("the bytes of {} do not follow from the upload", file.form)),
            None => Ok(()),
        }
    }
}

/// The bytes of a blob, if the last of `files` is a copy or they are `k` fragments.
fn rebuild(files: &[SimBlobFile]) -> Option<Vec<u8>> {
    let last = files.last()?;
    if last.kind().is_none() {
        return Some(last.blocks().to_vec());
    }
    let shares: Vec<_> = files.iter().filter_map(|file| Some((file.kind()?, file.blocks()))).collect();
    arithmetic::decode(last.len as usize, &shares)
}

/// The uploads of a cluster that uses erasure coding.
#[derive(Default)]
pub struct UploadedBlobs {
    blobs: BTreeMap<BlobId, UploadedBlob>,
    /// The number of fragment files that were written, on all machines.
    pub fragments: u64,
}

impl UploadedBlobs {
    /// Checks the files that were named since the last call, and returns the fragments among them.
    pub fn check(&mut self, cluster: &Cluster) -> Result<Vec<NewFragment>, String> {
        let mut fragments = Vec::new();
        for (at, machine) in cluster.machines.iter().enumerate() {
            for file in machine.device.take_named() {
                if cluster.rotten.recognize(&machine.disk, &file) || !cluster.erasure {
                    continue;
                }
                let (group, blob) = (file.group, file.blob);
                let failed = |why| format!("one share: {} wrote blob {blob} of group {group}, and {why}", name(at));
                fragments.extend(self.check_file(at, file).map_err(failed)?);
            }
        }
        Ok(fragments)
    }

    fn check_file(&mut self, at: usize, named: NamedFile) -> Result<Option<NewFragment>, String> {
        let NamedFile { group, blob, bytes, synced, replaces } = named;
        let file = SimBlobFile::parse(bytes).ok_or("the file has no valid footer")?;
        if !synced {
            return Err(format!("{} got its name before it was synced", file.form));
        }
        let (upload, kind) = (self.blobs.entry(blob).or_default(), file.kind());
        upload.add(file)?;
        let Some(kind) = kind else { return Ok(None) };
        self.fragments += 1;
        let is_first = upload.coded_on.insert(at);
        Ok(Some(NewFragment { at, group, blob, kind, is_uploaded: upload.began_as_fragments && is_first && !replaces }))
    }

    /// Whether a fragment of a blob was ever written.
    pub fn is_coded(&self, blob: BlobId) -> bool {
        self.blobs.get(&blob).is_some_and(|upload| !upload.coded_on.is_empty())
    }

    /// Whether the first file of a blob was a fragment.
    pub fn began_as_fragments(&self, blob: BlobId) -> bool {
        self.blobs.get(&blob).is_some_and(|upload| upload.began_as_fragments)
    }

    /// Whether `fragments`, which must be `k` files, decode to the upload.
    pub fn is_rebuilt_by(&self, blob: BlobId, fragments: &[SimBlobFile]) -> bool {
        let upload = self.blobs.get(&blob).and_then(|upload| upload.bytes.as_ref());
        upload.is_some() && rebuild(fragments).as_ref() == upload
    }
}
