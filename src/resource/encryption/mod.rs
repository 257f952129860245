//! The master keys of stored objects: [`rewrap`] moves objects to the newest keys, [`status`] counts them by key, and
//! [`verdict`] decides which keys are no longer needed.

pub mod command;
mod report;
mod rewrap;
pub mod routes;
mod status;
mod trial;
mod verdict;
mod writers;

use std::fmt;

use holdfast_gateway_store::encryption::KeyProvider;
use holdfast_wire::encryption::MasterKeyVersion;
use http::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError};

/// A key of the key ring, or one version of a key in the KMS.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct MasterKey {
    pub name: String,
    /// Null for a key of the key ring.
    pub version: Option<u32>,
}

impl From<MasterKeyVersion> for MasterKey {
    fn from(MasterKeyVersion { name, version }: MasterKeyVersion) -> Self {
        Self { name, version }
    }
}

impl fmt::Display for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.version {
            Some(version) => write!(f, "KMS key {} version {version}", self.name),
            None => write!(f, "ring key {}", self.name),
        }
    }
}

fn provider(admin: &Admin) -> Result<&dyn KeyProvider, AdminError> {
    admin.keys.as_deref().ok_or_else(|| {
        AdminError::conflict(
            "this process has no encryption keys: use --admin to select a gateway or server that has the setting \
             encryption-keys or kms-url",
        )
    })
}

fn unavailable(cause: impl fmt::Display) -> AdminError {
    AdminError::Resource { status: StatusCode::SERVICE_UNAVAILABLE, cause: cause.to_string().into() }
}
