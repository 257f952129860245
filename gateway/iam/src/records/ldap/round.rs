//! The records of the periodic synchronization.

use holdfast_wire::identity::{Identities, IdentityChange, RecordName};
use serde::{Deserialize, Serialize};

use crate::records::{read_json, update_json};

/// The latest round of this cluster. The gateway that stores a new start runs the next one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LdapRound {
    /// Unix milliseconds.
    pub started_ms: u64,
    /// When the last round without any error ended.
    pub completed_ms: Option<u64>,
    /// The error of the last round that ended.
    pub error: Option<String>,
}

/// An unreadable record counts as a round that failed long ago, so the next one is due and replaces it.
pub fn round(now: &Identities) -> Option<LdapRound> {
    read_json(now, RecordName::LdapRound)
        .unwrap_or_else(|error| Some(LdapRound { error: Some(error.to_string()), ..LdapRound::default() }))
}

pub fn set_round(now: &Identities, round: &LdapRound) -> Option<IdentityChange> {
    update_json(now, RecordName::LdapRound, round)
}

/// The time after which directory users are refused. It is stored, so that it also binds a standby site and gateways
/// without LDAP settings. An unreadable time has passed.
pub fn valid_until_ms(now: &Identities) -> Option<u64> {
    read_json(now, RecordName::LdapValid).unwrap_or(Some(0))
}

pub fn set_valid_until(now: &Identities, until_ms: u64) -> Option<IdentityChange> {
    update_json(now, RecordName::LdapValid, &until_ms)
}
