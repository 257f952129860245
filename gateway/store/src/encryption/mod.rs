//! Encryption at rest, performed in the gateway: replicas and disks never see plaintext or keys.
//!
//! ```text
//! key ring (file, Secret) ──┐
//! bucket key (KMS) ─────────┼─wraps─▶ object's own key ──HMAC(salt)─▶ segment's key ──AES-256-GCM─▶ chunks
//! customer's key (request) ─┘         (60 bytes in the record)         (one request's bytes)
//! ```
//! Every object has its own random data key, which is stored wrapped in its record ([`holdfast_wire::encryption`]). Each
//! request that uploads bytes generates a salt and derives a key that encrypts nothing else, so nonces can be counters.
//! A chunk's nonce contains its number and whether it is the last, so chunks cannot be reordered, dropped or truncated
//! undetected. Key rotation rewraps data keys and rewrites no data.
//!
//! Cost: one copy and one pass of AES-GCM over the bytes (several GB/s per core with AES instructions).

mod binding;
mod customer;
mod key;
mod key_id;
mod key_use;
pub mod kms;
mod master_keys;
mod provider;
pub mod rewrap;
mod stream;

pub use binding::Binding;
pub use customer::{CustomerKey, CustomerKeyError};
pub use key::{DataKey, DecryptError, SegmentKey};
pub use key::{KEY_LEN, WrappingKey};
pub use key_id::key_name;
pub use key_use::{KeyAction, KeyUse};
pub use master_keys::{KeyRing, KeyRingError};
pub use provider::{KeyProvider, KeyProviderError};
pub use stream::{open, seal, seal_stream, seal_to_end};
