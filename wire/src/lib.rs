//! The protocol between gateways and replicas, and the seams that both are built on.
//!
//! This crate depends on neither the S3 library nor the Raft library. From the bottom up: [`seam`] (network, clock,
//! randomness); [`id`] and [`placement`] (names and key placement); [`object`], [`bucket`], [`encryption`], [`identity`],
//! [`remote`], [`feed`], [`replication`], [`site`] and [`condition`] (records); [`request`] and [`error`] (requests and
//! responses); [`heartbeat`] (replica status); [`context`] (request IDs and tracing); [`frame`], [`handshake`] and
//! [`transport`] (authenticated connections); [`endpoint`] (typed calls); and [`service`] (the trait for a replica, in
//! this process or on another node).

pub mod acl;
pub mod audit;
pub mod awake;
pub mod backoff;
pub mod backup;
pub mod balance;
pub mod bucket;
pub mod bucket_query;
pub mod condition;
pub mod configuration;
pub mod context;
pub mod deleted;
pub mod due;
pub mod encryption;
pub mod endpoint;
pub mod erasure;
pub mod error;
pub mod expiry;
pub mod extents;
pub mod fault;
pub mod feed;
pub mod format;
pub mod frame;
pub mod handover;
pub mod handshake;
pub mod heartbeat;
pub mod histogram;
pub mod history;
pub mod id;
pub mod identity;
pub mod lifecycle;
pub mod lock;
pub mod metrics;
pub mod migration;
pub mod object;
pub mod placement;
pub mod planted;
pub mod pressure;
pub mod protocol_versions;
pub mod race;
pub mod recovery;
pub mod relations;
pub mod remote;
pub mod replication;
pub mod request;
pub mod scrub;
pub mod seam;
pub mod service;
pub mod shared_list;
pub mod site;
pub mod split;
pub mod traffic;
pub mod trailing;
pub mod transport;
pub mod usage;
pub mod worker;
