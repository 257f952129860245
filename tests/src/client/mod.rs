//! S3 clients: the AWS SDK ([`sdk`]), and a lightweight client ([`raw`]) that signs its own requests ([`sign`]) and
//! reports exactly what is known about an outcome. [`meanwhile`] uses it to measure latency.

pub mod checked;
pub mod chunked;
pub mod form;
pub mod meanwhile;
pub mod plain;
pub mod raw;
pub mod retries;
pub mod sdk;
pub mod sign;
pub mod xml;
