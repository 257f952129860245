//! What S3 specifies, apart from any caller or store: operations, documents and their limits, bodies, checksums,
//! signatures and errors. The lowest crate of the gateway.

pub mod body;
pub mod checksum;
pub mod document;
pub mod document_limits;
pub mod error;
pub mod error_xml;
#[cfg(any(test, feature = "fixtures"))]
pub mod fixtures;
pub mod header;
pub mod limits;
pub mod minio_extension;
pub mod operation;
pub mod query;
pub mod refusal;
pub mod secret;
pub mod sigv4;
pub mod throughput;
pub mod wording;
pub mod xml;
