//! Authorization in the console: admin API routes by the permission that they declare, and the permissions that enable
//! a folder's buttons.

use holdfast_gateway::auth::required::ResourceRef;
use holdfast_gateway::auth::{Requester, Rights};
use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway::iam::has_own_denial;
use holdfast_gateway_iam::policy::action::{ADMIN_READ, ADMIN_WRITE};
use serde::Serialize;

use super::reply::ConsoleError;
use crate::admin::route::{Right, RouteRequest, RouteSpec};
use crate::resource::undelete::UndeleteRequest;

/// Authorizes a request to a route; the error names the missing permission.
pub async fn admit(
    rights: &Rights,
    asker: Requester<'_>,
    right: Right,
    ask: &RouteRequest,
) -> Result<(), ConsoleError> {
    let missing = |name: &str| ConsoleError::forbidden(format!("missing permission {name}"));
    let bucket = ResourceRef { bucket: ask.parameter(0), ..ResourceRef::default() };
    match right {
        Right::Read if rights.may_administer(asker, ADMIN_READ) => Ok(()),
        Right::Read => Err(missing(ADMIN_READ)),
        Right::Write if rights.may_administer(asker, ADMIN_WRITE) => Ok(()),
        Right::Rewrite if rights.may_administer(asker, ADMIN_WRITE) => {
            all(rights, asker, &["s3:ListBucket"], bucket, None).await?;
            for action in ["s3:PutObject", "s3:DeleteObject"] {
                if !rights.may_throughout(asker, action, bucket.bucket).await.map_err(|_| ConsoleError::busy())? {
                    return Err(missing(&format!("{action} on every key of {}", bucket.arn())));
                }
            }
            Ok(())
        }
        Right::Write | Right::Rewrite => Err(missing(ADMIN_WRITE)),
        Right::Nobody => Err(ConsoleError::forbidden("this operation is not available in the console")),
        Right::Bucket(actions) => all(rights, asker, actions, bucket, None).await,
        Right::Prefix(actions) => all(rights, asker, actions, bucket, ask.query("prefix").as_deref()).await,
        Right::Keys(actions) => {
            let wish: UndeleteRequest = ask.body().map_err(|error| ConsoleError::bad(error.to_string()))?;
            if wish.prefix.is_some() {
                return Err(ConsoleError::bad(
                    "list the keys instead of a prefix: permissions are checked for each key",
                ));
            }
            for key in &wish.keys {
                let place = ResourceRef { bucket: ask.parameter(0), key, version: None };
                all(rights, asker, actions, place, None).await?;
            }
            Ok(())
        }
    }
}

/// The routes that show or change what the IAM API does.
const IDENTITY_ROUTES: [&str; 7] =
    ["/v1/groups", "/v1/keys", "/v1/ldap/", "/v1/policies", "/v1/provision", "/v1/roles", "/v1/users"];

/// Keeps an administrator from evading a denial of `iam:` actions through the console.
pub fn check_iam_denials(who: &CallerIdentity, route: &RouteSpec) -> Result<(), ConsoleError> {
    let needed = if route.right == Right::Read { ADMIN_READ } else { ADMIN_WRITE };
    if IDENTITY_ROUTES.iter().any(|start| route.path.starts_with(start)) && has_own_denial(who, needed) {
        let message = "a policy denies you some iam: actions, so use the IAM API, which applies it to each request";
        return Err(ConsoleError::forbidden(message));
    }
    Ok(())
}

async fn all(
    rights: &Rights,
    asker: Requester<'_>,
    actions: &'static [&'static str],
    place: ResourceRef<'_>,
    prefix: Option<&str>,
) -> Result<(), ConsoleError> {
    for action in actions {
        if !rights.may(asker, action, place, prefix).await.map_err(|_| ConsoleError::busy())? {
            return Err(ConsoleError::forbidden(format!("missing permission {action} on {}", place.arn())));
        }
    }
    if actions.contains(&"s3:ListBucketVersions") && rights.is_withheld(asker, place.bucket).await {
        return Err(ConsoleError::busy());
    }
    Ok(())
}

/// A user's permissions in a folder, as far as they can be evaluated without an actual request.
#[derive(Debug, Default, Serialize)]
pub struct FolderPermissions {
    list: bool,
    versions: bool,
    read: bool,
    read_version: bool,
    write: bool,
    delete: bool,
    delete_version: bool,
    uploads: bool,
    configure: bool,
}

impl FolderPermissions {
    pub fn lists(&self) -> bool {
        self.list
    }

    /// Removes what a read-only bucket refuses whatever the policies allow.
    pub fn forbid_writes(&mut self) {
        (self.write, self.delete, self.delete_version, self.uploads) = (false, false, false, false);
    }
}

/// Evaluates the user's permissions under `prefix`.
pub async fn folder(
    rights: &Rights,
    asker: Requester<'_>,
    bucket: &str,
    prefix: &str,
) -> Result<FolderPermissions, ConsoleError> {
    // Any key under the prefix will do, because policies usually grant access by prefix.
    let key = format!("{prefix}any");
    let may = async |action, key: &str| {
        let place = ResourceRef { bucket, key, version: None };
        rights.may(asker, action, place, Some(prefix)).await.map_err(|_| ConsoleError::busy())
    };
    Ok(FolderPermissions {
        list: may("s3:ListBucket", "").await?,
        versions: may("s3:ListBucketVersions", "").await?,
        uploads: may("s3:ListBucketMultipartUploads", "").await?,
        configure: may("s3:PutLifecycleConfiguration", "").await?,
        read: may("s3:GetObject", &key).await?,
        read_version: may("s3:GetObjectVersion", &key).await?,
        write: may("s3:PutObject", &key).await?,
        delete: may("s3:DeleteObject", &key).await?,
        delete_version: may("s3:DeleteObjectVersion", &key).await?,
    })
}
