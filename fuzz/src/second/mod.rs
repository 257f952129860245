//! Simple reference implementations, written from the specifications and sharing no code with the product. Fuzz targets
//! and differential tests compare against them.

pub mod chunked;
pub mod dn;
pub mod form;
pub mod http;
pub mod kafka;
pub mod log;
pub mod nats;
pub mod policy;
pub mod reading;
pub mod sigv4;
