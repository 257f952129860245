//! Master keys in the transit engine of Vault or OpenBao.
//!
//! ```text
//! KMS key ──encrypts─▶ bucket key ──wraps─▶ object's data key
//! (never leaves)       (cached here, and stored encrypted in the record of every object)
//!
//! KmsKeys ─▶ BucketKeys ─▶ KeyCache     one request for many objects, and the TTL
//!                      └─▶ Transit ─▶ Session ─▶ VaultClient
//!                          health     token      HTTP
//! ```
//! A gateway uses a bucket key for at most the cache TTL after the start of the last request in which the KMS decrypted
//! it, even during an outage.
//!
//! The minimal Vault policy is below. Replace `*` with key names to restrict it. Vault's `default` policy already
//! contains the last two rules.
//!
//! ```hcl
//! path "transit/datakey/plaintext/*" { capabilities = ["update"] }
//! path "transit/decrypt/*"           { capabilities = ["update"] }
//! path "auth/token/lookup-self"      { capabilities = ["read"] }
//! path "auth/token/renew-self"       { capabilities = ["update"] }
//! ```
//! Writing needs `decrypt` too, because a gateway never writes with a bucket key that the KMS has not decrypted.

mod bucket_keys;
mod cache;
mod client;
mod config;
mod listing;
mod lockout;
mod login;
mod provider;
mod session;
mod status;
#[cfg(test)]
mod tests;
mod transit;

pub use config::{KmsAuth, KmsConfig, KmsFiles, KmsSecret};
pub use lockout::{SignInTurn, SignInTurns};
pub use provider::KmsKeys;
pub use status::{KmsCounts, KmsStatus};
