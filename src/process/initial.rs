//! The changes that a process makes to its cluster once it has started. Each is retried until the cluster is available.

use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway::audit::{AuditRecord, AuditSink};
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_wire::acl::Acl;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use holdfast_wire::placement::Placement;
use holdfast_wire::request::RootRefusal;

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

/// Re-encrypts keys from the previous cluster secret to the current one, retrying until it succeeds.
pub(super) async fn renew_keys(admin: Admin) {
    loop {
        let renewed = async { Ok(key::reencrypt(&admin).await? | remote::reencrypt(&admin).await?) };
        match renewed.await {
            Ok(false) => return,
            Ok(true) => return tracing::info!("re-encrypted all keys with the new cluster secret"),
            Err::<_, AdminError>(error) => tracing::debug!(%error, "failed to re-encrypt keys; will retry"),
        }
        tokio::time::sleep(PROVISION_RETRY_DELAY).await;
    }
}

/// Applies the provisioning file, retrying until it succeeds or fails permanently.
pub(super) async fn apply_provision(admin: &Admin, spec: Provision) {
    loop {
        let (done, error) = match apply::apply(admin, &spec, ApplyMode::Apply).await {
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
        match error {
            None => return,
            Some(AdminError::Operation(_) | AdminError::Contention) => tokio::time::sleep(PROVISION_RETRY_DELAY).await,
            Some(error @ AdminError::Remote { .. }) => {
                tracing::warn!(%error, "provisioning failed on a remote store; will retry");
                tokio::time::sleep(REMOTE_RETRY_DELAY).await;
            }
            Some(error) => return tracing::error!(%error, "failed to apply the provisioning file; giving up"),
        }
    }
}

/// Creates the default buckets, retrying until each exists.
pub(super) async fn create_buckets(router: Router, names: Vec<BucketName>, owner: String, ownership: Ownership) {
    let documents = Ownership::documents(None, ownership, &Acl::private(&owner));
    for name in names {
        create_bucket(&router, name, &owner, &documents).await;
    }
}

/// Creates a bucket unless it exists, retrying until it does.
pub async fn create_bucket(router: &Router, name: BucketName, owner: &str, documents: &[(Document, String)]) {
    loop {
        let settings = (false, documents.to_vec());
        match router.create_bucket(name.clone(), owner.to_owned(), Placement::default(), Vec::new(), settings).await {
            Ok(_) => return tracing::info!(bucket = %name, "created a default bucket"),
            Err(RouteError::Root(RootRefusal::BucketExists(_))) => return,
            Err(error) => {
                tracing::debug!(bucket = %name, %error, "failed to create a default bucket; will retry");
                tokio::time::sleep(BUCKET_RETRY_DELAY).await;
            }
        }
    }
}
