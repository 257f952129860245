//! Signs in to the KMS as a gateway would, and tries the keys that the settings name.

use std::time::Duration;

use holdfast_gateway_store::encryption::kms::KmsKeys;
use holdfast_gateway_store::encryption::{DataKey, KeyProvider, KeyProviderError};
use holdfast_gateway_store::outbound::proxy::ProxySettings;
use holdfast_wire::encryption::{KmsChoice, Salt};
use holdfast_wire::seam::{Random, Seams};
use tokio::time::timeout;

use super::{Check, CheckStatus, check};
use crate::config::Config;
use crate::host;
use crate::master_keys::MasterKeys;
use crate::tls::Sources;

const TIMEOUT: Duration = Duration::from_secs(20);
/// The key to request if the settings name none. It need not exist: a refusal also proves the sign-in.
const PROBE_KEY: &str = "holdfast-doctor";

/// An unavailable KMS is only a warning, because a gateway starts without it.
pub(super) async fn examine(config: &Config, seams: &Seams, sources: Sources) -> Option<Check> {
    let keys = match MasterKeys::new(config, seams, &ProxySettings::of(&host::variable), sources) {
        Ok(keys) => keys,
        Err(error) => return Some(check("kms", CheckStatus::Fail, error.to_string())),
    };
    let kms = keys.kms()?;
    let (status, found) = match timeout(TIMEOUT, try_keys(kms, &*seams.random)).await {
        Ok(Ok(found)) => (CheckStatus::Ok, found),
        Ok(Err(error)) => (CheckStatus::Warn, error.to_string()),
        Err(_) => (CheckStatus::Warn, format!("no response within {TIMEOUT:?}")),
    };
    Some(check("kms", status, format!("{}: {found}", kms.config().url)))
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
