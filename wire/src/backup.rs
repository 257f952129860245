//! What a backup asks of replicas: frozen rows, whole blobs, and time to fetch them.

use serde::{Deserialize, Serialize};

use crate::id::{BlobId, GroupId};
use crate::request::AtEnd;

/// One request of a backup. Any member answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupRequest {
    /// All rows of a group as of one moment: everything acknowledged before this request is in them. Answered with
    /// [`Response::Cut`](crate::request::Response::Cut); the body is `chunk length u32 LE | chunk`, again and again.
    Cut {
        /// The group.
        group: GroupId,
    },
    /// A whole blob, every byte verified; the body's length is the blob's.
    Blob {
        /// The group.
        group: GroupId,
        /// The blob.
        blob: BlobId,
    },
    /// Removes no blob from this node for so long: a backup is fetching what its rows name. A disk that is nearly
    /// full, and a restart, end it.
    Hold {
        /// Milliseconds; at most 15 minutes are granted.
        for_ms: u32,
        /// The backup. With an id, the request replaces that backup's hold, so 0 ms releases it. Without one, and on nodes
        /// that predate the field, a hold only grows.
        backup: AtEnd<u64>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Request;
    use crate::transport::{decode, encode};

    #[test]
    fn the_id_of_a_hold_comes_behind_all_that_earlier_releases_read() {
        let hold = |backup| Request::Backup(BackupRequest::Hold { for_ms: 7, backup: AtEnd(backup) });
        let named = encode(&hold(Some(9)));
        let (earlier, added) = named.split_at(named.len() - 2);
        assert!(earlier.ends_with(&[2, 7]) && added == [1, 9], "{named:?}");
        assert_eq!(decode::<Request>(earlier), Ok(hold(None)));
        assert_eq!(decode::<Request>(&named), Ok(hold(Some(9))));
    }
}
