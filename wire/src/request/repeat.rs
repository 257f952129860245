//! Request IDs that are derived from a client's request, and so are the same in each of its attempts.

use sha2::{Digest, Sha256};

use super::{Refusal, WriteOutcome};
use crate::id::RequestId;

/// The upper 32 bits of every derived ID.
const MARK: u128 = 0x6f6e_6365;
const MARK_SHIFT: u32 = 96;

impl RequestId {
    /// The ID of the client's request with this digest.
    pub fn of_client(digest: &[u8; 32]) -> Self {
        let (bits, _) = digest.split_first_chunk().expect("32 bytes are more than 16");
        Self(MARK << MARK_SHIFT | u128::from_be_bytes(*bits) >> (u128::BITS - MARK_SHIFT))
    }

    /// Whether a client may send this request again, through any gateway.
    pub fn is_of_client(self) -> bool {
        self.0 >> MARK_SHIFT == MARK
    }

    /// The ID of one part or step of a client's request.
    pub fn derive(self, part: &[u8]) -> Self {
        Self::of_client(&Sha256::new_with_prefix(self.0.to_be_bytes()).chain_update(part).finalize().into())
    }
}

impl WriteOutcome {
    /// Whether the write was refused for a reason that passes, so that a retry has to be decided again.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::Refused(
                Refusal::BucketFrozen
                    | Refusal::SourceChanged
                    | Refusal::WrongShard
                    | Refusal::Moved(_)
                    | Refusal::ShareUsedUp { .. }
                    | Refusal::Remote
                    | Refusal::BacklogFull
                    | Refusal::Demoting
            )
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_ids_are_recognized_and_distinct() {
        let id = RequestId::of_client(&[0xff; 32]);
        assert!(id.is_of_client() && id.derive(b"a").is_of_client());
        assert!(!RequestId(7).is_of_client() && !RequestId(u128::MAX).is_of_client());
        assert_eq!(id.derive(b"a"), id.derive(b"a"));
        assert_ne!(id.derive(b"a"), id.derive(b"b"));
        assert_ne!(id.derive(b"a"), RequestId::of_client(&[0; 32]).derive(b"a"));
    }
}
