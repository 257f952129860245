//! The worker that takes claims from the backlog, and moves each to its goal or reports why it cannot.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::id::GroupId;
use http::StatusCode;
use tokio::time::Instant;

use super::backlog::Job;
use super::claim::{ClaimId, Phase};
use super::execute::Subject;
use super::goal::Goal;
use super::kubernetes::core_path;
use super::observe::{self, AttemptError};
use super::plan::{self, ClaimStep, Outputs, RecordStep, Step};
use super::problem::{Problem, Remedy};
use super::record::Record;
use super::{Claims, manifest};
use crate::admin::{Admin, AdminError};
use crate::text::timestamp;

/// The number of claims that are served at a time.
const BATCH_SIZE: usize = 8;
/// Twice the steps of the longest way to a goal.
const STEPS_MAX: usize = 24;
/// How often a standby at which claims wait checks whether it has been promoted, and a failed check of keys is repeated.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const QUORUM_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub struct Provisioner {
    claims: Arc<Claims>,
    admin: Admin,
}

impl Provisioner {
    pub fn new(claims: Arc<Claims>, admin: Admin) -> Self {
        Self { claims, admin }
    }

    async fn serve(&self, job: Job, activity: &Activity) {
        let id = &job.claim;
        let remedy = match self.converge(id).await {
            Ok(None) => return,
            Ok(Some(problem)) => {
                let is_warning = !matches!(problem, Problem::Emptying(_));
                self.report(id, is_warning, problem.reason(), &problem.to_string()).await;
                problem.remedy()
            }
            // The object has changed since it was read.
            Err(AttemptError::Kubernetes(error)) if error.is(StatusCode::CONFLICT) => Remedy::Retry,
            Err(error) => {
                tracing::warn!(namespace = id.namespace, claim = id.name, %error, "failed to serve a claim; will retry");
                activity.failed(format!("{}/{}: {error}", id.namespace, id.name));
                self.claims.backlog.lock().count_error();
                self.report(id, true, "ProvisioningFailed", &format!("{error}; will retry")).await;
                Remedy::Retry
            }
        };
        self.claims.backlog.lock().postpone(job, remedy, Instant::now());
    }

    /// Takes steps until the claim has reached its goal or has a problem.
    async fn converge(&self, id: &ClaimId) -> Result<Option<Problem>, AttemptError> {
        let (claims, admin) = (&*self.claims, &self.admin);
        // A dry run passes through admission webhooks and the audit log of Kubernetes, so it is made only once.
        let mut outputs: Option<Outputs> = None;
        for _ in 0..STEPS_MAX {
            let (claim, goal) = observe::goal(claims, admin, id).await?;
            let (decision, record) = match (goal, &claim) {
                (Goal::Ignore, _) | (Goal::Bind(..), None) => return Ok(None),
                (Goal::Refuse(problem), _) => (Err(problem), None),
                (Goal::Identify(record), _) => (Ok(Some(Step::Record(RecordStep::NoteClaim))), Some(record)),
                (Goal::Discard(record), _) => (Ok(plan::discard(&record)), Some(record)),
                (Goal::Bind(record, quota), Some(claim)) => {
                    let known = match outputs {
                        Some(known) => known,
                        None => *outputs.insert(self.check_outputs(&record).await?),
                    };
                    let store = observe::store(claims, admin, id, Some(&record)).await?;
                    (plan::bind(claim, &claims.config.label(), &record, quota, &store, known), Some(record))
                }
                (Goal::Release(record), claim) => {
                    let store = observe::store(claims, admin, id, record.as_ref()).await?;
                    (plan::release(claim.as_ref(), record.as_ref(), &store), record)
                }
            };
            let subject = Subject { claims, admin, id, claim: claim.as_ref(), record: record.as_ref() };
            let step = match decision {
                Ok(Some(step)) => step,
                Ok(None) => return Ok(None),
                Err(problem) => {
                    let unbound = claim.as_ref().filter(|claim| !claim.is_bound() && !claim.metadata.is_deleting);
                    if let Some(phase) =
                        problem.phase().filter(|it| unbound.is_some_and(|claim| claim.phase != Some(*it)))
                    {
                        subject.execute(Step::Claim(ClaimStep::SetPhase(phase))).await?;
                    }
                    return Ok(Some(problem));
                }
            };
            subject.execute(step).await?;
            tracing::debug!(namespace = id.namespace, claim = id.name, ?step, "took a step for a claim");
            match (step, &mut outputs, &record) {
                (Step::CreateSecret, Some(outputs), _) => outputs.has_secret = Some(true),
                (Step::CreateConfigMap, Some(outputs), _) => outputs.has_config_map = Some(true),
                (Step::Claim(ClaimStep::SetPhase(Phase::Bound)), _, Some(record)) => {
                    self.report(id, false, "Provisioned", &format!("bound to bucket {}", record.bucket)).await;
                }
                _ => {}
            }
        }
        Err(AttemptError::Unsettled)
    }

