//! Decides which master key a record should have.

use holdfast_wire::encryption::{KmsChoice, MasterKeyVersion, SealedBy};

use crate::encryption::{KeyProviderError, key_name};

/// Gives the SSE-KMS objects that name one key another key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// The name of the old key.
    from: String,
    /// The ID of the new key, as responses will report it.
    to: String,
}

impl KeyChange {
    /// Both keys are names or ARNs.
    pub fn new(from: &str, to: &str) -> Result<Self, KeyProviderError> {
        key_name(to)?;
        Ok(Self { from: key_name(from)?.to_owned(), to: to.to_owned() })
    }
}

/// The SSE-KMS parameters that a record should have; `None` for SSE-S3.
pub fn choice(by: &SealedBy, change: Option<&KeyChange>) -> Option<KmsChoice> {
    let mut choice = by.kms()?.clone();
    if let Some(change) = change
        && choice.key_id.as_deref().is_some_and(|id| key_name(id).is_ok_and(|name| name == change.from))
    {
        choice.key_id = Some(change.to.clone());
    }
    Some(choice)
}

/// Whether a record needs no rewrap. Another gateway may have learned of a later version first, and a record never
/// goes back to an earlier one.
pub fn is_current(by: &SealedBy, choice: Option<&KmsChoice>, newest: &MasterKeyVersion) -> bool {
    by.kms() == choice
        && by.master().is_some_and(|master| {
            master.name == newest.name
                && master.version.is_some() == newest.version.is_some()
                && master.version >= newest.version
        })
}
