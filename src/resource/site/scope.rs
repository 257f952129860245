//! Changes which buckets and identities a pair of sites replicates.

use std::collections::BTreeSet;

use holdfast_gateway_sync::site::{ScopeChange, ScopeOutcome};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::identity::Identities;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{SiteMember, SiteScope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{failure, replicator, required_link};
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::cluster::status::site::{SiteState, UnpairedBucket};
use crate::resource::identity;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScopeEdit {
    Exclude,
    Include,
    Local,
    Share,
}

/// A request to add patterns to one of the site's lists, or to remove them.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScopeRequest {
    /// Names, in which `*` stands for any text.
    pub patterns: BTreeSet<String>,
    /// Takes over existing pairs of buckets that are no longer excluded.
    #[serde(default)]
    pub adopt: bool,
    /// Only reports what would change.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of starting a pair, or of changing what it replicates.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ScopeView {
    pub outcome: ScopeResult,
    /// What must be resolved first, one sentence each.
    pub conflicts: Vec<String>,
    /// The buckets that are replicated. A change of the local identities lists none.
    pub buckets: Vec<String>,
    /// Those of them whose existing pairs are taken over without copying.
    pub adopted: Vec<String>,
    /// The buckets that are neither excluded nor replicated.
    pub unpaired: Vec<UnpairedBucket>,
    /// The buckets and identities that are no longer replicated, such as `user ann`.
    pub withdrawn: Vec<String>,
    /// Why the other site has not received the settings yet.
    pub warning: Option<String>,
}

/// Only `done` has changed anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ScopeResult {
    Done,
    #[default]
    Already,
    DryRun,
    Refused,
}

impl From<ScopeChange> for ScopeView {
    fn from(change: ScopeChange) -> Self {
        Self {
            outcome: match change.outcome {
                ScopeOutcome::Done => ScopeResult::Done,
                ScopeOutcome::Already => ScopeResult::Already,
                ScopeOutcome::DryRun => ScopeResult::DryRun,
                ScopeOutcome::Refused => ScopeResult::Refused,
            },
            conflicts: change.conflicts,
            buckets: change.buckets.iter().map(ToString::to_string).collect(),
            adopted: change.adopted.iter().map(ToString::to_string).collect(),
            unpaired: change.unpaired.iter().map(UnpairedBucket::of).collect(),
            withdrawn: Vec::new(),
            warning: change.warning,
        }
    }
}

impl ScopeEdit {
    /// The last segment of the route, which is also the name of the command.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Exclude => "exclude",
            Self::Include => "include",
            Self::Local => "local",
            Self::Share => "share",
        }
    }

    /// Fails if a name that is to be replicated would still match another pattern.
    fn applied(self, mut scope: SiteScope, patterns: &BTreeSet<String>) -> Result<SiteScope, AdminError> {
        let list = match self {
            Self::Exclude | Self::Include => &mut scope.excluded,
            Self::Local | Self::Share => &mut scope.local,
        };
        match self {
            Self::Exclude | Self::Local => list.extend(patterns.iter().cloned()),
            Self::Include | Self::Share => list.retain(|pattern| !patterns.contains(pattern)),
        }
        let rest = Vec::from_iter(list.iter().cloned()).join(", ");
        let stays = |name: &&String| match self {
            Self::Exclude | Self::Local => false,
            Self::Include => scope.excludes(name),
            Self::Share => scope.is_local(name),
        };
        match patterns.iter().find(stays) {
            Some(name) => Err(AdminError::conflict(format!(
                "{name:?} would still not be replicated, because it is the site's own user or matches one of the \
                 remaining patterns: {rest}"
            ))),
            None => check(&scope).map(|()| scope),
        }
    }
}

/// Rejects patterns that no name can match, so that a mistake does not go unnoticed.
pub fn check(scope: &SiteScope) -> Result<(), AdminError> {
    let legal = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-' | b'*');
    if let Some(value) = scope.excluded.iter().find(|pattern| pattern.is_empty() || !pattern.bytes().all(legal)) {
        let (what, expected) = ("an excluded bucket".to_owned(), "a bucket name, in which * stands for any text");
        return Err(InvalidInput::Value { what, value: value.clone(), expected }.into());
    }
    scope.local.iter().try_for_each(|pattern| identity::name(pattern).map(drop))
}

