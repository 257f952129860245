//! Serves the clients that read a bucket's change feed themselves. [`watch`] authorizes a request, which [`pull`]
//! answers with a page and [`listen`] with a stream.

#[cfg(test)]
pub mod fixtures;
pub mod listen;
pub mod pull;
pub mod watch;
