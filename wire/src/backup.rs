//! The requests that a backup sends to replicas: a consistent snapshot of rows, whole blobs, and a hold on garbage
//! collection.

use serde::{Deserialize, Serialize};

use crate::id::{BlobId, GroupId};
use crate::trailing::TrailingField;

/// A backup request. Any group member can serve it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupRequest {
    /// A consistent snapshot of a group's rows that includes every write acknowledged before this request. The response
    /// is [`Response::Cut`](crate::request::Response::Cut), and its body is a sequence of
    /// `chunk length u32 LE | chunk`.
    Cut { group: GroupId },
    /// A whole blob, every byte verified; the body's length is the blob's.
    Blob { group: GroupId, blob: BlobId },
    /// Suspends blob deletion on this node while a backup fetches the blobs that its rows reference. A nearly full disk
    /// or a restart ends the hold.
    Hold {
        /// Milliseconds; at most 15 minutes are granted.
        for_ms: u32,
        /// The backup. With an id, the request replaces that backup's hold, so 0 ms releases it. Without one, and on
        /// nodes that predate the field, a hold only grows.
        backup: TrailingField<u64>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Request;
    use crate::transport::{decode, encode};

    #[test]
    fn the_id_of_a_hold_comes_behind_all_that_earlier_releases_read() {
        let hold = |backup| Request::Backup(BackupRequest::Hold { for_ms: 7, backup: TrailingField(backup) });
        let named = encode(&hold(Some(9)));
        let (earlier, added) = named.split_at(named.len() - 2);
        assert!(earlier.ends_with(&[2, 7]) && added == [1, 9], "{named:?}");
        assert_eq!(decode::<Request>(earlier), Ok(hold(None)));
        assert_eq!(decode::<Request>(&named), Ok(hold(Some(9))));
    }
}
