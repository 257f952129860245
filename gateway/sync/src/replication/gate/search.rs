//! Looks for proofs among the unsent changes of one key, with a number of reads that does not depend on the backlog.
//!
//! The backlog is ordered by time, so only its beginning is read. Parked changes are ordered by key. A change whose
//! proof may lie further back is therefore parked: the key's later changes are parked behind it when the sender reaches
//! them, and its next attempt finds them there.

use holdfast_wire::feed::{Change, ParkedPage, PulledPage};
use holdfast_wire::id::{ObjectKey, Seq, VersionId};

use super::pending;
use super::proof::{Loss, Proof};

/// The most pages of the backlog that are read for one key. They cover the changes that a sender holds in memory.
const BACKLOG_PAGES: usize = 4;

/// One search.
pub struct ProofSearch<'a> {
    pub key: &'a ObjectKey,
    /// A change of a version under this one says nothing about an ordinary bucket's current object.
    pub current: Option<Seq>,
    /// The search removes those that it proves.
    pub losses: &'a mut Vec<Loss>,
}

/// What a search has left unread. It matters only if a loss remains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    Nothing,
    /// The rest of a long backlog. A later search can decide.
    Backlog,
    /// The key has more parked changes than can be read.
    Parked,
}

impl ProofSearch<'_> {
    /// `backlog` reads a page after a log index, and `parked` one after a key. Changes move from the backlog to the
    /// parked ones, so the backlog is read first.
    pub async fn run<E, B, P>(
        mut self,
        backlog: impl Fn(u64) -> B,
        parked: impl Fn(Option<ObjectKey>) -> P,
    ) -> Result<Unread, E>
    where
        B: Future<Output = Result<PulledPage, E>>,
        P: Future<Output = Result<ParkedPage, E>>,
    {
        let mut next = Some(0);
        for _ in 0..BACKLOG_PAGES {
            let Some(index) = next.filter(|_| !self.losses.is_empty()) else { break };
            let page = backlog(index).await?;
            page.changes.iter().for_each(|change| self.prove(change));
            next = page.more.then_some(page.upto);
        }
        let (key, mut after) = (self.key, pending::before(self.key));
        while !self.losses.is_empty() {
            let page = parked(after).await?;
            page.changes.iter().for_each(|parked| self.prove(&parked.change));
            after = page.changes.iter().map(|parked| &parked.change.key).rfind(|it| *it < key).cloned();
            if !page.more || page.changes.last().is_none_or(|last| last.change.key > *key) {
                break;
            } else if after.is_none() {
                return Ok(Unread::Parked);
            }
        }
        Ok(if next.is_some() { Unread::Backlog } else { Unread::Nothing })
    }

    fn prove(&mut self, change: &Change) {
        let is_under = matches!(change.version, Some(VersionId::Of(seq)) if Some(seq) < self.current);
        if change.key == *self.key && !is_under {
            self.losses.retain(|loss| !loss.is_proven_by(Proof::Change(change)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::convert::Infallible;

    use futures::FutureExt;
    use futures::future::ok;
    use holdfast_wire::feed::{ChangeKind, ParkedChange};
    use holdfast_wire::placement::HashRange;

    use super::*;
    use crate::replication::compare::tests::null;
    use crate::replication::rules::tests::change;

    const PAGE: usize = 10;

    fn puts(key: &str, count: u64) -> Vec<Change> {
        (0..count).map(|at| change(ChangeKind::Put, key, 100 + at, None)).collect()
    }

    /// Looks for a write that replaces the key `k9`. Returns whether there is one, or else what is unread, and the number
    /// of reads.
    fn search(backlog: &[Change], parked: &[Change]) -> (Result<(), Unread>, usize) {
        let (key, mut losses, reads) =
            ("k9".parse().unwrap(), vec![Loss::Version(null("k9", 5).summary)], Cell::new(0));
        let page = |rest: &[Change]| {
            reads.set(reads.get() + 1);
            (rest[..rest.len().min(PAGE)].to_vec(), rest.len() > PAGE)
        };
        let read_backlog = |after: u64| {
            let (changes, more) = page(&backlog[after as usize..]);
            ok::<_, Infallible>(PulledPage { range: HashRange::ALL, upto: after + changes.len() as u64, changes, more })
        };
        let read_parked = |after: Option<ObjectKey>| {
            let (changes, more) = page(&parked[parked.partition_point(|it| Some(&it.key) <= after.as_ref())..]);
            let changes = changes.into_iter().map(|change| ParkedChange { change, error: String::new() }).collect();
            ok(ParkedPage { revision: 0, changes, more })
        };
        let search = ProofSearch { key: &key, current: None, losses: &mut losses };
        let Ok(unread) = search.run(read_backlog, read_parked).now_or_never().unwrap();
        (if losses.is_empty() { Ok(()) } else { Err(unread) }, reads.get())
    }

    #[test]
    fn a_long_backlog_postpones_the_verdict_until_the_proof_is_parked() {
        let behind = |count| [puts("other", count), puts("k9", 1)].concat();
        assert_eq!(search(&behind(39), &[]), (Ok(()), 4));
        assert_eq!(search(&puts("other", 40), &[]), (Err(Unread::Nothing), 5));
        for count in [40, 4000] {
            assert_eq!(search(&behind(count), &[]), (Err(Unread::Backlog), 5));
            assert_eq!(search(&puts("other", count), &puts("k9", 1)), (Ok(()), 5));
        }
    }

    #[test]
    fn the_parked_changes_of_other_keys_are_not_read() {
        let others: Vec<_> = (0..1000).flat_map(|number| puts(&format!("k8/{number:04}"), 1)).collect();
        assert_eq!(search(&[], &[others, puts("k9", 1)].concat()), (Ok(()), 2));
        let tagged = vec![change(ChangeKind::Tagged, "k9", 100, None); PAGE + 1];
        assert_eq!(search(&[], &tagged), (Err(Unread::Parked), 2));
    }
}
