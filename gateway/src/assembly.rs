//! Builds a whole gateway from its settings. The program, the simulator, the fuzzer and the tests all use [`assemble`].

use std::sync::Arc;

use holdfast_cluster::router::Router;
use holdfast_gateway_store::cache::BodyCache;
use holdfast_gateway_store::remote::{PlainNets, RemoteRegistry, RemoteShared};
use holdfast_gateway_sync::site::GatewayRoster;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::Seams;

use crate::auth::directory::KEYS;
use crate::auth::superseded::CheckedSource;
use crate::auth::{IdentitySource, Keyring};
use crate::http::{Gateway, GatewayConfig, GatewayError, Readiness};
use crate::ldap::{LdapService, LdapSettings};
use crate::metrics::GatewayMetrics;
use crate::s3::{S3Config, S3Service};

/// Everything in which one gateway may differ from another.
pub struct GatewaySettings {
    /// The S3 listener. Its keyring and its LDAP service are replaced by those that [`assemble`] builds.
    pub listener: GatewayConfig,
    pub s3: S3Config,
    /// The cluster secret, which decrypts the secret keys of identities and remotes.
    pub secret: ClusterSecret,
    /// Derives session credentials in place of the cluster secret.
    pub session_secret: Option<ClusterSecret>,
    /// The source of users and roles, which is polled. With `None` only the root key exists.
    pub identities: Option<Arc<dyn IdentitySource>>,
    pub ldap: Option<LdapSettings>,
    /// The networks and limits for connections to remotes.
    pub remotes: Arc<RemoteShared>,
    pub cache: Option<Arc<BodyCache>>,
    pub readiness: Readiness,
    /// With `None`, a pair of sites cannot compare the settings of its gateways.
    pub roster: Option<Arc<dyn GatewayRoster>>,
}

impl GatewaySettings {
    /// A gateway that is always ready, with only the root key, an empty cluster secret and no cache. It connects to
    /// remotes over the network of `seams`, without TLS.
    pub fn new(listener: GatewayConfig, seams: &Seams) -> Self {
        let nets = Arc::new(PlainNets(seams.net.clone()));
        let remotes = RemoteShared::new(nets, seams.clock.clone(), seams.turns.clone(), listener.limits.clone());
        Self {
            s3: S3Config {
                region: listener.region.clone(),
                other_regions: listener.other_regions.clone(),
                ..S3Config::new(listener.root.access_key().to_owned())
            },
            listener,
            secret: ClusterSecret::new(""),
            session_secret: None,
            identities: None,
            ldap: None,
            remotes: Arc::new(remotes),
            cache: None,
            readiness: Arc::new(|| Ok(())),
            roster: None,
        }
    }
}

/// A gateway that serves S3, and the parts of it that other components share.
pub struct AssembledGateway {
    pub server: Gateway,
    pub service: S3Service,
    pub keyring: Arc<Keyring>,
    /// Its worker is not started.
    pub ldap: Option<Arc<LdapService>>,
    pub remotes: Arc<RemoteRegistry>,
    pub metrics: Arc<GatewayMetrics>,
}

/// Builds a gateway on top of `router` and opens its S3 listener. It starts no migration, replication or delivery.
pub async fn assemble(
    settings: GatewaySettings,
    router: Router,
    seams: Seams,
) -> Result<AssembledGateway, GatewayError> {
    let GatewaySettings { listener, s3, secret, session_secret, identities, ldap, remotes, cache, readiness, roster } =
        settings;
    let remotes = Arc::new(RemoteRegistry::new(Arc::new(router.clone()), &secret, remotes));
    let service = S3Service::new(router.clone(), seams.random.clone(), s3).with_key_seal(Seal::new(&secret, KEYS));
    let service = service.with_remotes(remotes.clone(), &seams).with_cache(cache).with_roster(roster);
    let identities: Option<Arc<dyn IdentitySource>> = match (identities, service.site_replicator()) {
        (Some(source), Some(site)) => Some(Arc::new(CheckedSource::new(source, site))),
        (identities, _) => identities,
    };
    let mut keyring = Keyring::new(listener.root.clone(), &secret, seams.clock.clone(), identities);
    if let Some(secret) = &session_secret {
        keyring = keyring.with_session_secret(secret);
    }
    let keyring = Arc::new(keyring);
    let metrics = Arc::new(GatewayMetrics::default());
    let ldap = ldap.map(|it| Arc::new(LdapService::new(it, keyring.clone(), Arc::new(router), listener.audit.clone())));
    let listener = GatewayConfig { keyring: Some(keyring.clone()), ldap: ldap.clone(), ..listener };
    let buckets = Arc::new(service.clone());
    let server = Gateway::start(listener, seams, service.clone(), Some(buckets), readiness, metrics.clone()).await?;
    Ok(AssembledGateway { server, service, keyring, ldap, remotes, metrics })
}
