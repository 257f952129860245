//! What a shard reports so that a rewind or an undelete can check a key before it changes it.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::acl::{Acl, Grant, Grantee};
use crate::id::BlobId;
use crate::object::Object;

/// The parts of an object that decide who may use it, and that can change without a new version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectAccess {
    pub acl: Option<Acl>,
    pub tags: Vec<(String, String)>,
}

impl ObjectAccess {
    pub fn of(object: &Object) -> Self {
        Self { acl: object.detail.acl.clone(), tags: object.detail.tags.clone() }
    }

    pub fn grants(&self) -> &[Grant] {
        self.acl.as_ref().map_or(&[], |acl| &acl.0)
    }

    /// Whether the ACL gives the grantee that permission, by this grant or by a wider one.
    pub fn includes(&self, grant: &Grant) -> bool {
        let caller = match &grant.grantee {
            Grantee::Everybody => None,
            // No owner has this name, so only the grants to groups match.
            Grantee::Authenticated => Some(""),
            Grantee::Owner(name) => Some(name.as_str()),
        };
        self.acl.as_ref().is_some_and(|acl| acl.grants(caller, grant.permission, true))
    }
}

/// The details of one step of a [`RewindPlan`](crate::history::RewindPlan).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepDetail {
    /// No object comes back.
    None,
    Restores(Box<RestoredObject>),
    /// The key was changed while the clock was wrong, so its state is known only up to this time.
    Misdated {
        exact_ms: u64,
    },
}

/// The object that a step brings back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredObject {
    pub owner: String,
    pub blobs: Vec<BlobId>,
    /// What its record has now.
    pub stored: ObjectAccess,
    /// What it had at the time of the rewind; `None` if the shard had format 5 then.
    pub earlier: Option<ObjectAccess>,
    /// What the key's current object has, if there is one.
    pub current: Option<ObjectAccess>,
}

/// The decision about the ACL and tags of the object that a step brings back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReviewedAccess {
    /// The step is rejected with `SourceChanged` if this no longer matches.
    pub basis: AccessDigest,
    /// What the object gets in place of its own ACL and tags.
    pub restriction: Option<ObjectAccess>,
}

/// Identifies the ACLs and tags of a restored object's record and of its key's current object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessDigest([u8; 32]);

impl AccessDigest {
    pub fn of(stored: &ObjectAccess, current: Option<&ObjectAccess>) -> Self {
        let encoded = postcard::serialize_with_flavor(&(stored, current), Vec::<u8>::new())
            .expect("ACLs and tags are always encodable");
        Self(Sha256::digest(encoded).into())
    }
}

/// What an undelete finds under a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndeleteSource {
    /// The object to restore, if there is one.
    pub object: Option<Object>,
    /// Whether that is a noncurrent version behind a delete marker. Otherwise it is a retained object.
    pub is_behind_marker: bool,
    /// When the key's current object was written, in Unix milliseconds.
    pub current_ms: Option<u64>,
    /// Whether an undelete or a rewind is known to have written that object.
    pub is_restored: bool,
}

/// The clock of a shard's leader, and the times at which a bucket's history in that shard may be wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardTimes {
    /// The cluster's time in Unix milliseconds; `None` while it is in doubt.
    pub now_ms: Option<u64>,
    pub setbacks: Vec<ClockSetback>,
}

/// The cluster's time has gone backwards. It is unknown whether it was wrong before or afterwards. All times are Unix
/// milliseconds.
///
/// ```text
///  before:     ──exact──────────────first────last
///  afterwards:          back_to───────────────────passed──▶
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockSetback {
    /// The last change before the setback that is not dated after `back_to_ms`.
    pub exact_ms: u64,
    /// The time at which the setback was noticed.
    pub back_to_ms: u64,
    /// The first and the last of the changes that were dated in the future then.
    pub first_ms: u64,
    pub last_ms: u64,
    /// The first time after `last_ms` that the shard has seen since.
    pub passed_ms: Option<u64>,
}

impl ClockSetback {
    /// Whether a change that is dated `change_ms`, after `to_ms`, may have happened before it.
    pub fn may_postdate(&self, change_ms: u64, to_ms: u64) -> bool {
        to_ms > self.exact_ms && (self.first_ms..=self.last_ms).contains(&change_ms)
    }

    /// Whether changes that have happened after `to_ms` may be dated before it.
    pub fn may_predate(&self, to_ms: u64) -> bool {
        self.passed_ms.is_some_and(|passed_ms| (self.back_to_ms..passed_ms).contains(&to_ms))
    }
}
