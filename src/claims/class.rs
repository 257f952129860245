//! A `StorageClass`, which only administrators can create.

use holdfast_wire::history::DAYS_MAX;
use holdfast_wire::id::{BucketName, BucketNameError};
use holdfast_wire::identity::TenantLimits;
use holdfast_wire::usage::Quota;
use serde_json::Value;

use super::claim::text;
use super::problem::quoted;
use super::quota;
use crate::resource::bucket::placement::BucketPlacement;

/// Parameters of Rook's and NooBaa's classes that select a store, and so mean nothing to Holdfast.
const IGNORED: [&str; 4] = ["objectStoreName", "objectStoreNamespace", "region", "bucketclass"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Class {
    pub name: String,
    pub provisioner: String,
    /// Whether `reclaimPolicy` is `Delete`.
    pub deletes: bool,
    /// The parameters, or the mistake in them.
    pub parameters: Result<ClassParameters, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassParameters {
    /// The existing bucket to which every claim gets access.
    pub bucket: Option<String>,
    /// The namespaces that may use the class; all if it is empty.
    pub namespaces: Vec<String>,
    /// The quota of each bucket, which a claim may lower.
    pub limit: Quota,
    /// The limits that the tenant of a namespace gets with a claim, unless it has its own.
    pub tenant_limits: TenantLimits,
    pub versioning: bool,
    pub history_days: Option<u32>,
    pub placement: BucketPlacement,
}

impl Class {
    pub fn parse(object: &Value) -> Option<Self> {
        Some(Self {
            name: object["metadata"]["name"].as_str()?.to_owned(),
            provisioner: text(&object["provisioner"]),
            deletes: object["reclaimPolicy"] == "Delete",
            parameters: ClassParameters::parse(&object["parameters"]),
        })
    }
}

impl ClassParameters {
    fn parse(parameters: &Value) -> Result<Self, String> {
        let mut parsed = Self::default();
        for (key, value) in parameters.as_object().into_iter().flatten() {
            match (key.as_str(), value.as_str().unwrap_or_default()) {
                ("bucketName", name) => {
                    name.parse::<BucketName>().map_err(|_| format!("bucketName is invalid: {BucketNameError}"))?;
                    parsed.bucket = Some(name.to_owned());
                }
                ("namespaces", list) => parsed.namespaces = list.split(',').map(|it| it.trim().to_owned()).collect(),
                ("maxSize" | "maxObjects", value) => {
                    let limit = quota::limit(key, value).map_err(|problem| problem.to_string())?;
                    parsed.limit = quota::lower(parsed.limit, limit);
                }
                ("versioning", value) => {
                    parsed.versioning = value.parse().map_err(|_| "versioning must be true or false")?;
                }
                ("historyDays", value) => {
                    let days = value.parse::<u32>().ok().filter(|days| (1..=DAYS_MAX).contains(days));
                    parsed.history_days = Some(days.ok_or("historyDays must be a number from 1 to 3650")?);
                }
                ("placement", value) => {
                    parsed.placement = BucketPlacement::parse(value).ok_or("placement must be root or key")?;
                }
                (key, _) if IGNORED.contains(&key) => {}
                (key, value) => {
                    let unknown = || format!("the parameter {} is unknown", quoted(key));
                    let limit = quota::tenant_limit(key, value).ok_or_else(unknown)?;
                    parsed.tenant_limits = parsed.tenant_limits.or(limit.map_err(|problem| problem.to_string())?);
                }
            }
        }
        match parsed.bucket {
            Some(_) if parsed.namespaces.is_empty() => {
                Err("bucketName needs the parameter namespaces, which lists those that may use the bucket".to_owned())
            }
            Some(_) if parsed.versioning || !parsed.limit.is_none() => {
                Err("maxSize, maxObjects and versioning cannot be combined with bucketName".to_owned())
            }
            Some(_) if parsed.placement != BucketPlacement::Root => {
                Err("placement cannot be combined with bucketName".to_owned())
            }
            Some(_) if parsed.history_days.is_some() => {
                Err("historyDays cannot be combined with bucketName".to_owned())
            }
            _ => Ok(parsed),
        }
    }
}
