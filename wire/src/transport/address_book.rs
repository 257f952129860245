//! What processes tell each other about addresses, so that a node with a new IP address is reached before DNS caches
//! expire. Nothing here is persisted, and nothing is trusted: the dialer verifies the node behind every hint.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::handshake::PeerIdentity;
use crate::id::{ClusterId, NodeId};
use crate::seam::{is_outside, split_disk};

/// The maximum number of hints, and of reports.
const ENTRIES_MAX: usize = 4096;
/// The maximum length of a DNS name with a port.
const NAME_MAX: usize = 260;
/// A process repeats its report more often than this for as long as it cannot reach a node.
const REPORT_LIFETIME: Duration = Duration::from_millis(1500);

/// The IP address at which a node has announced itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressHint {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub ip: IpAddr,
    /// The higher version wins. It starts as the Unix time of the announcement, in milliseconds.
    pub version: u64,
}

impl AddressHint {
    /// The identity that the process at [`ip`](Self::ip) must prove.
    pub fn identity(&self) -> PeerIdentity {
        PeerIdentity { cluster: Some(self.cluster), node: Some(self.node) }
    }
}

/// The nodes whose heartbeats a process does not receive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachReport {
    /// The name of the node or gateway that reports.
    pub process: String,
    pub unreachable: Vec<NodeId>,
}

/// The request and the response of `ANNOUNCE`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// All hints that the sender has, by peer address (`host:port`).
    pub hints: Vec<(String, AddressHint)>,
    /// A request has the sender's report. A response also has those that the sender has recently received.
    pub reports: Vec<ReachReport>,
}

/// A hint, and what this process has observed about it.
#[derive(Clone, Copy, Debug)]
pub(super) struct KnownHint {
    pub hint: AddressHint,
    /// When the hint arrived. Older connections may lead to the node's previous process.
    pub learned: Instant,
    /// Whether DNS led to the node faster than the hint did, as it does behind NAT.
    pub prefer_dns: bool,
}

/// The hints and reports of one process.
#[derive(Default)]
pub struct AddressBook {
    state: RwLock<AddressBookState>,
    changes: watch::Sender<()>,
}

#[derive(Default)]
struct AddressBookState {
    hints: BTreeMap<String, KnownHint>,
    own: Option<(String, AddressHint)>,
    own_report: Option<ReachReport>,
    reports: BTreeMap<String, (ReachReport, Instant)>,
}

impl AddressBook {
    /// Sets the hint for this process's own peer address.
    pub fn set_own(&self, address: String, hint: AddressHint) {
        self.state.write().own = Some((address, hint));
    }

    /// Sets this process's own report.
    pub fn set_report(&self, report: ReachReport) {
        self.state.write().own_report = Some(report);
    }

    /// The request that this process sends.
    pub fn announcement(&self) -> Announcement {
        let state = self.state.read();
        let others = state.hints.iter().map(|(address, known)| (address.clone(), known.hint));
        Announcement {
            hints: state.own.iter().cloned().chain(others).collect(),
            reports: state.own_report.iter().cloned().collect(),
        }
    }

    /// Handles the request of another process.
    pub fn answer(&self, request: Announcement) -> Announcement {
        self.learn(request.hints);
        let mut response = self.announcement();
        let (mut state, now) = (self.state.write(), Instant::now());
        state.reports.retain(|_, (_, received)| now < *received + REPORT_LIFETIME);
        for report in request.reports {
            state.reports.remove(&report.process);
            let fits = report.process.len() <= NAME_MAX && (1..=ENTRIES_MAX).contains(&report.unreachable.len());
            if fits && state.reports.len() < ENTRIES_MAX {
                state.reports.insert(report.process.clone(), (report, now));
            }
        }
        response.reports.extend(state.reports.values().map(|(report, _)| report.clone()));
        response
    }

    /// Adopts the hints that are newer than the known ones.
    pub fn learn(&self, hints: Vec<(String, AddressHint)>) {
        let mut state = self.state.write();
        for (address, hint) in hints.into_iter().filter(|(address, hint)| is_usable(address, hint.ip)) {
            if let Some((_, own)) = state.own.as_mut().filter(|(own, _)| *own == address) {
                // An earlier process of this node had a clock that was ahead.
                if hint != *own && hint.version >= own.version {
                    own.version = hint.version.saturating_add(1);
                }
            } else if state.hints.get(&address).is_none_or(|known| known.hint.version < hint.version) {
                tracing::debug!(address, ip = %hint.ip, "a node has announced its IP address");
                state.hints.insert(address, KnownHint { hint, learned: Instant::now(), prefer_dns: false });
                state.evict();
                self.changes.send_replace(());
            }
        }
    }

