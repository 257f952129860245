//! The benchmarks. [`load`] generates requests for a [`subject`], [`meter`] measures its processes and [`report`]
//! prints the results. [`floor`] and [`least`] measure the machine's baselines. The comparisons are with another build
//! ([`compare`]), other stores ([`peers`]), more data ([`scale`], [`blobs`], [`identities`], [`sites`]), caches ([`cache`]),
//! notifications ([`events`]), fragments ([`erasure`]), SSE-KMS ([`kms`]) and a second site ([`replication`]).
//! [`rebuild`] compares clusters of several sizes that have lost a disk, and [`rewind`] buckets with and without a history.
//! [`folder`] compares clusters that take writes into one folder. [`training`] measures nothing.

pub mod blobs;
pub mod cache;
pub mod compare;
pub mod erasure;
pub mod events;
pub mod floor;
pub mod folder;
pub mod identities;
pub mod kms;
pub mod least;
pub mod load;
pub mod meter;
mod paced;
pub mod peers;
pub mod rebuild;
pub mod replication;
pub mod report;
pub mod rewind;
pub mod scale;
pub mod sites;
pub mod subject;
mod throttled;
pub mod training;
pub mod used;

pub type Measured<T> = Result<T, Box<dyn std::error::Error>>;
