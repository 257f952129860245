//! What a standby site tries before a planned switch pauses any write, once for all its buckets.

use std::time::Duration;

use holdfast_wire::site::{SiteLink, SiteRefusal};
use tokio::time::Instant;

use super::check::storage_obstacles;
use super::{SiteError, SiteReplicator, conflicts};

/// How long the shards have to respond. The primary waits longer, so that it learns which one did not.
const SHARD_TIMEOUT: Duration = Duration::from_secs(5);

impl SiteReplicator {
    /// Returns what this standby lacks in order to take over from a primary whose root access key ID is `root_key`.
    /// The primary's operator reads the texts.
    pub(super) async fn rehearse_site(&self, link: &SiteLink, root_key: &str) -> Vec<String> {
        // A storage node does not know the root key, which was compared when the pair began.
        let mismatch = conflicts::of_root_keys(root_key, &self.root_key).filter(|_| !root_key.is_empty());
        let mut obstacles = Vec::from_iter(mismatch);
        obstacles.extend(link.next_era(None).is_none().then(|| SiteRefusal::NoEraLeft.to_string()));
        if let Err(cause) = self.call_back(link).await {
            obstacles
                .push(format!("the standby cannot call the primary through its remote {:?}: {cause}", link.remote));
        }
        if let Err((shard, error)) = self.router().confirm_shards(SHARD_TIMEOUT).await {
            obstacles.push(format!("shard {shard} of the standby does not respond: {error}"));
        }

        let (view, now) = (self.router().membership().view(), Instant::now());
        let shards = view.map().shards().map(|shard| &shard.voters[..]);
        obstacles.extend(storage_obstacles(shards, |node| view.alive(node, now).map(|heartbeat| &**heartbeat)));
        obstacles
    }

    /// Calls the primary as its successor would. "The other site" would mean the opposite where the text is read.
    async fn call_back(&self, link: &SiteLink) -> Result<(), String> {
        let called = async {
            let partner = self.partner_now(&link.remote).await?;
            Ok::<_, SiteError>((partner.probe().await?, partner.is_confidential()))
        };
        Err(match called.await {
            Ok((report, _)) if Some(report.cluster) != link.partner => "it leads to another cluster".to_owned(),
            Ok((_, true)) => return Ok(()),
            Ok((_, false)) => "it needs an https endpoint to send secret keys".to_owned(),
            Err(SiteError::NotAccepted) => "the primary does not accept its access key or secret".to_owned(),
            Err(SiteError::OtherSide(cause)) => cause.to_string(),
            Err(error) => error.to_string(),
        })
    }
}