    /// Tells the tenant if a deleted Secret or ConfigMap would go unnoticed.
    async fn check_outputs(&self, record: &Record) -> Result<Outputs, AttemptError> {
        let outputs = observe::outputs(&self.claims, record).await?;
        for (kind, exists) in [("Secret", outputs.has_secret), ("ConfigMap", outputs.has_config_map)] {
            if exists.is_none() {
                let message = format!(
                    "Kubernetes refuses a new {kind} in this namespace, for example because of a quota; if the claim's \
                     {kind} is missing, remove the cause and change any annotation of the claim"
                );
                self.report(&record.claim, false, "ExistenceNotChecked", &message).await;
            }
        }
        Ok(outputs)
    }

    /// Reports the keys whose claim is gone. No claim is being served meanwhile, so none loses or gets its key.
    async fn check_keys(&self) -> Result<(), AdminError> {
        let keys = observe::claim_keys(&self.admin).await?;
        let orphaned = self.claims.backlog.lock().check_keys(keys, Instant::now());
        for (access_key, user) in orphaned {
            tracing::warn!(
                access_key,
                user,
                "found an access key without a claim in this Kubernetes cluster; unless another cluster has the claim, \
                 revoke it with `holdfast user remove {user}`"
            );
        }
        Ok(())
    }

    /// Creates an Event, unless the claim has it already. A namespace that is being deleted accepts none, so the message
    /// is also logged.
    async fn report(&self, id: &ClaimId, is_warning: bool, reason: &str, message: &str) {
        let time = timestamp::format(self.admin.seams.clock.unix_millis());
        let event = manifest::event(id, is_warning, reason, message, &time);
        let (namespace, claim) = (&id.namespace, &id.name);
        match self.claims.kubernetes.create(&core_path(id, "events"), &event).await {
            Ok(false) => {}
            Ok(true) => tracing::info!(namespace, claim, reason, event = message, "created an Event for a claim"),
            Err(error) => {
                tracing::warn!(namespace, claim, reason, event = message, %error, "failed to create an Event for a claim");
            }
        }
    }
}

impl Worker for Provisioner {
    const NAME: &'static str = "claims";

    fn interval(&self) -> Option<Duration> {
        None
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let this = &*self;
        // Claims wait for the root group together, instead of each failing and backing off.
        if let Err(error) = this.admin.cluster.require_quorum(GroupId::ROOT) {
            activity.progress(format!("waiting: {error}"));
            return Next::After(QUORUM_POLL_INTERVAL);
        }
        let awaits_promotion = this.claims.backlog.lock().awaits_promotion();
        if awaits_promotion {
            match observe::is_following(&this.admin).await {
                Ok(true) => {}
                Ok(false) => this.claims.backlog.lock().promoted(Instant::now()),
                Err(error) => activity.failed(error),
            }
        }
        let mut batch = Vec::new();
        while batch.len() < BATCH_SIZE {
            let Some(job) = this.claims.backlog.lock().take(Instant::now()) else { break };
            batch.push(this.serve(job, activity).boxed());
        }
        join_all(batch).await;

        let is_key_check_due = this.claims.backlog.lock().is_key_check_due();
        if is_key_check_due && let Err(error) = this.check_keys().await {
            activity.failed(error);
        }

        let (backlog, now) = (this.claims.backlog.lock(), Instant::now());
        let poll = (backlog.awaits_promotion() || backlog.is_key_check_due()).then_some(POLL_INTERVAL);
        let due = backlog.next_due().map(|due| due.saturating_duration_since(now));
        poll.into_iter().chain(due).min().map_or(Next::Interval, Next::After)
    }

    async fn wait(&mut self) {
        self.claims.changed.notified().await;
    }
}
