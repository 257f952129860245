//! The work that gateways do in the background on top of the object layer: they deliver events, replicate buckets and
//! whole sites, and migrate buckets.

pub mod feed;
mod jobs;
pub mod migration;
pub mod replication;
pub mod site;
