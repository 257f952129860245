//! The reasons why a process cannot start.

use holdfast_gateway::auth::KeyError;
use holdfast_gateway::http::GatewayError;
use holdfast_replica::index::engine::EngineError;
use holdfast_replica::node::NodeError;
use holdfast_replica::node::format::FormatError;

use super::sockets::BindError;
use crate::master_keys::KmsTrustError;
use crate::text::TextFileError;
use crate::tls::TlsError;

/// A startup error. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The data directory cannot be created.
    #[error("data directory {}: {error}", path.display())]
    Data { path: std::path::PathBuf, error: std::io::Error },
    #[error("data directory {}: {error}", path.display())]
    Index { path: std::path::PathBuf, error: EngineError },
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Gateway(#[from] GatewayError),
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The CA bundle for identity providers is invalid.
    #[error("oidc-ca: {0}")]
    Authorities(#[from] TlsError),
    #[error(transparent)]
    Kms(#[from] KmsTrustError),
    #[error("provision: {0}")]
    Provision(#[from] TextFileError),
    #[error("audit log {}: {error}", path.display())]
    Audit { path: std::path::PathBuf, error: std::io::Error },
}
