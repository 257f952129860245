//! Website configurations, and the URLs in them.

pub mod location;
pub mod validate;