    /// Signals when a hint has been adopted.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub(super) fn get(&self, address: &str) -> Option<KnownHint> {
        self.state.read().hints.get(address).copied()
    }

    /// Resolves when the hint for `address` differs from `hint`.
    pub(super) async fn replaced(&self, address: &str, hint: Option<AddressHint>) {
        let mut changes = self.changes();
        while self.get(address).map(|known| known.hint) == hint && changes.changed().await.is_ok() {}
    }

    /// Records which route has reached the node of `hint`, so that the next connection tries it first.
    pub(super) fn reached(&self, address: &str, hint: AddressHint, by_dns: bool) {
        if let Some(known) = self.state.write().hints.get_mut(address).filter(|known| known.hint == hint) {
            known.prefer_dns = by_dns;
        }
    }
}

impl AddressBookState {
    /// Removes the oldest hint if there are too many.
    fn evict(&mut self) {
        if self.hints.len() > ENTRIES_MAX
            && let Some((oldest, _)) = self.hints.iter().min_by_key(|(_, known)| known.hint.version)
        {
            self.hints.remove(&oldest.clone());
        }
    }
}

/// A hint only stands in for a DNS record, so it never overrides a configured IP address.
fn is_usable(address: &str, ip: IpAddr) -> bool {
    let is_name = address.len() <= NAME_MAX && split_disk(address).0.parse::<SocketAddr>().is_err();
    is_name && is_outside(ip) && !ip.is_unspecified() && !ip.is_multicast()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(address: &str, ip: &str, version: u64) -> (String, AddressHint) {
        (address.to_owned(), AddressHint { cluster: ClusterId(1), node: NodeId(1), ip: ip.parse().unwrap(), version })
    }

    #[test]
    fn the_newest_hint_wins_and_a_node_outbids_its_earlier_process() {
        let (node, peer) = (AddressBook::default(), AddressBook::default());
        peer.learn(vec![hint("n1:1", "192.0.2.1", 900), hint("n1:1", "192.0.2.9", 800)]);
        let (address, own) = hint("n1:1", "192.0.2.2", 5);
        node.set_own(address, own);
        node.learn(peer.answer(node.announcement()).hints);
        assert_eq!(peer.announcement().hints, [hint("n1:1", "192.0.2.1", 900)]);
        node.learn(peer.answer(node.announcement()).hints);
        assert_eq!(peer.announcement().hints, [hint("n1:1", "192.0.2.2", 901)]);
        assert_eq!(node.announcement(), peer.announcement());
    }

    #[test]
    fn unusable_hints_are_ignored_and_the_others_are_bounded() {
        let book = AddressBook::default();
        book.learn(["0.0.0.0", "224.0.0.1", "fe80::1"].map(|ip| hint("n1:1", ip, 1)).to_vec());
        book.learn(vec![hint("192.0.2.1:1", "192.0.2.2", 1), hint(&"n".repeat(300), "192.0.2.2", 1)]);
        assert_eq!(book.announcement().hints, []);
        book.learn((0..=ENTRIES_MAX as u64).map(|at| hint(&format!("n{at}:1"), "192.0.2.1", at)).collect());
        assert_eq!(book.announcement().hints.len(), ENTRIES_MAX);
        assert!(book.get("n0:1").is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_is_passed_on_until_it_is_withdrawn_or_expires() {
        let book = AddressBook::default();
        let report = |unreachable| Announcement {
            hints: Vec::new(),
            reports: vec![ReachReport { process: "gateway".to_owned(), unreachable }],
        };
        book.answer(report(vec![NodeId(2)]));
        assert_eq!(book.answer(Announcement::default()), report(vec![NodeId(2)]));
        assert_eq!(book.answer(report(Vec::new())).reports, []);
        book.answer(report(vec![NodeId(2)]));
        tokio::time::advance(REPORT_LIFETIME).await;
        assert_eq!(book.answer(Announcement::default()).reports, []);
    }
}
