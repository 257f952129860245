//! The records of the periodic synchronization.

use holdfast_wire::identity::{Identities, IdentityChange, LDAP_ROUND_RECORD};
use serde::{Deserialize, Serialize};

use super::{read, write};

const VALID_RECORD: &str = "holdfast,ldap-valid";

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

pub fn round(now: &Identities) -> Option<LdapRound> {
    read(now, LDAP_ROUND_RECORD)
}

pub fn set_round(now: &Identities, round: &LdapRound) -> Option<IdentityChange> {
    write(now, LDAP_ROUND_RECORD.to_owned(), Some(round))
}

/// The time after which directory users are refused. It is stored, so that it also binds a standby site and gateways
/// without LDAP settings.
pub fn valid_until_ms(now: &Identities) -> Option<u64> {
    read(now, VALID_RECORD)
}

pub fn set_valid_until(now: &Identities, until_ms: u64) -> Option<IdentityChange> {
    write(now, VALID_RECORD.to_owned(), Some(&until_ms))
}
