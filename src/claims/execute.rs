//! Carries out one step. Changes in Kubernetes are conditional on the version that was read, and changes in Holdfast go
//! through `crate::resource` and into the audit log.

use holdfast_gateway::audit::{self, AuditRecord, AuditSink};
use holdfast_gateway_iam::records;
use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::history::HistoryChange;
use holdfast_wire::identity::{Identities, IdentityChange};
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::claim::{Claim, ClaimId, FINALIZER, LABEL, Metadata};
use super::kubernetes::{Kind, KubernetesError, claim_path, core_path};
use super::observe::{AttemptError, stores_tenants};
use super::plan::{BucketStep, ClaimStep, RecordStep, Step};
use super::record::Record;
use super::{Claims, access, manifest};
use crate::admin::{Admin, AdminError};
use crate::resource::key::KeyUpdate;
use crate::resource::lifecycle::emptying::emptying_rules;
use crate::resource::policy::PolicySpec;
use crate::resource::principal::{self, Principal};
use crate::resource::user::UserSpec;
use crate::resource::{bucket, history, key, policy, user};

/// The objects from which a step was decided.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    pub claims: &'a Claims,
    pub admin: &'a Admin,
    pub id: &'a ClaimId,
    pub claim: Option<&'a Claim>,
    pub record: Option<&'a Record>,
}

impl Subject<'_> {
    pub async fn execute(&self, step: Step) -> Result<(), AttemptError> {
        let Self { claims, admin, id, .. } = *self;
        let user = access::user(id);
        match (step, self.claim, self.record) {
            (Step::Claim(step), Some(claim), _) => self.change_claim(step, claim).await?,
            (Step::Record(step), _, Some(record)) => self.change_record(step, record).await?,
            (Step::Bucket(step), _, Some(record)) => {
                self.audited(bucket_action(step), &record.bucket, change_bucket(admin, step, record).await)?;
            }
            (Step::CreateUser, _, Some(record)) => {
                let secret = key::generate(admin, &user).secret_key;
                let created = admin.change_identities(|now| user_changes(admin, now, record, &secret)).await;
                self.audited("key create", &user, created)?;
            }
            (Step::AssignTenant, ..) => {
                let tenant = access::tenant(id);
                let assign = |now: &Identities| {
                    now.assign_tenant(&user, Some(&tenant)).filter(|_| now.users.contains_key(&user))
                };
                self.audited("user set", &user, admin.change_identities(|now| Ok(Vec::from_iter(assign(now)))).await)?;
            }
            (Step::RemoveUser, ..) => {
                self.audited("user remove", &user, principal::remove(admin, Principal::User(&user)).await)?;
            }
            (Step::RemovePolicy, ..) => {
                let removed = admin.change_identities(|_| Ok(vec![IdentityChange::Policy(user.clone(), None)])).await;
                self.audited("policy remove", &user, removed)?;
            }
            (Step::CreateSecret, ..) => {
                let secret = manifest::secret(&claims.config, id, &access::key_id(id), &secret_key(admin, id).await?);
                claims.kubernetes.call(Method::POST, &core_path(id, "secrets"), Some(&secret)).await?;
            }
            (Step::CreateConfigMap, _, Some(record)) => {
                let config_map = manifest::config_map(&claims.config, record, &admin.region);
                claims.kubernetes.call(Method::POST, &core_path(id, "configmaps"), Some(&config_map)).await?;
            }
            _ => return Err(AttemptError::Unsettled),
        }
        Ok(())
    }

    async fn change_claim(&self, step: ClaimStep, claim: &Claim) -> Result<(), KubernetesError> {
        let (mut path, metadata) = (claim_path(self.id), &claim.metadata);
        let patch = match step {
            ClaimStep::Accept => {
                let finalizers = [other_finalizers(metadata), vec![FINALIZER]].concat();
                json!({ "metadata": { "finalizers": finalizers, "labels": { LABEL: self.claims.config.label() } } })
            }
            ClaimStep::Link => {
                let mut spec = json!({ "objectBucketName": self.record.map(|record| &record.name) });
                // NooBaa's CRD makes a bucket name immutable.
                if claim.bucket.is_empty() {
                    spec["bucketName"] = json!(self.record.map(|record| &record.bucket));
                }
                json!({ "spec": spec })
            }
            ClaimStep::SetPhase(phase) => {
                path += "/status";
                json!({ "status": { "phase": phase.as_str() } })
            }
            ClaimStep::RemoveFinalizer => json!({ "metadata": { "finalizers": other_finalizers(metadata) } }),
        };
        self.patch(&path, metadata, patch).await
    }

    async fn change_record(&self, step: RecordStep, record: &Record) -> Result<(), KubernetesError> {
        let Claims { config, kubernetes, .. } = self.claims;
        let mut path = format!("{}/{}", Kind::Records.path(), record.name);
        let metadata = record.metadata.clone().unwrap_or_default();
        let patch = match step {
            RecordStep::Create => {
                let object = manifest::object_bucket(config, record, &self.admin.region);
                return kubernetes.call(Method::POST, &Kind::Records.path(), Some(&object)).await.map(drop);
            }
            RecordStep::Delete => {
                let options = json!({ "preconditions": { "resourceVersion": metadata.resource_version } });
                return kubernetes.call(Method::DELETE, &path, Some(&options)).await.map(drop);
            }
            RecordStep::NoteClaim => json!({ "spec": { "additionalState": record.state() } }),
            RecordStep::NoteQuota(applied) => {
                let state = Record { applied, ..record.clone() }.state();
                json!({ "spec": { "additionalState": state } })
            }
            RecordStep::SetPhase(phase) => {
                path += "/status";
                json!({ "status": { "phase": phase.as_str() } })
            }
            RecordStep::RemoveFinalizer => json!({ "metadata": { "finalizers": other_finalizers(&metadata) } }),
        };
        self.patch(&path, &metadata, patch).await
    }

    async fn patch(&self, path: &str, read: &Metadata, mut patch: Value) -> Result<(), KubernetesError> {
        patch["metadata"]["resourceVersion"] = read.resource_version.as_str().into();
        self.claims.kubernetes.call(Method::PATCH, path, Some(&patch)).await.map(drop)
    }

    fn audited<T>(&self, what: &str, resource: &str, outcome: Result<T, AdminError>) -> Result<(), AdminError> {
        let status = outcome.as_ref().map_or_else(AdminError::status, |_| StatusCode::OK);
        self.admin.audit.record(&AuditRecord {
            time_ms: self.admin.seams.clock.unix_millis(),
            interface: "admin",
            who: &format!("claim {}/{}", self.id.namespace, self.id.name),
            who_id: Some(self.id.uid.clone()),
            access_key: None,
            what,
            resource,
            result: audit::result(status),
            status: status.as_u16(),
            code: None,
            why: outcome.as_ref().err().map(AdminError::to_string),
            needed: None,
            source: None,
            request_id: &format!("{:016X}", self.admin.seams.random.next_u128() as u64),
        });
        outcome.map(drop)
    }
}

