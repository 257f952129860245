//! The changes that a process makes to its cluster once it has started. Each is retried until the cluster is available.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_gateway::audit::{AuditRecord, AuditSink};
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_wire::acl::Acl;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use holdfast_wire::placement::Placement;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::request::RootRefusal;
use holdfast_wire::site::SiteRefusal;

use crate::admin::{Admin, AdminError};
use crate::resource::provision::Provision;
use crate::resource::provision::apply::{self, ApplyMode};
use crate::resource::{key, remote};

/// Retry delay for creating a default bucket.
const BUCKET_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Retry delay for applying the provisioning file.
const PROVISION_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Retry delay for provisioning after a remote store has failed.
const REMOTE_RETRY_DELAY: Duration = Duration::from_secs(10);

/// The worker that re-encrypts keys from the previous cluster secret to the current one.
pub(super) struct KeyRenewal(pub Admin);

impl Worker for KeyRenewal {
    const NAME: &'static str = "key-renewal";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        None
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let admin = &self.0;
        let renewed = async { Ok(key::reencrypt(admin).await? | remote::reencrypt(admin).await?) };
        match renewed.await {
            Ok(false) => {}
            Ok(true) => tracing::info!("re-encrypted all keys with the new cluster secret"),
            Err::<_, AdminError>(error) => {
                tracing::debug!(%error, "failed to re-encrypt keys; will retry");
                activity.failed(error);
                return Next::After(PROVISION_RETRY_DELAY);
            }
        }
        Next::Stop
    }
}

/// The worker that applies provisioning files in order, each until it succeeds or fails permanently.
pub(super) struct Provisioner {
    pub admin: Admin,
    pub specs: VecDeque<Provision>,
}

impl Worker for Provisioner {
    const NAME: &'static str = "provision";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        None
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let admin = &self.admin;
        let Some(spec) = self.specs.front_mut() else { return Next::Stop };
        let (done, error) = match apply::apply(admin, spec, ApplyMode::Apply).await {
            Ok(applied) => (applied.changed, None),
            Err(AdminError::Partial { done, error }) => (done, Some(*error)),
            Err(error) => (Vec::new(), Some(error)),
        };
        for line in done {
            tracing::info!(what = line, "provisioned");
            admin.audit.record(&AuditRecord {
                time_ms: admin.seams.clock.unix_millis(),
                interface: "admin",
                who: "the configuration",
                who_id: None,
                access_key: None,
                what: "provision",
                resource: &line,
                result: "done",
                status: 200,
                code: None,
                why: None,
                needed: None,
                source: None,
                request_id: "start",
            });
        }
        if let Some(error) = error {
            activity.failed(&error);
            match error {
                AdminError::Operation(_) | AdminError::Contention | AdminError::TimeInDoubt => {
                    return Next::After(PROVISION_RETRY_DELAY);
                }
                AdminError::Remote { .. } => {
                    tracing::warn!(%error, "provisioning failed on a remote store; will retry");
                    spec.drop_identities();
                    return Next::After(REMOTE_RETRY_DELAY);
                }
                _ => tracing::error!(%error, "failed to apply the provisioning file; giving up"),
            }
        }
        self.specs.pop_front();
        Next::Now
    }
}

/// The worker that creates the default buckets.
pub(super) struct DefaultBuckets {
    pub router: Router,
    pub names: Vec<BucketName>,
    pub owner: String,
    pub ownership: Ownership,
}

impl Worker for DefaultBuckets {
    const NAME: &'static str = "default-buckets";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        None
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let documents = Ownership::documents(None, self.ownership, &Acl::private(&self.owner));
        for name in &self.names {
            create_bucket(&self.router, name.clone(), &self.owner, &documents, Some(activity)).await;
        }
        Next::Stop
    }
}

/// Creates a bucket unless it exists, retrying until it does. A worker passes its `activity`, which gets the errors.
pub async fn create_bucket(
    router: &Router,
    name: BucketName,
    owner: &str,
    documents: &[(Document, String)],
    activity: Option<&Activity>,
) {
    loop {
        let settings = (false, documents.to_vec());
        match router.create_bucket(name.clone(), owner.to_owned(), Placement::default(), Vec::new(), settings).await {
            Ok(_) => return tracing::info!(bucket = %name, "created a default bucket"),
            Err(RouteError::Root(RootRefusal::BucketExists(_))) => return,
            Err(RouteError::Root(RootRefusal::Site(SiteRefusal::Follows(SiteRole::Standby | SiteRole::Fenced)))) => {
                return tracing::info!(bucket = %name, "did not create a default bucket; this site is not the primary");
            }
            Err(error) => {
                tracing::debug!(bucket = %name, %error, "failed to create a default bucket; will retry");
                if let Some(activity) = activity {
                    activity.failed(format_args!("{name}: {error}"));
                }
                tokio::time::sleep(BUCKET_RETRY_DELAY).await;
            }
        }
    }
}
