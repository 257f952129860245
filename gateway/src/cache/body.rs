//! What a cached byte belongs to: bodies, and the blocks that they are kept in. Pure.

use std::ops::Range;

use holdfast_wire::id::{ClusterId, Seq};
use holdfast_wire::object::Piece;
use serde::Serialize;
use sha2::{Digest, Sha256};

/// Bytes of a block. A body's last one may be shorter.
pub const BLOCK: u64 = 1 << 20;

/// All that tells one body from any other: under the same identity there are always the same bytes.
#[derive(Serialize)]
pub enum BodyIdentity<'a> {
    /// Of a version in this cluster, as its record has it.
    Here {
        /// Numbers of writes begin anew in another one.
        cluster: ClusterId,
        /// The write that made the version.
        seq: Seq,
        /// Its entity tag.
        etag: &'a str,
        /// Where its bytes are.
        pieces: &'a [Piece],
    },
    /// Of an object in another store, as the head of its answer has it.
    There {
        /// The store.
        endpoint: &'a str,
        /// Bucket and key there.
        path: &'a str,
        /// Its version, if it has one.
        version: Option<&'a [u8]>,
        /// Its entity tag, a strong one.
        etag: &'a [u8],
        /// When it was made.
        modified: Option<&'a [u8]>,
    },
}

/// The bytes of one version of an object, as they are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CacheableBody {
    id: [u8; 32],
    /// How many.
    pub len: u64,
}

/// A run of a body's bytes that is kept or lost as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Block {
    /// Of this body.
    pub body: CacheableBody,
    /// From 0.
    pub number: u64,
}

impl CacheableBody {
    /// The body with this identity and so many bytes.
    pub fn new(identity: &BodyIdentity<'_>, len: u64) -> Self {
        let encoded = postcard::to_stdvec(&(identity, len)).expect("plain data is always serializable");
        Self { id: Sha256::digest(encoded).into(), len }
    }

    /// A name that no other body has.
    pub fn id(&self) -> &[u8; 32] {
        &self.id
    }

    /// The block that holds the byte at `offset`.
    pub fn block_at(self, offset: u64) -> Block {
        Block { body: self, number: offset / BLOCK }
    }
}

impl Block {
    /// Where it lies within the body.
    pub fn range(&self) -> Range<u64> {
        let begin = self.number * BLOCK;
        begin..(begin + BLOCK).min(self.body.len)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A body of its own for each name.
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
