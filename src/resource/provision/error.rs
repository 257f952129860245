//! Mistakes in a provision file.

use crate::admin::AdminError;

#[derive(Debug, thiserror::Error)]
pub enum ProvisionError {
    #[error("{what} {name:?} needs {element} or {element}_file")]
    Incomplete { what: &'static str, name: String, element: &'static str },
    #[error("bucket {0:?} is a remote bucket: configure its versioning, quota and lifecycle rules in the remote")]
    RemoteBucket(String),
    #[error("bucket {0:?} sets `existing`, so `on` must name the remote that has it")]
    NoRemote(String),
}

impl From<ProvisionError> for AdminError {
    fn from(error: ProvisionError) -> Self {
        Self::invalid(error)
    }
}
