//! The list of fuzz targets, and helpers for generating and damaging their inputs.

mod blob;
mod bucket_settings;
mod chunked;
pub mod configuration;
mod document;
mod form;
mod iam;
mod identity;
mod kafka;
mod kubernetes;
mod ldap_dn;
mod ldap_filter;
mod log;
pub mod mc;
mod multipart;
mod nats;
pub mod notification;
pub mod partner;
mod policy;
mod range_header;
mod ranges;
mod replication;
mod router;
mod sigv4;
mod snapshot;
mod token;
mod website;
mod wire;
mod xml;

use arbitrary::Unstructured;

#[cfg(test)]
pub use self::sigv4::scope;
pub use self::xml::signed;

/// A function of bytes that panics if they violate a property.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Its name, and that of its corpus.
    pub name: &'static str,
    pub kind: TargetKind,
    pub run: fn(&[u8]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TargetKind {
    /// It calls parsers and evaluators directly.
    Parser,
    /// It drives a gateway with its node, a log, an index or a store, or derives keys.
    System,
}

impl TargetKind {
    /// The number of new inputs below which a run fails.
    pub fn inputs(self) -> u64 {
        match self {
            Self::Parser => 100_000,
            Self::System => 5_000,
        }
    }
}

const fn parser(name: &'static str, run: fn(&[u8])) -> Target {
    Target { name, kind: TargetKind::Parser, run }
}

const fn system(name: &'static str, run: fn(&[u8])) -> Target {
    Target { name, kind: TargetKind::System, run }
}

/// In the order in which they are run. The slowest is first, so that it does not run alone at the end.
pub const TARGETS: [Target; 31] = [
    parser("mc", mc::run),
    parser("chunk_decoder", chunked::run_decoder),
    parser("document", document::run),
    parser("footer", blob::run_footers),
    parser("identity", identity::run),
    parser("kafka", kafka::run),
    parser("kubernetes", kubernetes::run),
    parser("ldap_dn", ldap_dn::run),
    parser("ldap_filter", ldap_filter::run),
    parser("multipart", multipart::run),
    parser("nats", nats::run),
    parser("notification", notification::run),
    parser("partner", partner::run),
    parser("policy", policy::run),
    parser("range_header", range_header::run),
    parser("replication", replication::run),
    parser("router", router::run),
    parser("token", token::run),
    parser("website", website::run),
    parser("wire", wire::run),
    system("blob", blob::run),
    system("bucket_settings", bucket_settings::run),
    system("chunked", chunked::run),
    system("form", form::run),
    system("iam", iam::run),
    system("log", log::run),
    system("mc_body", mc::run_encrypted),
    system("ranges", ranges::run),
    system("sigv4", sigv4::run),
    system("snapshot", snapshot::run),
    system("xml", xml::run),
];

/// The target of that name.
pub fn target(name: &str) -> Option<Target> {
    TARGETS.into_iter().find(|target| target.name == name)
}

/// Picks an arbitrary element.
fn one<'a, T>(u: &mut Unstructured<'_>, of: &'a [T]) -> arbitrary::Result<&'a T> {
    u.choose(of)
}

/// Up to `most` characters that are printable in ASCII, without those in `not`.
fn word(u: &mut Unstructured<'_>, most: usize, not: &str) -> arbitrary::Result<String> {
    let len = u.int_in_range(0..=most)?;
    let bytes = u.bytes(len.min(u.len()))?;
    let printable = bytes.iter().map(|byte| (0x20 + byte % 0x5f) as char);
    Ok(printable.filter(|c| !not.contains(*c)).collect())
}

/// A corruption of a byte string.
#[derive(Clone, Copy, Debug)]
enum Edit {
    /// Changes a byte.
    Change(usize, u8),
    /// Removes a byte.
    Remove(usize),
    /// Inserts a byte.
    Insert(usize, u8),
    /// Truncates the bytes.
    Cut(usize),
    /// Duplicates a range.
    Repeat(usize, usize),
}

impl Edit {
    fn of(u: &mut Unstructured<'_>, len: usize) -> arbitrary::Result<Self> {
        let last = len.saturating_sub(1);
        Ok(match u.int_in_range(0..=9)? {
            0..=4 => Self::Change(u.int_in_range(0..=last)?, u.int_in_range(1..=255)?),
            5 => Self::Remove(u.int_in_range(0..=last)?),
            6 => Self::Insert(u.int_in_range(0..=len)?, u.arbitrary()?),
            7 => Self::Cut(u.int_in_range(0..=last)?),
            _ => Self::Repeat(u.int_in_range(0..=last)?, u.int_in_range(1..=64)?),
        })
    }

    fn apply(self, bytes: &mut Vec<u8>) {
        match self {
            Self::Change(at, by) => bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= by),
            Self::Remove(at) if at < bytes.len() => drop(bytes.remove(at)),
            Self::Insert(at, byte) => bytes.insert(at.min(bytes.len()), byte),
            Self::Cut(at) => bytes.truncate(at),
            Self::Repeat(at, count) => {
                let end = (at + count).min(bytes.len());
                let piece = bytes.get(at..end).unwrap_or_default().to_vec();
                bytes.splice(end..end, piece);
            }
            Self::Remove(_) => {}
        }
    }
}

/// Runs a future that waits for nothing outside of this thread.
fn wait<T>(future: impl Future<Output = T>) -> T {
    thread_local!(static RUNTIME: tokio::runtime::Runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime"));
    RUNTIME.with(|runtime| runtime.block_on(future))
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha512};

    use super::*;

    /// A target that generates only invalid documents would check nothing. `HOLDFAST_FUZZ_INPUTS` runs more inputs.
    #[test]
    fn generated_documents_are_both_accepted_and_refused() {
        type Judge = fn(&mut Unstructured<'_>) -> arbitrary::Result<bool>;
        let count: usize = std::env::var("HOLDFAST_FUZZ_INPUTS").map_or(100, |count| count.parse().expect("a number"));
        let judges: [(&str, Judge); 7] = [
            ("bucket_settings", bucket_settings::judge),
            ("website", website::judge),
            ("notification", notification::judge),
            ("replication", replication::judge),
            ("partner", partner::judge),
            ("mc", mc::judge),
            ("iam", iam::judge),
        ];
        for (name, judge) in judges {
            let input = |seed: usize| [0, 1].map(|half| Sha512::digest(format!("{seed} {half}")).to_vec()).concat();
            let accepted = (0..count).filter(|seed| judge(&mut Unstructured::new(&input(*seed))) == Ok(true)).count();
            println!("{name}: {accepted} of {count} accepted");
            assert!((count / 10..count * 9 / 10).contains(&accepted), "{name}: {accepted} of {count}");
        }
    }
}