fn other_finalizers(metadata: &Metadata) -> Vec<&str> {
    metadata.finalizers.iter().map(String::as_str).filter(|name| *name != FINALIZER).collect()
}

/// The name of a step in the audit log.
fn bucket_action(step: BucketStep) -> &'static str {
    match step {
        BucketStep::Create => "bucket create",
        BucketStep::Grant => "bucket allow",
        BucketStep::EnableVersioning => "bucket versioning",
        BucketStep::StartHistory(_) => "bucket history",
        BucketStep::SetQuota(_) => "bucket quota",
        BucketStep::StartEmptying => "bucket empty",
        BucketStep::StopEmptying => "bucket keep",
        BucketStep::Delete => "bucket remove",
    }
}

async fn change_bucket(admin: &Admin, step: BucketStep, record: &Record) -> Result<(), AdminError> {
    let name = record.bucket.as_str();
    let change = match step {
        BucketStep::Create => {
            let (owner, policy) = (access::owner(&record.claim), access::with_grant(None, record));
            let found =
                bucket::create_with(admin, name, &owner, record.placement, Some((Document::Policy, policy))).await?;
            return match found.owner == owner {
                true => Ok(()),
                false => Err(AdminError::conflict(format!("bucket {name} already exists"))),
            };
        }
        BucketStep::Grant => {
            return bucket::policy::edit(admin, name, |policy| Some(access::with_grant(policy, record)))
                .await
                .map(drop);
        }
        BucketStep::StartHistory(days) => {
            let window = history::window(admin, days)?;
            return history::change(admin, name, HistoryChange::Extend(window)).await.map(drop);
        }
        BucketStep::Delete => return bucket::delete(admin, name).await,
        BucketStep::EnableVersioning => BucketChange::Versioning(Versioning::Enabled),
        BucketStep::SetQuota(quota) => BucketChange::Quota(Some(quota).filter(|quota| !quota.is_none())),
        // The name may have passed to another bucket since it was read.
        BucketStep::StartEmptying => {
            BucketChange::LifecycleOfOwner { owner: access::owner(&record.claim), lifecycle: emptying_rules()? }
        }
        BucketStep::StopEmptying => BucketChange::Lifecycle(None),
    };
    admin.change_bucket(name, change).await.map(drop)
}

/// An existing user stays as it is, because an operator may have disabled it or attached more policies.
fn user_changes(
    admin: &Admin,
    now: &Identities,
    record: &Record,
    secret: &str,
) -> Result<Vec<IdentityChange>, AdminError> {
    let (name, key_id, mut changes) = (access::user(&record.claim), access::key_id(&record.claim), Vec::new());
    if !now.users.contains_key(&name) {
        changes.extend(policy::changes(now, &name, &PolicySpec { document: access::user_policy(record) })?);
        let spec = UserSpec { policies: Some([name.clone()].into()), ..UserSpec::default() };
        changes.extend(user::changes(now, &name, &spec)?);

        // Before the cluster is finalized, a class with limits is refused rather than served without them.
        if stores_tenants(admin) || !record.tenant_limits.is_none() {
            let tenant = access::tenant(&record.claim);
            changes.extend(now.assign_tenant(&name, Some(&tenant)));
            changes.extend(now.limit_tenant(&tenant, now.tenant_limits(&tenant).or(record.tenant_limits)));
        }
    }
    if !now.keys.contains_key(&key_id) {
        let update = KeyUpdate { user: Some(&name), secret: Some(secret), ..KeyUpdate::default() };
        changes.extend(key::changes(admin, now, &key_id, update)?);
    }
    Ok(changes)
}

/// The secret of the claim's key. It is stored before the Secret is created, so every attempt delivers the same one.
async fn secret_key(admin: &Admin, id: &ClaimId) -> Result<String, AttemptError> {
    let (now, key_id) = (admin.identities().await?, access::key_id(id));
    let key = now.keys.get(&key_id).filter(|key| key.user == access::user(id));
    let secret = key.and_then(|key| admin.seal.open(&records::context_of(&now, &key_id), &key.sealed).ok());
    secret.and_then(|secret| String::from_utf8(secret).ok()).ok_or(AttemptError::UnusableKey)
}
