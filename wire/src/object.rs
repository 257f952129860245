//! Objects, parts and uploads as they are stored, listed and sent.
//!
//! A record is a [`Summary`] (all that a listing shows) followed by a [`Detail`]: listings decode the first alone.

use serde::{Deserialize, Serialize};

use crate::acl::Acl;
use crate::encryption::{Encryption, Salt};
use crate::id::{BlobId, ObjectKey, Seq, UploadId, VersionId};
use crate::lock::ObjectLock;

/// The checksum algorithms of S3.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum ChecksumAlgorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
    Sha512,
    Md5,
    XxHash64,
    XxHash3,
    XxHash128,
}

/// Whether a multipart object's checksum covers its bytes or its parts' checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChecksumKind {
    /// Covers the object's bytes.
    FullObject,
    /// Covers the concatenated checksums of the parts. The value ends in `-PARTS`.
    Composite,
}

/// A checksum kept with an object or part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    pub kind: ChecksumKind,
    /// In S3's format: base64, followed by `-PARTS` if composite.
    pub value: String,
}

/// What a listing shows of an object, or of a version of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The version number of the write that made it.
    pub seq: Seq,
    /// Whether `seq` is its version ID. Otherwise it is the `null` version.
    pub versioned: bool,
    /// Whether it is a delete marker, which has only the fields above, the time and the owner.
    pub marker: bool,
    /// The size in bytes, before encryption.
    pub size: u64,
    /// Unix milliseconds of the leader's clock when the write was proposed.
    pub modified_ms: u64,
    /// Without quotes: MD5 in hex, or `md5-of-md5s-N`.
    pub etag: String,
    /// The checksum's algorithm and kind.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The storage class that the client specified; `None` means `STANDARD`.
    pub storage_class: Option<String>,
    /// The access key ID of the owner.
    pub owner: String,
}

impl Summary {
    /// The version's id.
    pub fn version(&self) -> VersionId {
        if self.versioned { VersionId::Of(self.seq) } else { VersionId::Null }
    }
}

/// System headers that are stored and returned verbatim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after the HTTP headers")]
pub struct SystemHeaders {
    pub content_type: Option<String>,
    pub content_encoding: Option<String>,
    pub content_language: Option<String>,
    pub content_disposition: Option<String>,
    pub cache_control: Option<String>,
    pub expires: Option<String>,
    pub website_redirect_location: Option<String>,
}

/// Everything about an object beyond its [`Summary`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detail {
    pub headers: SystemHeaders,
    /// User metadata, names in lower case without `x-amz-meta-`.
    pub metadata: Vec<(String, String)>,
    pub tags: Vec<(String, String)>,
    /// The value of the checksum that the summary announces.
    pub checksum: Option<String>,
    /// The parts of a multipart object, ascending; empty for a simple one.
    pub parts: Vec<ObjectPart>,
    /// The locations of the data, in order. The lengths add up to the size, or to the encrypted size (see
    /// [`crate::encryption`]).
    pub pieces: Vec<Piece>,
    pub lock: ObjectLock,
    /// When it became noncurrent, in Unix milliseconds.
    pub noncurrent_ms: Option<u64>,
    /// Set if the object is encrypted.
    pub seal: Option<Encryption>,
    /// The ACL; `None` grants full control to the owner only.
    pub acl: Option<Acl>,
}

/// One part of a finished multipart object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectPart {
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// The size in bytes, before encryption.
    pub size: u64,
    pub checksum: Option<Checksum>,
    /// Set if the part is encrypted.
    pub salt: Option<Salt>,
}

/// An object, or a version of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    /// What a listing shows.
    pub summary: Summary,
    pub detail: Detail,
}

impl Object {
    /// The blobs among its pieces.
    pub fn blobs(&self) -> Vec<BlobId> {
        let blob = |piece: &Piece| if let PieceSource::Blob(blob) = piece.source { Some(blob) } else { None };
        self.detail.pieces.iter().filter_map(blob).collect()
    }

    /// The checksum kept with the object.
    pub fn checksum(&self) -> Option<Checksum> {
        let (algorithm, kind) = self.summary.checksum?;
        Some(Checksum { algorithm, kind, value: self.detail.checksum.clone()? })
    }
}

/// A contiguous run of bytes from one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    pub source: PieceSource,
    /// The length in bytes, counted from the start of the source.
    pub len: u64,
}

/// Where bytes are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PieceSource {
    /// In the index, under the log index of the write that stored it.
    Inline(u64),
    /// In a blob file.
    Blob(BlobId),
}

/// Where the bytes of a write are, when it is proposed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewBody {
    /// Travels in the log entry itself. Empty for an empty object.
    Inline(bytes::Bytes),
    /// On disk already, on a majority of the group's voters.
    Blob { id: BlobId, len: u64 },
}

impl NewBody {
    pub fn len(&self) -> u64 {
        match self {
            Self::Inline(bytes) => bytes.len() as u64,
            Self::Blob { len, .. } => *len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// What a client sets on a new object besides its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    pub headers: SystemHeaders,
    /// User metadata, names in lower case without `x-amz-meta-`.
    pub metadata: Vec<(String, String)>,
    pub tags: Vec<(String, String)>,
    /// The storage class that the client specified; `None` means `STANDARD`.
    pub storage_class: Option<String>,
    /// The retention and legal hold of the new version. Without a retention, the bucket's default applies.
    pub lock: ObjectLock,
    /// How the bytes are encrypted.
    pub seal: Option<Encryption>,
    /// The ACL; `None` grants full control to the owner only.
    pub acl: Option<Acl>,
}

/// An open multipart upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upload {
    pub key: ObjectKey,
    pub id: UploadId,
    /// When the upload was initiated, in Unix milliseconds.
    pub initiated_ms: u64,
    /// The access key ID of the initiator.
    pub owner: String,
    /// The attributes of the completed object.
    pub attributes: Attributes,
    /// The checksum algorithm and type from CreateMultipartUpload.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
}

/// An uploaded part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// The version number of the write that stored it.
    pub seq: Seq,
    /// The size in bytes, before encryption.
    pub size: u64,
    /// When the part was uploaded, in Unix milliseconds.
    pub modified_ms: u64,
    /// MD5 in hex, without quotes.
    pub etag: String,
    pub checksum: Option<Checksum>,
    pub pieces: Vec<Piece>,
    /// Set if the part is encrypted.
    pub salt: Option<Salt>,
}
