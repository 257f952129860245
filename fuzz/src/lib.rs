//! Fuzz targets for input from the network or a disk. Each checks a property that is stronger than "it does not panic".
//!
//! A [`Target`] is a function of bytes. `examples/fuzz.rs` passes it to libFuzzer, which [`search`] runs (`make fuzz`).
//! `tests/corpus.rs` replays `fuzz/corpus` and `fuzz/found` as regression tests. [`second`] has independent reference
//! implementations, and [`stand`] runs a whole gateway in this thread.
//!
//! | target | property |
//! |---|---|
//! | `sigv4` | the gateway acts on a request only if a second implementation finds its signature right |
//! | `chunked` | a body comes out the same however it is split; a body that was tampered with leaves no object |
//! | `chunk_decoder` | `aws-chunked` data is the same however it is split, and is what a second decoder finds |
//! | `xml` | documents of any kind take bounded time and memory, and mean what a second reader reads |
//! | `document` | a normalized XML document has the texts that a second reader finds in its bytes |
//! | `router` | what the guard lets through is to s3s the operation, bucket and key that the guard named |
//! | `ranges` | ranges, conditions and dates are answered as a plain reading of RFC 9110 answers them |
//! | `range_header` | any `Range` header selects the bytes that RFC 9110 says |
//! | `log` | a damaged log is refused, or ends at a batch behind which nothing intact stands |
//! | `blob` | a damaged blob is never read with success, and says so before the first wrong byte |
//! | `footer` | a changed footer of a blob or fragment is never accepted |
//! | `snapshot` | a broken snapshot changes nothing; a sound one gives the same state |
//! | `wire` | frames come back however they are cut; no length makes anybody allocate before bytes came |
//! | `token` | continuation tokens come back; one that was tampered with is refused |
//! | `form` | a browser's form is taken only if a second reading of its policy and signature allows it |
//! | `multipart` | a form has the same fields and file however it is split |
//! | `policy` | two evaluators decide alike |
//! | `identity` | a web identity token is accepted only if its provider signed it, for this audience and this time |
//! | `website` | a configuration is stored as it was sent, and its redirects stay on the hosts that it names |
//! | `notification` | stored rules can be read again, and select what a plain reading selects |
//! | `replication` | the same for the rules of replication |
//! | `bucket_settings` | a gateway stores and returns the website and notification rules that the parsers produce |
//! | `partner` | a damaged `?replica` frame is refused; a signed one takes bounded memory and is validated |
//! | `mc` | MinIO's admin API takes only signed heads; a translated policy keeps its denials |
//! | `mc_body` | only an intact body of that API is decrypted |
//! | `iam` | IAM requests leave no record without its owner; reads and refusals change nothing |
//! | `kafka`, `nats` | an event counts as delivered only if a second reader finds the server's acknowledgement |
//! | `kubernetes` | events and pages mean what their JSON says; a claim stays within its class |
//! | `ldap_dn` | a normalized name denotes the entry that a second reader finds, and can be read again |
//! | `ldap_filter` | a name changes only the values of a search filter |
//!
//! These known and harmless deviations are not reported. The gateway uses the last of several trailer signatures,
//! ignores an unsigned trailer with another name, and ignores text after the digits of a chunk length. A tab in a
//! signed header counts as a space, as in botocore. A DOCTYPE is ignored unless an entity is referenced. Damage in a
//! part of the log that a later segment supersedes can go unnoticed at startup; nothing is missing then, and entries
//! are verified when read.

pub mod bounds;
#[cfg(test)]
mod costs;
mod samples;
mod scripted;
pub mod search;
pub mod second;
pub mod stand;
mod targets;

pub use targets::{TARGETS, Target, TargetKind, target};
