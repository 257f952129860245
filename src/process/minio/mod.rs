//! The steps of a process's startup that differ when it runs [under the name `minio`](crate::minio).

pub mod buckets;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use holdfast_gateway_store::outbound::proxy::ProxySettings;
use holdfast_logging::AuditLog;
use holdfast_replica::file::{Files, RealFiles};
use holdfast_replica::node::NodeConfig;
use holdfast_wire::seam::{Random, Seams};

use crate::command::print::Stream::{Stderr, Stdout};
use crate::command::{AnyError, USAGE_ERROR, print_error};
use crate::config::{Config, ConfiguredPeer, ProbeAddress, node_config, peers};
use crate::host::{self, clock};
use crate::master_keys::MasterKeys;
use crate::minio::{self, ADMIN_LISTEN, FREE_PORT, OPS_LISTEN, credentials, directory};
use crate::process::compose::ProcessPlan;
use crate::process::error::StartError;
use crate::process::sockets::{BindError, Sockets};
use crate::process::{gateway, run};
use crate::release::Release;
use crate::resource::provision::Provision;
use crate::tls::{Port, Sources, Tls};

/// Runs MinIO's command line, without the program's name.
pub fn main(release: Release, arguments: &[OsString]) -> ExitCode {
    match minio::configure(release, arguments) {
        Ok(Some((config, log))) => run::serve(config, &log, 0, None),
        Ok(None) => ExitCode::SUCCESS,
        Err(error) => print_error(USAGE_ERROR, &error),
    }
}

/// Reads the files that the settings name, so that a mistake in one is reported before the data directory is created.
pub fn check_files(config: &Config, seams: &Seams) -> Result<(), AnyError> {
    clock::check(&*seams.clock)?;
    let sources = Sources { files: Arc::new(RealFiles), clock: seams.clock.clone() };
    let proxy = ProxySettings::of(&host::variable);
    Tls::load(&config.tls, sources.clone())?;
    gateway::provider_nets(config, seams.net.clone(), &proxy, sources.clone()).map_err(StartError::from)?;
    MasterKeys::new(config, seams, &proxy, sources)?;
    // A pipe can be read only once.
    if let Some(path) = config.provision.as_ref().filter(|path| path.is_file() || !path.exists()) {
        Provision::load(path, &host::read).map_err(StartError::from)?;
    }
    // The folder of a log inside the directory may not exist yet.
    let is_inside = |path: &&PathBuf| config.minio.as_ref().is_some_and(|minio| path.starts_with(&minio.directory));
    if let Some(path) = config.audit_log.as_ref().filter(|path| !is_inside(path)) {
        AuditLog::open(&RealFiles, path).map_err(|error| StartError::Audit { path: path.clone(), error })?;
    }
    Ok(())
}

/// Binds the internal listeners and configures the node. The S3 and console listeners are bound already, and the data
/// directory is locked.
pub async fn plan(
    mut config: Config,
    sockets: Arc<Sockets>,
    tls: Arc<Tls>,
    files: &dyn Files,
    random: &dyn Random,
) -> Result<ProcessPlan, AnyError> {
    if let Some(minio) = &mut config.minio {
        minio.warnings.drain(..).for_each(|warning| tracing::warn!("{warning}"));
        // Like MinIO, serve health checks from inside the container too. The first listener may cover them already.
        if let Some(port) = peers::port(&config.s3_listen).filter(|_| !config.s3_listen.starts_with("[::]:")) {
            minio.loopback_listen = sockets.bind(&format!("127.0.0.1:{port}"), "S3").await.ok();
        }
    }
    config.admin_listen = bind(&sockets, &config.admin_listen, ADMIN_LISTEN, "the admin API").await?;
    config.ops_listen = bind(&sockets, &config.ops_listen, OPS_LISTEN, "metrics and health").await?;
    config.peer_listen = sockets.bind(&config.peer_listen, "peers").await?;
    config.peer_address.clone_from(&config.peer_listen);
    config.peers = vec![ConfiguredPeer { name: config.name.clone(), address: config.peer_address.clone() }];

    if config.root == Some(credentials::default()) {
        tracing::warn!(
            "using the default credentials minioadmin:minioadmin; set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD"
        );
    } else {
        directory::require_credentials(files, &config.data)?;
    }
    let mut node = node_config(&config);
    if config.cluster_secret.reveal().is_empty() {
        config.cluster_secret = directory::cluster_secret(files, &config.data, random)?;
        // No other node knows this secret, so there is no leader to which this node could have granted a lease.
        node = NodeConfig { silence_after_restart: false, secret: config.shared_secret(), ..node };
    }
    Ok(ProcessPlan { config, nodes: vec![node], machine: None, sockets, tls })
}

/// Binds `address`. If it is the default and in use, for example by a second instance, binds any free port.
async fn bind(sockets: &Sockets, address: &str, default: &str, purpose: &'static str) -> Result<String, BindError> {
    match sockets.bind(address, purpose).await {
        Err(_) if address == default => sockets.bind(FREE_PORT, purpose).await,
        bound => bound,
    }
}

/// Prints the URLs when the node is ready. Test libraries wait for `API:`, some on stdout and some on stderr.
pub fn announce(config: &Config) {
    let line = |label: &str, listen: &str, port| {
        let scheme = if config.tls.covers(port) { "https" } else { "http" };
        format!("{label}: {scheme}://{}\n", ProbeAddress::of(listen, false).address)
    };
    let mut text = line("API", &config.s3_listen, Port::S3);
    if !config.console.listen.is_empty() {
        text += &line("WebUI", &config.console.listen, Port::Console);
    }
    // A closed stream must not stop the server.
    let _ = Stdout.try_lines(&text);
    let _ = Stderr.try_lines(&text);
}
