//! Finds out without the cluster and without the Kubernetes API whether a StatefulSet has more pods than it will keep.

use std::collections::BTreeSet;
use std::net::IpAddr;

use tokio::net::lookup_host;

use super::StatefulSet;

/// A name that exists in every Kubernetes cluster. It tells a missing Service from a failure of DNS.
const KNOWN_NAME: &str = "kubernetes.default.svc";

/// What DNS says about the pods. The headless Service lists every pod that has an address, ready or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pods {
    Unknown,
    Absent,
    AllKept,
    Surplus,
}

impl Pods {
    /// Looks up the pods, of which the first `keep` stay.
    pub(super) async fn find(set: &StatefulSet, keep: u64) -> Self {
        let StatefulSet { name, namespace } = set;
        let service = format!("{name}-peers.{namespace}.svc");
        let mut others = addresses(&service).await;
        if others.is_empty() {
            return if addresses(KNOWN_NAME).await.is_empty() { Self::Unknown } else { Self::Absent };
        }

        for ordinal in 0..keep {
            let kept = addresses(&format!("{name}-{ordinal}.{service}")).await;
            others.retain(|address| !kept.contains(address));
        }
        if others.is_empty() { Self::AllKept } else { Self::Surplus }
    }

    /// Whether nothing has been installed yet. A NetworkPolicy of the namespace may block DNS until then.
    pub fn is_first_sync(self, recorded: Option<u64>) -> bool {
        recorded.is_none() && matches!(self, Self::Unknown | Self::Absent)
    }

    /// Why a drain may be needed. The `recorded` size of the release covers pods that have no address.
    pub fn reason_to_drain(self, recorded: Option<u64>, keep: u64) -> Option<String> {
        if let Some(size) = recorded.filter(|size| *size > keep) {
            return Some(format!("the release has {size} replicas and will keep {keep}"));
        }

        match self {
            Self::Unknown => Some("DNS does not respond, so the number of pods is unknown".to_owned()),
            Self::Surplus => Some(format!("there are pods numbered {keep} or above")),
            Self::Absent | Self::AllKept => None,
        }
    }
}

/// The addresses of a host name; none if it does not resolve.
async fn addresses(host: &str) -> BTreeSet<IpAddr> {
    lookup_host((host, 0u16)).await.into_iter().flatten().map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_beyond_the_recorded_size_and_pods_without_an_address_need_a_drain() {
        for (pods, recorded, is_needed) in [
            (Pods::Surplus, Some(3), true),
            (Pods::Surplus, None, true),
            (Pods::AllKept, Some(5), true),
            (Pods::Absent, Some(5), true),
            (Pods::Unknown, Some(3), true),
            (Pods::AllKept, Some(3), false),
            (Pods::AllKept, None, false),
            (Pods::Absent, Some(3), false),
        ] {
            assert_eq!(pods.reason_to_drain(recorded, 3).is_some(), is_needed, "{pods:?}, {recorded:?}");
        }
    }

    #[test]
    fn a_first_sync_has_neither_pods_nor_a_recorded_size() {
        assert!(Pods::Absent.is_first_sync(None));
        assert!(Pods::Unknown.is_first_sync(None));
        assert!(!Pods::AllKept.is_first_sync(None));
        assert!(!Pods::Absent.is_first_sync(Some(3)));
    }
}
