//! Tests of the provider against a fake Vault, with paused time.

mod fake;
mod keys;
mod lockout;
mod session;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::Workers;
use holdfast_wire::encryption::{Encryption, KmsChoice, Salt};
use holdfast_wire::seam::{MemoryNet, OsRandom, Scheduler};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use self::fake::{FakeKey, FakeVault};
use super::{KmsAuth, KmsConfig, KmsFiles, KmsKeys};
use crate::encryption::{DataKey, KeyProvider, KeyProviderError, KeyRing};

const TTL: Duration = Duration::from_secs(60);
const DATA_KEY: [u8; 32] = [7; 32];
const CREDENTIAL: &str = "s3cr3t";

/// A gateway's provider and a Vault with the keys `a` and `b`.
struct Rig {
    keys: Arc<KmsKeys>,
    vault: Arc<Mutex<FakeVault>>,
    /// The content of every file.
    file: Arc<Mutex<String>>,
    net: MemoryNet,
    _tasks: JoinSet<()>,
}

impl Rig {
    async fn new() -> Self {
        Self::with(config(), None).await
    }

    async fn with(config: KmsConfig, ring: Option<Arc<KeyRing>>) -> Self {
        let net = MemoryNet::default();
        let vault = Arc::new(Mutex::new(FakeVault {
            keys: ["a", "b"].map(|name| (name.to_owned(), FakeKey::default())).into(),
            credential: CREDENTIAL.to_owned(),
            ..FakeVault::default()
        }));
        let file = Arc::new(Mutex::new(String::new()));
        let content = file.clone();
        let files: KmsFiles = Arc::new(move |_: &Path| Ok(content.lock().clone()));
        let keys = Arc::new(KmsKeys::new(config, ring, net.host("gateway"), Scheduler::default(), files));
        keys.listed_until(tokio::time::Instant::now() + seconds(1 << 30));
        let listener = net.host("vault").listen("vault:8200").await.unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(fake::serve(listener, vault.clone()));
        tasks.spawn(Workers::default().run(keys.clone().worker()));
        Self { keys, vault, file, net, _tasks: tasks }
    }

    async fn wrap(&self, kms: Option<&KmsChoice>) -> Result<Encryption, KeyProviderError> {
        self.keys.wrap(kms, &DataKey::of(&DATA_KEY), Salt(1), &OsRandom).await
    }

    async fn write(&self, id: &str) -> Result<Encryption, KeyProviderError> {
        self.wrap(Some(&KmsChoice { key_id: Some(id.to_owned()), ..KmsChoice::default() })).await
    }

    async fn read(&self, seal: &Encryption) -> Result<(), KeyProviderError> {
        let key = KeyProvider::unwrap(&*self.keys, seal).await?;
        assert_eq!(key.expose(), &DATA_KEY);
        Ok(())
    }

    fn change_key(&self, name: &str, change: impl FnOnce(&mut FakeKey)) {
        change(self.vault.lock().keys.entry(name.to_owned()).or_default());
    }

    fn count(&self, prefix: &str) -> usize {
        self.vault.lock().count(prefix)
    }

    /// The error in the status; empty if there is none.
    fn error(&self) -> String {
        self.keys.status().error.unwrap_or_default()
    }
}

fn config() -> KmsConfig {
    KmsConfig {
        url: "https://vault:8200/".to_owned(),
        mount: "transit".to_owned(),
        namespace: None,
        auth: KmsAuth::AppRole {
            role_id: "holdfast".to_owned(),
            secret_id: CREDENTIAL.to_owned().into(),
            secret_id_file: None,
        },
        auth_mount: None,
        default_key: None,
        sse_s3_key: None,
        cache_ttl: TTL,
    }
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn is_unavailable<T>(result: Result<T, KeyProviderError>) -> bool {
    matches!(result, Err(KeyProviderError::Unavailable(_)))
}

fn is_disabled<T>(result: Result<T, KeyProviderError>) -> bool {
    matches!(result, Err(KeyProviderError::Disabled { .. }))
}
