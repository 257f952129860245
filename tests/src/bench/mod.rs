//! The parts of the load generator: the load itself ([`load`]) on an S3 ([`subject`]), what processes cost ([`meter`]) and the table
//! of that ([`report`]); what the machine can do at best ([`floor`]), and what a request must cost there ([`least`]). Figures: beside
//! another build ([`compare`]), beside other stores ([`peers`]), as a cluster fills ([`scale`]), with caches ([`cache`]).

pub mod cache;
pub mod compare;
pub mod floor;
pub mod least;
pub mod load;
pub mod meter;
pub mod peers;
pub mod report;
pub mod scale;
pub mod subject;
pub mod used;

/// What a measurement gives.
pub type Measured<T> = Result<T, Box<dyn std::error::Error>>;
