//! Requests and responses about the LDAP directory.

use std::collections::BTreeMap;
use std::fmt::Display;

use holdfast_gateway::ldap::{LdapCheck, RoundReport};
use holdfast_gateway_iam::ldap::{self, LdapBlock};
use holdfast_wire::identity::Identities;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::text::timestamp;

/// The result of asking the directory. The HTTP status is sent before it is known, because servers can be slow.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub enum DirectoryResult<T> {
    Failed { error: String },
    Done(T),
}

impl<T> DirectoryResult<T> {
    pub fn of(result: Result<impl Into<T>, impl Display>) -> Self {
        result.map_or_else(|error| Self::Failed { error: error.to_string() }, |value| Self::Done(value.into()))
    }
}

/// What a sign-in with a name and the right password would find.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckView {
    /// The distinguished name of the entry.
    pub dn: Option<String>,
    /// The entry's `entryUUID` or `objectGUID`.
    pub id: Option<String>,
    /// The distinguished names of the entry's groups, whether or not they are mapped.
    pub directory_groups: Vec<String>,
    /// The user that the entry is, or would become.
    pub user: Option<String>,
    pub groups: Vec<String>,
    pub policies: Vec<String>,
    /// Why the sign-in would be refused.
    pub refusal: Option<String>,
}

impl From<LdapCheck> for CheckView {
    fn from(LdapCheck { entry, user, groups, policies, refusal }: LdapCheck) -> Self {
        let (dn, id, directory_groups) =
            entry.map_or_else(Default::default, |entry| (Some(entry.dn), Some(entry.id), entry.groups));
        Self { dn, id, directory_groups, user, groups, policies, refusal }
    }
}

/// A request to synchronize now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LdapSyncRequest {
    /// Applies the result even if most users lose their access.
    #[serde(default)]
    pub force: bool,
}

/// What one synchronization has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncView {
    pub users: usize,
    pub changed: usize,
    /// The users about whom the directory gave no reliable answer, with the reason. They were left unchanged.
    pub unconfirmed: BTreeMap<String, String>,
    /// The mapped groups that match nothing or could not be looked up, with the reason. Their denials stay.
    #[serde(default)]
    pub unconfirmed_groups: BTreeMap<String, String>,
}

impl From<RoundReport> for SyncView {
    fn from(report: RoundReport) -> Self {
        Self {
            users: report.users,
            changed: report.changed,
            unconfirmed: report.unconfirmed.into_iter().collect(),
            unconfirmed_groups: report.unconfirmed_groups.into_iter().collect(),
        }
    }
}

/// The state of the synchronization with the directory. Times are in RFC 3339.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LdapStatus {
    /// The servers in the settings of the process that responded.
    pub servers: Vec<String>,
    /// When the latest synchronization began.
    pub last_started: Option<String>,
    /// When a synchronization was last completed.
    pub last_completed: Option<String>,
    /// The error of the latest synchronization.
    pub error: Option<String>,
    /// When gateways begin to refuse directory users, unless a synchronization is completed first.
    pub valid_until: Option<String>,
    /// Whether any user is refused because no synchronization has confirmed them in time.
    pub stale: bool,
    /// The number of directory users that are `active`, and of those that are blocked, by reason.
    pub users: BTreeMap<String, usize>,
    /// The number of mapped groups.
    pub groups: usize,
}

pub fn status(now: &Identities, servers: Vec<String>, now_ms: u64) -> LdapStatus {
    let mut users = BTreeMap::<String, usize>::new();
    for name in now.users.keys().filter(|name| ldap::is_directory_user(now, name)) {
        let state = ldap::block(now, name, now_ms).map_or("active", |block| block.as_str());
        *users.entry(state.to_owned()).or_default() += 1;
    }
    let round = ldap::round(now);
    LdapStatus {
        servers,
        last_started: round.as_ref().map(|round| timestamp::format(round.started_ms)),
        last_completed: round.as_ref().and_then(|round| round.completed_ms).map(timestamp::format),
        error: round.and_then(|round| round.error),
        valid_until: ldap::valid_until_ms(now).map(timestamp::format),
        stale: users.contains_key(LdapBlock::Stale.as_str()),
        users,
        groups: now.groups.keys().filter(|name| ldap::is_mapped_group(now, name)).count(),
    }
}
