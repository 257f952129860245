//! Signs in to the KMS as a gateway would, and tries the keys that the settings name.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::membership::Membership;
use holdfast_gateway_store::encryption::kms::{KmsAuth, KmsKeys};
use holdfast_gateway_store::encryption::{DataKey, KeyProvider, KeyProviderError};
use holdfast_gateway_store::outbound::proxy::ProxySettings;
use holdfast_wire::encryption::{KmsChoice, Salt};
use holdfast_wire::seam::{Random, Seams};
use holdfast_wire::transport::Client;
use tokio::time::{Instant, timeout};

use super::{CONNECT_TIMEOUT, Check, CheckStatus, check};
use crate::config::Config;
use crate::host;
use crate::master_keys::MasterKeys;
use crate::sign_in::{RejectionMarkers, SharedSignIns};
use crate::tls::{Sources, Tls, TlsConfig};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The key to request if the settings name none. It need not exist: a refusal also proves the sign-in.
const PROBE_KEY: &str = "holdfast-doctor";

/// An unavailable KMS is only a warning, because a gateway starts without it.
pub(super) async fn examine(config: &Config, seams: &Seams, sources: Sources) -> Option<Check> {
    let keys = match MasterKeys::new(config, seams, &ProxySettings::of(&host::variable), sources.clone()) {
        Ok(keys) => keys,
        Err(error) => return Some(check("kms", CheckStatus::Fail, error.to_string())),
    };
    let kms = keys.kms()?;
    let uses_approle = matches!(kms.config().auth, KmsAuth::AppRole { .. });
    let membership = uses_approle.then(|| take_turns(kms, config, seams, sources));
    let (status, found) = match timeout(TIMEOUT, try_keys(kms, &*seams.random)).await {
        Ok(Ok(found)) => (CheckStatus::Ok, found),
        Ok(Err(error)) => (CheckStatus::Warn, error.to_string()),
        Err(_) => (CheckStatus::Warn, format!("no response within {TIMEOUT:?}")),
    };
    if let Some(membership) = membership {
        membership.stop().await;
    }
    Some(check("kms", status, format!("{}: {found}", kms.config().url)))
}

/// Connects to the cluster as a gateway does, because the failed sign-ins of this command count towards a lockout too.
fn take_turns(kms: &KmsKeys, config: &Config, seams: &Seams, sources: Sources) -> Arc<Membership> {
    let markers = RejectionMarkers::new(config, sources.files.clone(), sources.clock.clone());
    let tls = Tls::load(&TlsConfig { peers: config.tls.peers.clone(), ..TlsConfig::default() }, sources);
    let net = tls.map_or_else(|_| seams.net.clone(), |tls| tls.peer_net(seams.net.clone()));
    let seams = Seams { net, ..seams.clone() };
    let client = Client::new(seams.clone(), config.shared_secret());
    let seeds = config.peers.iter().map(|peer| peer.address.clone()).collect();
    let membership = Membership::start(client.clone(), None, seeds, seams);
    let wait_until = Instant::now() + CONNECT_TIMEOUT;
    kms.take_turns(Arc::new(SharedSignIns { membership: membership.clone(), client, markers, wait_until }));
    membership
}

async fn try_keys(kms: &KmsKeys, random: &dyn Random) -> Result<String, KeyProviderError> {
    let config = kms.config();
    let names: Vec<_> = [&config.default_key, &config.sse_s3_key].into_iter().flatten().collect();
    if names.is_empty()
        && let Err(error @ KeyProviderError::Unavailable(_)) = try_key(kms, PROBE_KEY, random).await
    {
        return Err(error);
    }
    let mut found = "signed in".to_owned();
    for name in names {
        try_key(kms, name, random).await?;
        found += &format!("; the key {name} works");
    }
    Ok(found)
}

async fn try_key(kms: &KmsKeys, name: &str, random: &dyn Random) -> Result<(), KeyProviderError> {
    let choice = KmsChoice { key_id: Some(name.to_owned()), ..KmsChoice::default() };
    kms.wrap(Some(&choice), &DataKey::draw(random), Salt::default(), random).await.map(drop)
}