pub async fn change(admin: &Admin, edit: ScopeEdit, request: &ScopeRequest) -> Result<ScopeView, AdminError> {
    let link = required_link(admin).await?;
    if link.role != SiteRole::Primary {
        let (role, command) = (SiteState::of(&link), edit.as_str());
        return Err(AdminError::conflict(format!(
            "this site's role is {role}; run `holdfast site {command}` at the primary site, whose lists apply to both"
        )));
    }
    let scope = edit.applied(link.scope.clone(), &request.patterns)?;
    let withdrawn = withdrawn(&link.scope, &scope, &admin.identities().await?, &admin.buckets().await?);
    let changed = replicator(admin)?.set_scope(scope, request.adopt, request.dry_run).await.map_err(failure)?;
    let view = ScopeView { withdrawn, ..changed.into() };
    Ok(match edit {
        ScopeEdit::Exclude | ScopeEdit::Include => view,
        ScopeEdit::Local | ScopeEdit::Share => ScopeView { buckets: Vec::new(), unpaired: Vec::new(), ..view },
    })
}

/// What the scope `before` replicates, and `after` does not.
fn withdrawn(before: &SiteScope, after: &SiteScope, identities: &Identities, buckets: &[Bucket]) -> Vec<String> {
    let Identities { users, groups, roles, .. } = identities;
    let names = (users.keys().map(|name| ("user", name)))
        .chain(groups.keys().map(|name| ("group", name)))
        .chain(roles.keys().map(|name| ("role", name)))
        .chain(identities.named_policies().map(|(name, _)| ("policy", name)));
    let local = names.filter(|(_, name)| after.is_local(name) && !before.is_local(name));
    let excluded = buckets.iter().filter(|it| SiteMember::of(it).is_some() && after.excludes(it.name.as_str()));
    let excluded = excluded.map(|bucket| format!("bucket {}", bucket.name));
    excluded.chain(local.map(|(kind, name)| format!("{kind} {name}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::user::{self, UserSpec};

    fn edited(edit: ScopeEdit, scope: &SiteScope, pattern: &str) -> Result<SiteScope, AdminError> {
        edit.applied(scope.clone(), &[pattern.to_owned()].into())
    }

    #[test]
    fn a_name_is_included_only_by_removing_the_pattern_that_excludes_it() {
        let none = SiteScope::default();
        let scope = edited(ScopeEdit::Exclude, &none, "tmp-*").unwrap();
        let error = edited(ScopeEdit::Include, &scope, "tmp-1").unwrap_err().to_string();
        assert!(error.ends_with("remaining patterns: tmp-*"), "{error}");
        assert_eq!(edited(ScopeEdit::Include, &scope, "tmp-*").unwrap(), none);
        assert_eq!(edited(ScopeEdit::Include, &none, "tmp-*").unwrap(), none, "it can be repeated");
        assert!(edited(ScopeEdit::Share, &none, "holdfast-site").is_err());
        for pattern in ["", "Photos", "a/b"] {
            assert_eq!(edited(ScopeEdit::Exclude, &none, pattern).unwrap_err().status(), 400, "{pattern}");
        }
    }

    #[test]
    fn only_identities_that_become_local_are_named() {
        let mut identities = Identities::default();
        for name in ["ann", "ops-1", "ops-2"] {
            let changes = user::changes(&identities, name, &UserSpec::default()).unwrap();
            identities = identities.change(changes).unwrap();
        }
        let before = edited(ScopeEdit::Local, &SiteScope::default(), "ops-1").unwrap();
        let after = edited(ScopeEdit::Local, &before, "ops-*").unwrap();
        assert_eq!(withdrawn(&before, &after, &identities, &[]), ["user ops-2"]);
    }
}
