//! One round of synchronization: looks up every directory user and mapped group, stores what differs, and then renews
//! the deadline after which directory users are refused.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use holdfast_cluster::router::RouteError;
use holdfast_gateway_iam::ldap::{self, LdapEdit, LdapRound};
use holdfast_wire::identity::IdentityChange;

use super::LdapService;
use super::admission::IdentityView;
use super::directory::LdapError;
use super::group_survey::{GroupSurvey, GroupUsage};
use super::survey::Survey;
use crate::audit::AuditRecord;

/// How many users or groups are looked up at once.
const LOOKUPS_MAX: usize = 8;
/// How many users or groups one change of the identities covers.
const BATCH: usize = 200;
/// Fewer users than this may lose access in one round even if they are all that there are.
const SUSPECTS_MIN: usize = 3;
/// The deadline is rewritten only after this fraction of its time, because each change is sent to a standby site.
const RENEWALS_PER_STALE_MAX: u64 = 24;
const ERROR_CHARS_MAX: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoundReport {
    /// The number of users that were looked up.
    pub users: usize,
    /// The number of users whose entry, state or groups have changed.
    pub changed: usize,
    /// The users that could not be looked up, each with the reason. They keep their access until they are stale.
    pub unconfirmed: Vec<(String, String)>,
    /// The mapped groups that match nothing or could not be looked up, each with the reason. They keep their denials.
    pub unconfirmed_groups: Vec<(String, String)>,
}

#[derive(Debug, thiserror::Error)]
pub enum RoundError {
    #[error(transparent)]
    Directory(#[from] LdapError),
    #[error("the identities are unavailable: {0}")]
    Cluster(#[from] RouteError),
    #[error(
        "{suspects} of {users} directory users would lose access or cannot be looked up, so the round was stopped; \
         check one with `holdfast ldap check {example}`, and run `holdfast ldap sync --force` if the directory is right"
    )]
    TooMany { suspects: usize, users: usize, example: String },
}

impl RoundReport {
    /// Describes the users and groups that could not be confirmed, if there are any.
    pub fn problem(&self) -> Option<String> {
        let problems: Vec<String> = [self.user_problem(), self.group_problem()].into_iter().flatten().collect();
        (!problems.is_empty()).then(|| problems.join(". "))
    }

    fn group_problem(&self) -> Option<String> {
        let (name, why) = self.unconfirmed_groups.first()?;
        let groups = match self.unconfirmed_groups.len() {
            1 => format!("the mapped group {name:?} is not confirmed"),
            count => format!("{count} mapped groups are not confirmed, such as {name:?}"),
        };
        Some(format!(
            "{groups}: {why}. Its denials stay in force and keep new users out; correct the directory, or run `holdfast group set NAME --ldap DN` \
             or `holdfast group remove NAME`"
        ))
    }

    fn user_problem(&self) -> Option<String> {
        let ((name, why), count) = (self.unconfirmed.first()?, self.unconfirmed.len());
        Some(format!(
            "{count} of {} directory users could not be looked up, such as {name:?}: {why}. If a person has left, run \
             `holdfast user set NAME --disable`",
            self.users
        ))
    }
}

impl LdapService {
    /// Runs a round, and records its outcome. With `force`, it may take the access of most users.
    pub async fn synchronize(&self, force: bool) -> Result<RoundReport, RoundError> {
        let started_ms = self.keyring.now_ms();
        let outcome = self.run_round(force).await;
        let error = outcome.as_ref().map_or_else(|error| Some(error.to_string()), |(report, _)| report.problem());
        let error: Option<String> = error.map(|text| text.chars().take(ERROR_CHARS_MAX).collect());
        let covers_all = outcome.as_ref().is_ok_and(|(_, was_primary)| *was_primary);
        let conclude = |view: &IdentityView| {
            let (now, last) = (&view.now, ldap::round(&view.now).unwrap_or_default());
            let completed_ms = if error.is_none() { Some(view.now_ms) } else { last.completed_ms };
            let round = LdapRound { started_ms: last.started_ms, completed_ms, error: error.clone() };
            let (until_ms, slack_ms) = (started_ms + view.stale_max_ms, view.stale_max_ms / RENEWALS_PER_STALE_MAX);
            let is_due = ldap::valid_until_ms(now).is_none_or(|stored| stored.abs_diff(until_ms) >= slack_ms);
            let renewal = ldap::set_valid_until(now, until_ms).filter(|_| is_due && covers_all && view.is_primary());
            (Vec::from_iter(ldap::set_round(now, &round).into_iter().chain(renewal)), last.error != error)
        };
        let recorded = self.change(conclude).await;
        if let (Ok(true), Some(error)) = (&recorded, error) {
            let record = self.audit_record("Synchronize", "", Some(error));
            self.audit(&AuditRecord { result: "failed", status: 503, ..record });
        }
        let (report, _) = outcome?;
        recorded?;
        Ok(report)
    }

