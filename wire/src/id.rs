//! Names and numbers, parsed once at the boundary.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl FromStr for $name {
            type Err = std::num::ParseIntError;
            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }
    };
}

macro_rules! hex128 {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
        #[serde(transparent)]
        pub struct $name(pub u128);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", self.0)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;
            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                if text.len() != 32 || !text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')) {
                    return Err(ParseIdError);
                }
                u128::from_str_radix(text, 16).map(Self).map_err(|_| ParseIdError)
            }
        }
    };
}

/// Text that is not 32 lower-case hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected 32 lower-case hexadecimal digits")]
pub struct ParseIdError;

number! {
    /// A replica process with its data directory. The root group assigns IDs and never reuses them.
    NodeId(u64)
}
number! {
    /// A Raft group: 0 is root, all others are shards.
    GroupId(u32)
}
number! {
    /// A bucket's immutable ID. The root group assigns IDs and never reuses them.
    BucketId(u64)
}
number! {
    /// The generation of the shard map, or of one shard's entry in it.
    Epoch(u64)
}
hex128! {
    /// Identifies a cluster. Assigned at bootstrap.
    ClusterId
}
hex128! {
    /// Immutable bytes of one object or part.
    BlobId
}
hex128! {
    /// One logical request. Retries carry the same ID, so the request is applied at most once.
    RequestId
}
hex128! {
    /// A multipart upload.
    UploadId
}

impl BlobId {
    /// An ID that sorts beside those of the same minute, so that a walk by ID follows the order of the files on a disk.
    ///
    /// ```text
    /// bits 16–23 of the time | its bits 24–47 | its bits 0–15 | the lower 80 bits of `random`
    /// ```
    /// The first byte names the blob's directory, and changes every 65 seconds. Only speed may depend on the time in an
    /// ID, because clocks can be wrong and older IDs are entirely random.
    pub fn timed(unix_ms: u64, random: u128) -> Self {
        let time = unix_ms.to_be_bytes();
        let mut bytes = random.to_be_bytes();
        bytes[..6].copy_from_slice(&[time[5], time[2], time[3], time[4], time[6], time[7]]);
        Self(u128::from_be_bytes(bytes))
    }
}

impl GroupId {
    /// The group that knows nodes, shards and buckets.
    pub const ROOT: GroupId = GroupId(0);
}

/// More log entries than a shard commits in a millisecond, on average. A time multiplied by this is above every position
/// that was counted from an earlier time.
pub const POSITIONS_PER_MS: u64 = 64;

/// The version number of a write: shard and log index. Never repeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Seq {
    /// The group whose log contains the write.
    pub group: GroupId,
    /// The write's index in that log.
    pub index: u64,
}

impl fmt::Display for Seq {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.group, self.index)
    }
}

impl FromStr for Seq {
    type Err = ParseSeqError;
    fn from_str(text: &str) -> Result<Self, ParseSeqError> {
        let (group, index) = text.split_once('-').ok_or(ParseSeqError)?;
        Ok(Self { group: group.parse().map_err(|_| ParseSeqError)?, index: index.parse().map_err(|_| ParseSeqError)? })
    }
}

/// Text that is not `GROUP-INDEX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected GROUP-INDEX, two decimal numbers")]
pub struct ParseSeqError;

/// The name of one version of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum VersionId {
    /// `null`: written while versioning was not enabled. A key has at most one.
    Null,
    /// The version number of the write that made it, as 24 hexadecimal digits.
    Of(Seq),
}

impl fmt::Display for VersionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Of(seq) => write!(f, "{:08x}{:016x}", seq.group.0, seq.index),
        }
    }
}

impl FromStr for VersionId {
    type Err = ParseVersionIdError;
    fn from_str(text: &str) -> Result<Self, ParseVersionIdError> {
        if text == "null" {
            return Ok(Self::Null);
        }
        if text.len() != 24 || !text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')) {
            return Err(ParseVersionIdError);
        }
        let (group, index) = text.split_at(8);
        let group = u32::from_str_radix(group, 16).map_err(|_| ParseVersionIdError)?;
        let index = u64::from_str_radix(index, 16).map_err(|_| ParseVersionIdError)?;
        Ok(Self::Of(Seq { group: GroupId(group), index }))
    }
}

