//! The S3 gateway: speaks S3 to clients and `holdfast-wire` to replicas. Stateless.
//!
//! This is the top of five crates, each of which uses only those below it:
//!
//! ```text
//! gateway            listeners, authentication, S3 and STS handlers, websites
//! gateway/sync       events, replication, migration
//! gateway/store      the object layer: local, remote and migrating buckets, encryption, the cache
//! gateway/iam        policies, ACLs, ownership
//! gateway/protocol   operations, documents, limits, checksums, errors
//! ```

pub mod access_log;
pub mod admission;
pub mod assembly;
pub mod audit;
pub mod auth;
pub mod call;
mod feed;
pub mod form;
pub mod front;
pub mod guard;
pub mod http;
pub mod iam;
pub mod ldap;
pub mod metrics;
pub mod minio;
pub mod query_api;
pub mod region;
pub mod s3;
pub mod s3s;
pub mod sampling;
pub mod sts;
pub mod trace;
pub mod website;