    /// Also returns whether the site was the primary throughout, and has therefore updated every user.
    async fn run_round(&self, force: bool) -> Result<(RoundReport, bool), RoundError> {
        let view = self.view().await?;
        let lookup = self.lookup().await?;
        lookup.check_bases().await?;
        let mut names = ldap::user_names(&view.now);
        names.retain(|name| view.manages(name));
        let lookups = stream::iter(names).map(|name| Survey::of(&lookup, &view, name)).buffered(LOOKUPS_MAX).boxed();
        let surveys: Vec<Option<Survey>> = lookups.try_collect().await?;
        let mut surveys: Vec<Survey> = surveys.into_iter().flatten().collect();

        let usage = GroupUsage::of(&view, &surveys);
        let mut mappings = ldap::mappings(&view.now);
        mappings.retain(|name, _| view.manages(name));
        let lookups = stream::iter(mappings)
            .map(|(name, mapping)| GroupSurvey::of(&lookup, &usage, name, mapping))
            .buffered(LOOKUPS_MAX)
            .boxed();
        let groups: Vec<GroupSurvey> = lookups.try_collect().await?;
        drop(lookup);

        let stop = too_many(&surveys, &groups).filter(|_| !force);
        if stop.is_some() {
            surveys.retain(Survey::is_disabled);
        }
        let (mut changed, mut was_primary) = (0, view.is_primary());
        for batch in surveys.chunks(BATCH) {
            let (count, is_primary) = self.store_batch(batch).await?;
            (changed, was_primary) = (changed + count, was_primary && is_primary);
        }
        if let Some(error) = stop {
            return Err(error);
        }

        // A suspended group grants again only after those who have left it are out.
        let certain = surveys.iter().filter(|survey| survey.doubt().is_none());
        let surveyed: BTreeSet<&str> = certain.map(|survey| survey.name.as_str()).collect();
        for batch in groups.chunks(BATCH) {
            was_primary &= self.store_groups(batch, &surveyed).await?;
        }

        let unconfirmed = surveys.iter().filter_map(|it| Some((it.name.clone(), it.doubt()?.to_owned()))).collect();
        let unconfirmed_groups =
            groups.iter().filter_map(|it| Some((it.name.clone(), it.doubt()?.to_owned()))).collect();
        Ok((RoundReport { users: surveys.len(), changed, unconfirmed, unconfirmed_groups }, was_primary))
    }

    /// Returns whether the site is the primary.
    async fn store_groups(&self, batch: &[GroupSurvey], surveyed: &BTreeSet<&str>) -> Result<bool, RouteError> {
        let decide = |view: &IdentityView| {
            let changes: Vec<Vec<IdentityChange>> = batch.iter().map(|survey| survey.changes(view, surveyed)).collect();
            let are_changed: Vec<bool> = changes.iter().map(|changes| !changes.is_empty()).collect();
            (changes.concat(), (are_changed, view.is_primary()))
        };
        let (are_changed, is_primary) = self.change(decide).await?;

        for (survey, _) in batch.iter().zip(are_changed).filter(|(_, is_changed)| *is_changed) {
            self.audit(&self.audit_record("UpdateGroup", &survey.name, Some(survey.describe())));
        }
        Ok(is_primary)
    }

    /// Returns the number of changed users, and whether the site is the primary.
    async fn store_batch(&self, batch: &[Survey]) -> Result<(usize, bool), RouteError> {
        let decide = |view: &IdentityView| {
            let mut edit = LdapEdit::new(&view.now);
            let phrases: Vec<Vec<String>> = batch.iter().map(|survey| survey.apply(view, &mut edit)).collect();
            (edit.finish(), (phrases, view.is_primary()))
        };
        let (phrases, is_primary) = self.change(decide).await?;
        let mut changed = 0;
        for (survey, phrases) in batch.iter().zip(phrases).filter(|(_, phrases)| !phrases.is_empty()) {
            self.audit(&self.audit_record("UpdateUser", &survey.name, Some(phrases.join("; "))));
            changed += 1;
        }
        Ok((changed, is_primary))
    }
}

/// If most users seem to have left at once, the settings or the service account's permissions are probably wrong.
fn too_many(surveys: &[Survey], groups: &[GroupSurvey]) -> Option<RoundError> {
    let lost: BTreeSet<&str> = groups.iter().filter(|group| group.is_lost()).map(|group| group.name.as_str()).collect();
    let users = surveys.iter().filter(|survey| survey.has_access).count();
    let suspects: Vec<&Survey> = surveys.iter().filter(|survey| survey.is_suspect(&lost)).collect();
    let (example, suspects) = (suspects.first()?.name.clone(), suspects.len());
    (suspects >= SUSPECTS_MIN && 2 * suspects > users).then_some(RoundError::TooMany { suspects, users, example })
}
