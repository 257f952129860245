//! S3 gateway: speaks S3 to clients and `holdfast-wire` to replicas. Stateless.

pub mod access_log;
pub mod audit;
pub mod auth;
pub mod body;
mod breaker;
pub mod cache;
pub mod call;
pub mod checksum;
pub mod document_limits;
pub mod error;
pub mod feed;

pub mod form;
pub mod front;
pub mod guard;
pub mod header;
pub mod http;
mod jobs;
pub mod kms;
pub mod limits;
pub mod metrics;
pub mod migrate;
pub mod minio;
pub mod operation;
pub mod outbound;
pub mod ownership;
pub mod policy;
pub mod public_access;
pub mod replicate;
pub mod rewrap;
pub mod store;

pub mod s3;
pub mod s3s;
pub mod sampling;
pub mod seal;
pub mod sts;
pub mod throughput;
pub mod trace;
pub mod website;
pub mod xml;
