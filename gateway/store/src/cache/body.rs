//! Cache keys: object bodies, and the blocks in which they are cached. Pure.

use std::ops::Range;

use holdfast_wire::id::{ClusterId, Seq};
use holdfast_wire::object::Piece;
use serde::Serialize;
use sha2::{Digest, Sha256};

/// The block size in bytes. The last block of a body may be shorter.
pub const BLOCK: u64 = 1 << 20;

/// Identifies a body uniquely: the same identity always means the same bytes.
#[derive(Serialize)]
pub enum BodyIdentity<'a> {
    /// A version in this cluster, as described by its record.
    Here {
        /// Write sequence numbers are unique only within a cluster.
        cluster: ClusterId,
        /// The write that created the version.
        seq: Seq,
        etag: &'a str,
        /// The locations of the bytes.
        pieces: &'a [Piece],
    },
    /// An object in a remote store, as described by the response headers.
    There {
        endpoint: &'a str,
        /// The remote bucket and key.
        path: &'a str,
        /// The version ID, if there is one.
        version: Option<&'a [u8]>,
        /// A strong ETag.
        etag: &'a [u8],
        /// The last-modified time.
        modified: Option<&'a [u8]>,
    },
    /// As [`Here`](Self::Here), for a record that has come without its pieces.
    Excerpted { cluster: ClusterId, seq: Seq, etag: &'a str, pieces_digest: u128 },
}

/// The bytes of one version of an object, as they are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CacheableBody {
    id: [u8; 32],
    /// The length in bytes.
    pub len: u64,
}

/// A range of a body's bytes that is cached or evicted as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Block {
    pub body: CacheableBody,
    /// The index within the body, from 0.
    pub number: u64,
}

impl CacheableBody {
    /// Creates the body with this identity and a length of `len` bytes.
    pub fn new(identity: &BodyIdentity<'_>, len: u64) -> Self {
        let encoded = postcard::to_vec(&(identity, len)).expect("plain data is always serializable");
        Self { id: Sha256::digest(encoded).into(), len }
    }

    /// An ID that is unique to this body.
    pub fn id(&self) -> &[u8; 32] {
        &self.id
    }

    /// The block that holds the byte at `offset`.
    pub fn block_at(self, offset: u64) -> Block {
        Block { body: self, number: offset / BLOCK }
    }
}

impl Block {
    /// The block's byte range within the body.
    pub fn range(&self) -> Range<u64> {
        let begin = self.number * BLOCK;
        begin..(begin + BLOCK).min(self.body.len)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A distinct body for each name.
    pub fn body(name: &str, len: u64) -> CacheableBody {
        let identity = BodyIdentity::There { endpoint: "e", path: name, version: None, etag: b"\"t\"", modified: None };
        CacheableBody::new(&identity, len)
    }

    #[test]
    fn whatever_differs_makes_another_body() {
        let of = |seq, etag, pieces: &[Piece], len| {
            CacheableBody::new(&BodyIdentity::Here { cluster: ClusterId(1), seq, etag, pieces }, len)
        };
        let (one, two) = (Seq::default(), Seq { index: 2, ..Seq::default() });
        let piece = Piece { source: holdfast_wire::object::PieceSource::Inline(1), len: 3 };
        let all = [
            of(one, "a", &[], 3),
            of(two, "a", &[], 3),
            of(one, "b", &[], 3),
            of(one, "a", &[piece], 3),
            of(one, "a", &[], 4),
            body("a", 3),
            body("b", 3),
        ];
        assert_eq!(all[0], of(one, "a", &[], 3));
        for (at, body) in all.iter().enumerate() {
            assert!(!all[at + 1..].contains(body), "{at}");
        }
    }

    #[test]
    fn blocks_lie_side_by_side_up_to_the_end() {
        let body = body("a", 2 * BLOCK + 5);
        let ranges: Vec<_> = (0..3).map(|number| Block { body, number }.range()).collect();
        assert_eq!(ranges, [0..BLOCK, BLOCK..2 * BLOCK, 2 * BLOCK..2 * BLOCK + 5]);
        assert_eq!(body.block_at(2 * BLOCK - 1).number, 1);
    }
}