/// Text that is neither `null` nor 24 lower-case hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected null or 24 lower-case hexadecimal digits")]
pub struct ParseVersionIdError;

/// A bucket's name, valid by the S3 rules for general-purpose buckets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BucketName(Arc<str>);

/// The error for an invalid bucket name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a bucket name must have 3 to 63 characters of a-z, 0-9, '.' and '-', start and end with a letter or digit, \
     contain no consecutive dots, not be an IP address, and not use a reserved prefix (xn--, sthree-, amzn-s3-demo-) \
     or suffix (-s3alias, --ol-s3, .mrap, --x-s3, --table-s3)"
)]
pub struct BucketNameError;

impl BucketName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for BucketName {
    type Err = BucketNameError;
    /// The rules of the S3 user guide, "General purpose bucket naming rules".
    fn from_str(text: &str) -> Result<Self, BucketNameError> {
        let bytes = text.as_bytes();
        let edge = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
        let sound = (3..=63).contains(&bytes.len())
            && edge(bytes[0])
            && edge(bytes[bytes.len() - 1])
            && bytes.iter().all(|&b| edge(b) || b == b'-' || b == b'.')
            && !text.contains("..")
            && text.parse::<std::net::Ipv4Addr>().is_err()
            && !["xn--", "sthree-", "amzn-s3-demo-"].iter().any(|reserved| text.starts_with(reserved))
            && !["-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3"].iter().any(|end| text.ends_with(end));
        if sound { Ok(Self(text.into())) } else { Err(BucketNameError) }
    }
}

impl TryFrom<String> for BucketName {
    type Error = BucketNameError;
    fn try_from(text: String) -> Result<Self, BucketNameError> {
        text.parse()
    }
}

impl From<BucketName> for String {
    fn from(name: BucketName) -> String {
        name.as_str().to_owned()
    }
}

impl fmt::Display for BucketName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// An object's key: 1 to 1,024 bytes of UTF-8, kept and ordered byte for byte.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ObjectKey(String);

/// The longest key, in bytes of UTF-8.
pub const KEY_BYTES_MAX: usize = 1024;

/// The error for an invalid object key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectKeyError {
    /// No bytes at all.
    #[error("an object key must not be empty")]
    Empty,
    /// More than [`KEY_BYTES_MAX`] bytes.
    #[error("an object key must be at most 1024 bytes of UTF-8")]
    TooLong,
}

impl ObjectKey {
    /// The key as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The part before the first `/`, or the whole key if it has none. The placement hash uses it.
    pub fn root_directory(&self) -> &str {
        self.0.split_once('/').map_or(&self.0, |(root, _)| root)
    }
}

impl TryFrom<String> for ObjectKey {
    type Error = ObjectKeyError;
    fn try_from(text: String) -> Result<Self, ObjectKeyError> {
        match text.len() {
            0 => Err(ObjectKeyError::Empty),
            1..=KEY_BYTES_MAX => Ok(Self(text)),
            _ => Err(ObjectKeyError::TooLong),
        }
    }
}

impl FromStr for ObjectKey {
    type Err = ObjectKeyError;
    fn from_str(text: &str) -> Result<Self, ObjectKeyError> {
        text.to_owned().try_into()
    }
}

impl From<ObjectKey> for String {
    fn from(key: ObjectKey) -> String {
        key.0
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timed_blob_ids_keep_80_random_bits_and_ascend_within_their_directory() {
        assert_eq!(BlobId::timed(0x0102_0304_0506, u128::MAX).to_string(), "040102030506ffffffffffffffffffff");

        let start = 0x01a3_0012_0000;
        let ids = [0, 1, 0xffff, 1 << 24].map(|later| BlobId::timed(start + later, u128::MAX - u128::from(later)));
        assert!(ids.is_sorted() && ids.iter().all(|id| id.0 >> 120 == 0x12), "{ids:?}");
        assert_eq!(BlobId::timed(start + (1 << 16), 0).0 >> 120, 0x13);
    }
}
