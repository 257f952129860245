//! The tiers of the gateway's [body cache](holdfast_gateway_store::cache) other than memory: a directory and Redis. They
//! use files and threads, which the other crates of the gateway must not.

mod folder;
mod redis;

pub use self::folder::FolderTier;
pub use self::redis::RedisTier;
