//! Object Lock: which versions must not be deleted, and until when. See "Locking objects with Object Lock" in the S3
//! user guide.

use serde::{Deserialize, Serialize};

/// Milliseconds of a day.
pub const DAY_MS: u64 = 24 * 3600 * 1000;

/// Object Lock of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketLock {
    /// The retention for new versions that do not specify their own.
    pub default: Option<DefaultRetention>,
}

/// Retention for new versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultRetention {
    pub mode: LockMode,
    pub period: Period,
}

/// The length of a default retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum Period {
    Days(u32),
    Years(u32),
}

impl Period {
    /// Milliseconds; a year has 365 days.
    pub fn ms(self) -> u64 {
        match self {
            Self::Days(days) => u64::from(days) * DAY_MS,
            Self::Years(years) => u64::from(years) * 365 * DAY_MS,
        }
    }
}

/// Determines who may shorten or remove a retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockMode {
    /// Callers who are allowed to bypass governance and request it.
    Governance,
    /// No user can override it, including the root user.
    Compliance,
}

/// The period during which a version cannot be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub mode: LockMode,
    /// The end of the retention, in Unix milliseconds.
    pub until_ms: u64,
}

/// What protects one version. The default is nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectLock {
    pub retention: Option<Retention>,
    /// A legal hold protects the version until it is removed; `None` if one was never set.
    pub legal_hold: Option<bool>,
}

impl ObjectLock {
    /// Whether the version is protected at `now_ms`. `bypass` says whether the caller bypasses governance mode.
    pub fn holds(&self, now_ms: u64, bypass: bool) -> bool {
        let retained = self.retention.is_some_and(|retention| {
            retention.until_ms > now_ms && !(bypass && retention.mode == LockMode::Governance)
        });
        self.is_held() || retained
    }

    /// Whether it is under a legal hold.
    pub fn is_held(&self) -> bool {
        self.legal_hold == Some(true)
    }

    /// Whether `other` protects a version at least as well and as long, from `now_ms` on.
    pub fn is_covered_by(&self, other: &Self, now_ms: u64) -> bool {
        self.may_become(other.retention, now_ms, false) && (other.is_held() || !self.is_held())
    }

    /// Whether the retention may be changed to `next` at `now_ms`. An active retention can always be extended.
    /// Shortening it, changing its mode or removing it requires governance mode and `bypass`.
    pub fn may_become(&self, next: Option<Retention>, now_ms: u64, bypass: bool) -> bool {
        let Some(now) = self.retention.filter(|retention| retention.until_ms > now_ms) else { return true };
        let longer = next.is_some_and(|next| next.until_ms >= now.until_ms && next.mode == now.mode);
        longer || (bypass && now.mode == LockMode::Governance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const G: LockMode = LockMode::Governance;
    const C: LockMode = LockMode::Compliance;

    fn lock(mode: LockMode, until_ms: u64) -> ObjectLock {
        ObjectLock { retention: Some(Retention { mode, until_ms }), legal_hold: None }
    }

    #[test]
    fn retention_holds_until_its_time_and_governance_can_be_bypassed() {
        assert!(!ObjectLock::default().holds(0, false));
        assert!(lock(G, 10).holds(9, false) && !lock(G, 10).holds(10, false) && !lock(G, 10).holds(9, true));
        assert!(lock(C, 10).holds(9, true) && !lock(C, 10).holds(10, true));
        assert!(ObjectLock { legal_hold: Some(true), ..lock(G, 10) }.holds(99, true));
    }

    #[test]
    fn what_is_in_force_is_only_made_longer() {
        let to = |mode, until_ms| Some(Retention { mode, until_ms });
        for (from, next, plain, bypassed) in [
            (lock(G, 10), to(G, 11), true, true),
            (lock(G, 10), to(G, 9), false, true),
            (lock(G, 10), to(C, 10), false, true),
            (lock(G, 10), to(C, 9), false, true),
            (lock(G, 10), None, false, true),
            (lock(C, 10), to(C, 11), true, true),
            (lock(C, 10), to(C, 9), false, false),
            (lock(C, 10), to(G, 99), false, false),
            (lock(C, 10), None, false, false),
            (ObjectLock::default(), to(C, 9), true, true),
        ] {
            assert_eq!(from.may_become(next, 5, false), plain, "{from:?} to {next:?}");
            assert_eq!(from.may_become(next, 5, true), bypassed, "{from:?} to {next:?}, bypassed");
            assert!(from.may_become(next, 10, false), "nothing is in force any more");
        }
    }
}
