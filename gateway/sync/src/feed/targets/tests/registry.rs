use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::RemoteError;
use holdfast_gateway_store::remote::registry::{RemoteRegistry, RemotesSource};
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::feed::target::TargetKind::Webhook;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::remote::{KEYS, Remote, Remotes};
use holdfast_wire::seam::{MemoryNet, OsRandom, Seams};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::{input, shared};
use crate::feed::targets::{TargetConfig, TargetRegistry};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Root(Mutex<RootState>);

#[derive(Default)]
struct RootState {
    remotes: Remotes,
    requests: usize,
    down: bool,
}

impl Root {
    fn start() -> (Arc<Self>, Arc<RemoteRegistry>, Arc<TargetRegistry>) {
        let (root, shared) = (Arc::new(Self::default()), Arc::new(shared(&MemoryNet::default())));
        let remotes = Arc::new(RemoteRegistry::new(root.clone(), &ClusterSecret::new("secret"), shared));
        (root, remotes.clone(), TargetRegistry::new(remotes, Seams::real()))
    }

    fn set(&self, name: &str, remote: Remote) {
        let mut state = self.0.lock();
        state.remotes.version += 1;
        state.remotes.stores.insert(name.to_owned(), remote);
    }
}

#[async_trait::async_trait]
impl RemotesSource for Root {
    async fn newer(&self, known: u64) -> Result<Option<Remotes>, RouteError> {
        let mut state = self.0.lock();
        state.requests += 1;
        match state.down {
            true => Err(RouteError::NoSuchBucket),
            false => Ok((state.remotes.version > known).then(|| state.remotes.clone())),
        }
    }

    fn progress(&self) -> Option<u64> {
        Some(self.0.lock().remotes.version)
    }
}

fn webhook(name: &str, url: &str) -> Remote {
    let seal = Seal::new(&ClusterSecret::new("secret"), KEYS);
    TargetConfig::parse(Webhook, &input(Webhook, url)).unwrap().seal(name, &seal, &OsRandom)
}

async fn error(targets: &TargetRegistry, name: &str) -> String {
    targets.get(name).await.err().expect("the target is unusable").to_string()
}

#[tokio::test(start_paused = true)]
async fn a_client_is_replaced_only_when_its_own_remote_changes() {
    let (root, _, targets) = Root::start();
    root.set("thumbs", webhook("thumbs", "http://a"));
    let first = targets.get("thumbs").await.unwrap();
    root.set("other", webhook("other", "http://b"));
    targets.get("other").await.unwrap();
    assert!(Arc::ptr_eq(&first, &targets.get("thumbs").await.unwrap()));
    root.set("thumbs", webhook("thumbs", "http://a/new"));
    sleep(SECOND).await;
    assert!(!Arc::ptr_eq(&first, &targets.get("thumbs").await.unwrap()));
}

#[tokio::test(start_paused = true)]
async fn a_target_is_unusable_after_a_restore_or_without_the_root_group() {
    let (root, _, targets) = Root::start();
    root.set("restored", Remote { sealed: Vec::new(), ..webhook("restored", "http://a") });
    root.set("thumbs", webhook("thumbs", "http://a"));
    assert!(error(&targets, "restored").await.contains("add the remote again"));
    root.0.lock().down = true;
    sleep(14 * SECOND).await;
    assert!(targets.get("thumbs").await.is_ok());
    sleep(2 * SECOND).await;
    assert!(error(&targets, "thumbs").await.contains("has not confirmed"));
}

#[tokio::test(start_paused = true)]
async fn targets_and_stores_cannot_be_used_as_each_other() {
    let (root, remotes, targets) = Root::start();
    root.set("thumbs", webhook("thumbs", "http://a"));
    assert!(matches!(remotes.store("thumbs").await, Err(RemoteError::Unknown)));
    assert!(remotes.errors().is_empty() && remotes.request_counts().is_empty());
    root.set("store", Remote { settings: Default::default(), ..webhook("store", "http://a") });
    assert!(error(&targets, "store").await.contains("no target with this name"));
}

#[tokio::test(start_paused = true)]
async fn waiting_for_the_first_target_or_store_does_not_poll_the_root_group() {
    let store = Remote { settings: Default::default(), ..webhook("first", "http://a") };
    for remote in [webhook("first", "http://a"), store] {
        let (root, _, targets) = Root::start();
        assert!(timeout(60 * SECOND, targets.until_any()).await.is_err());
        assert_eq!(root.0.lock().requests, 1);
        let add = async {
            sleep(10 * SECOND).await;
            root.set("first", remote);
        };
        let (waited, ()) = tokio::join!(timeout(11 * SECOND, targets.until_any()), add);
        assert!(waited.is_ok());
    }
}
