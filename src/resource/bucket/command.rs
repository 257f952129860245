//! `holdfast bucket`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use holdfast_gateway_iam::policy::{Policy, public};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::BucketSpec;
use super::changes::{ChangesSpec, OFF};
use super::grant::{GrantRequest, PublishRequest};
use super::owner::OwnerSpec;
use super::placement::BucketPlacement;
use super::quota::QuotaSpec;
use crate::command::api::{ApiArgs, encode};
use crate::command::{CommandResult, Program, Run, examples, output};
use crate::resource::explain::readers::BucketReaders;
use crate::resource::history::command::HistoryArgs;
use crate::resource::policy::{self, document};
use crate::resource::tenant::usage::{Grouping, UsageReport};

/// Manage the buckets of all users, with their quotas and access
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast bucket create reports --owner ann",
    "holdfast bucket create registry --placement key",
    "holdfast bucket create photos --standby-of east/photos --key AKIA… --owner ann",
    "holdfast bucket owner reports bob",
    "holdfast bucket allow reports --key AKIA… --read --write",
    "holdfast bucket publish reports --prefix public/",
    "holdfast bucket readers reports",
    "holdfast bucket usage reports",
    "holdfast bucket usage --by tenant",
    "holdfast bucket quota reports --bytes 100GiB",
    "holdfast bucket changes reports --keep 7d",
    "holdfast bucket history reports --days 7",
]))]
pub struct BucketCommand {
    #[command(subcommand)]
    action: BucketAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum BucketAction {
    /// List all buckets
    List,
    /// Show a bucket's owner, versioning, policy and replication role
    Show {
        /// Bucket name
        name: String,
    },
    /// Create a bucket
    Create {
        /// Bucket name
        name: String,
        /// User who owns the bucket [default: the root key]
        #[arg(long, value_name = "USER")]
        owner: Option<String>,
        /// Store the objects in this remote; least-busy selects the cluster with the most spare capacity
        #[arg(long, visible_alias = "remote", value_name = "REMOTE")]
        on: Option<String>,
        /// Attach this existing bucket of the remote instead of creating one
        #[arg(long, visible_alias = "remote-bucket", value_name = "BUCKET", requires = "on")]
        existing: Option<String>,
        /// Create a read-only standby of this bucket in another Holdfast cluster
        #[arg(long, value_name = "REMOTE/BUCKET", requires = "key", conflicts_with = "on")]
        standby_of: Option<String>,
        /// Access key ID in this cluster with which the primary sends; it needs s3:ReplicateObject
        #[arg(long, value_name = "ACCESS-KEY", requires = "standby_of")]
        key: Option<String>,
        /// How keys are spread over the shards, which cannot be changed later [default: root]
        #[arg(long, value_enum, conflicts_with = "on")]
        placement: Option<BucketPlacement>,
    },
    /// Give a bucket to another owner
    Owner {
        /// Bucket name
        name: String,
        /// An existing user, or the root user's access key ID
        user: String,
    },
    /// Delete an empty bucket
    Remove {
        /// Bucket name
        name: String,
    },
    /// Detach a remote bucket from this cluster; its objects stay in the remote
    Release {
        /// Bucket name
        name: String,
    },
    /// Show the number and size of objects in buckets, or the load by tenant or by bucket
    Usage {
        /// Bucket name [default: all buckets]
        name: Option<String>,
        /// Also show the requests, errors and traffic of the last minute, the busiest first
        #[arg(long, value_enum, conflicts_with = "name")]
        by: Option<Grouping>,
    },
    /// Set or show a bucket's quota
    Quota {
        /// Bucket name
        name: String,
        /// Size limit, such as 10GiB or 500MB, or none; incomplete multipart uploads count
        #[arg(long, visible_alias = "max-size", value_name = "SIZE")]
        bytes: Option<String>,
        /// Limit on objects, noncurrent versions and delete markers, or none
        #[arg(long, visible_alias = "max-objects", value_name = "COUNT")]
        objects: Option<String>,
    },
    /// Set or show how long a bucket's changes are kept for `holdfast watch` and other clients that pull them
    Changes {
        /// Bucket name
        name: String,
        /// Keep changes for this long, such as 12h or 7d; the minimum is 10m
        #[arg(long, value_name = "DURATION")]
        keep: Option<String>,
        /// Stop keeping changes; event notifications continue
        #[arg(long, conflicts_with = "keep")]
        off: bool,
    },
    /// Set or show how long a bucket keeps its earlier states for `holdfast rewind`
    History(HistoryArgs),
    /// Grant the user of an access key read or write access to a bucket
    #[command(group = ArgGroup::new("permissions").args(["read", "write"]).multiple(true).required(true))]
    Allow {
        /// Bucket name
        name: String,
        /// Any access key ID of the user
        #[arg(long, value_name = "ACCESS-KEY")]
        key: String,
        /// Allow listing and reading objects
        #[arg(long)]
        read: bool,
        /// Allow writing and deleting objects
        #[arg(long)]
        write: bool,
        /// Revoke these permissions instead
        #[arg(long, visible_alias = "revoke")]
        undo: bool,
    },
    /// Allow anonymous clients to read a bucket's objects, but not to list them
    Publish {
        /// Bucket name
        name: String,
        /// Publish only keys with this prefix
        #[arg(long, value_name = "TEXT")]
        prefix: Option<String>,
        /// Revoke anonymous access instead
        #[arg(long, visible_alias = "revoke")]
        undo: bool,
    },
    /// List the users, groups and roles that can read a bucket, and whether the public can, each with the reason
    Readers {
        /// Bucket name
        name: String,
    },
    /// Print, set or delete a bucket policy
    Policy {
        /// Bucket name
        name: String,
        /// Policy document to set, in IAM JSON, or - for the standard input
        file: Option<PathBuf>,
        /// Delete the bucket policy
        #[arg(long, conflicts_with = "file")]
        remove: bool,
    },
}

impl Run for BucketCommand {
    fn run(self, _: &Program) -> CommandResult {
        let path = |name: &str, rest: &str| format!("/v1/buckets/{}{rest}", encode(name));
        self.api.run(async |api| match self.action {
            BucketAction::List => api.show_pages("/v1/buckets", buckets).await,
            BucketAction::Show { name } => api.show(Method::GET, &path(&name, "")).await,
            BucketAction::Create { name, owner, on, existing, standby_of, key, placement } => {
                let request = BucketSpec { owner, on, existing, standby_of, standby_key: key, placement };
                api.submit(Method::PUT, &path(&name, ""), &request).await
            }
            BucketAction::Owner { name, user } => {
                api.submit(Method::PUT, &path(&name, "/owner"), &OwnerSpec { owner: user }).await
            }
            BucketAction::Remove { name } => api.show(Method::DELETE, &path(&name, "")).await,
            BucketAction::Release { name } => api.show(Method::POST, &path(&name, "/release")).await,
            BucketAction::Usage { by: Some(grouping), .. } => {
                let path = if grouping == Grouping::Tenant { "/v1/usage/tenants" } else { "/v1/usage/buckets" };
                let text = |report: &Value| {
                    UsageReport::deserialize(report).map_or_else(|_| output::plain(report), |it| it.text(grouping))
                };
                api.show_as(path, text).await
            }
            BucketAction::Usage { name: Some(name), .. } if !name.is_empty() => {
                api.show(Method::GET, &path(&name, "/usage")).await
            }
            BucketAction::Usage { .. } => api.show_pages("/v1/usage", output::plain).await,
            BucketAction::Quota { name, bytes, objects } => {
                let request = QuotaSpec { bytes: bytes.map(Value::String), objects: objects.map(Value::String) };
                api.submit(Method::PUT, &path(&name, "/quota"), &request).await
            }
            BucketAction::Changes { name, keep, off } => match keep.or(off.then(|| OFF.to_owned())) {
                Some(keep) => api.submit(Method::PUT, &path(&name, "/changes"), &ChangesSpec { keep }).await,
                None => api.show(Method::GET, &path(&name, "/changes")).await,
            },
            BucketAction::History(history) => history.run(api).await,
            BucketAction::Allow { name, key, read, write, undo } => {
                api.submit(Method::POST, &path(&name, "/allow"), &GrantRequest { key, read, write, undo }).await
            }
            BucketAction::Publish { name, prefix, undo } => {
                let request = PublishRequest { prefix: prefix.unwrap_or_default(), undo };
                api.submit(Method::POST, &path(&name, "/publish"), &request).await
            }
            BucketAction::Readers { name } => {
                let text = |readers: &Value| {
                    BucketReaders::deserialize(readers).map_or_else(|_| output::plain(readers), |it| it.text())
                };
                api.show_as(&path(&name, "/readers"), text).await
            }
            BucketAction::Policy { name, remove: true, .. } => api.show(Method::DELETE, &path(&name, "/policy")).await,
            BucketAction::Policy { name, file: Some(file), .. } => {
                policy::command::set(api, &path(&name, "/policy"), &file).await
            }
            BucketAction::Policy { name, file: None, .. } => policy::command::show(api, &path(&name, "/policy")).await,
        })
    }
}

fn buckets(buckets: &Value) -> String {
    output::records(&document::list(buckets).iter().map(row).collect::<Vec<_>>())
}

/// A bucket's row, which summarizes who has access instead of showing the policy.
fn row(bucket: &Value) -> Value {
    let name = bucket["name"].as_str().unwrap_or_default();
    let access = match &bucket["policy"] {
        Value::Null => "owner",
        policy if Policy::bucket(&policy.to_string(), name).is_ok_and(|policy| public::is_public(&policy)) => "public",
        _ => "by policy",
    };
    let mut row = bucket.clone();
    if let Some(row) = row.as_object_mut() {
        row.remove("policy");
        row.insert("access".to_owned(), json!(access));
    }
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_listed_with_their_access() {
        let policy = |principal: &str| {
            let (action, resource) = ("s3:GetObject", "arn:aws:s3:::b/*");
            json!({ "Statement": { "Effect": "Allow", "Principal": principal, "Action": action, "Resource": resource } })
        };
        let named = |policy: Value| json!({ "name": "b", "policy": policy });
        let mut ann = policy("*");
        ann["Statement"]["Principal"] = json!({ "AWS": "arn:aws:iam:::user/ann" });
        let buckets = json!([named(Value::Null), named(policy("*")), named(ann)]);
        assert_eq!(super::buckets(&buckets), "NAME  ACCESS\nb     owner\nb     public\nb     by policy\n");
    }
}
