//! Runs a process of any role from its settings to its exit code.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use holdfast_replica::file::{self, RealFiles};
use holdfast_replica::node::NodeConfig;
use holdfast_wire::seam::{Net, Scheduler, Seams, TcpNet};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::{dev, minio, profile, start_watch};
use crate::command::flags::Flags;
use crate::command::print::Stream::Stdout;
use crate::command::{AnyError, FAILED, USAGE_ERROR, print_error, write_error};
use crate::config::key::CommandRole;
use crate::config::layer::is_default;
use crate::config::{Config, LogConfig, node_config, peers};
use crate::data_dir::lock::DataLock;
use crate::host::container::{self, DataLocation};
use crate::host::{self, clock};
use crate::process::compose::{Process, ProcessPlan};
use crate::process::exhaustion::{self, ReservingListener, ReservingNet};
use crate::process::machine::Machine;
use crate::process::machine::node::SupervisorLink;
use crate::process::sockets::Sockets;
use crate::process::traces::{self, Exporter};
use crate::release::Release;
use crate::tls::{self, Port, Tls, TlsNet};

/// Threads for the few calls that block outside of lanes. They are started on demand, and each index read that a hung
/// disk has caught holds one.
const BLOCKING_MAX: usize = 1024;
/// The same with Redis, where every index call takes a thread.
const BLOCKING_MAX_WITH_REDIS: usize = 16;
/// How long to wait for blocking threads after shutdown.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// The span exporter and the network that it uses.
type Exporting = (Exporter, Arc<dyn Net>);

/// Runs until a signal or a fatal error.
pub fn run(release: Release, role: CommandRole, nodes: usize, flags: Flags) -> ExitCode {
    let load = || -> Result<_, AnyError> {
        let settings = flags.load()?;
        Ok((LogConfig::new(&settings)?, Config::new(role, &settings, &host::read)?, is_default(&settings, "s3-listen")))
    };
    let (log, mut config, default_listen) = match load() {
        Ok(loaded) => loaded,
        Err(error) => return print_error(USAGE_ERROR, &error),
    };
    if role == CommandRole::Dev && default_listen && container::inside() {
        // A container's loopback interface is not reachable from the host.
        config.s3_listen = "[::]:9000".to_owned();
        if !config.console.chosen {
            config.console.listen = "[::]:9004".to_owned();
        }
    }
    serve(Config { release, ..config }, &log, nodes, None)
}

/// Like [`run`], with a finished configuration. The node of one of a machine's disks has a `supervisor`.
pub fn serve(config: Config, log: &LogConfig, nodes: usize, supervisor: Option<SupervisorLink>) -> ExitCode {
    let (config, exporter) = match configure(config, log) {
        Ok(configured) => configured,
        Err(error) => return print_error(USAGE_ERROR, &error),
    };
    if config.profiles
        && let Err(error) = profile::prepare()
    {
        return print_error(USAGE_ERROR, &error);
    }
    let threads =
        config.threads.unwrap_or_else(|| std::thread::available_parallelism().map_or(2, std::num::NonZero::get).max(2));
    // A node keeps one worker out of disk calls.
    let has_reserve = config.role != CommandRole::Gateway;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads + usize::from(has_reserve))
        .max_blocking_threads(if config.index.is_some() { BLOCKING_MAX_WITH_REDIS } else { BLOCKING_MAX })
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return print_error(USAGE_ERROR, &error),
    };
    let net = Arc::new(ReservingNet(Arc::new(TcpNet)));
    let seams = Seams { net, turns: Scheduler::of(threads), ..Seams::real() };
    let code = runtime.block_on(async {
        let _monitor = AbortOnDropHandle::new(tokio::spawn(exhaustion::monitor()));
        let stop = CancellationToken::new();
        let exporting = exporter.map(|(exporter, net)| tokio::spawn(exporter.run(net, stop.clone())));
        let code = live(config, nodes, seams, supervisor.as_ref()).await;
        stop.cancel();
        if let Some(exporting) = exporting {
            // The exporter has its own timeout, and a panic in it has already been logged.
            let _ = exporting.await;
        }
        code
    });
    runtime.shutdown_timeout(LEAVE_TIMEOUT);
    code
}

/// Raises the soft limit of open files to the hard one, if possible. Returns the limit in force.
fn raise_file_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let raised = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    if raised.is_ok() { limit.maximum } else { limit.current }.unwrap_or(u64::MAX)
}

fn configure(mut config: Config, log: &LogConfig) -> Result<(Config, Option<Exporting>), AnyError> {
    refuse_inherited_pipes(&config)?;
    config.limits = config.limits.within_files(raise_file_limit());
    file::exhaustion::start();
    // Values that are not UTF-8 cannot be ours.
    let variable = |name: &str| std::env::var(name).ok();
    let Some(traced) = traces::settings(&variable, &config.name, config.release.version)? else {
        holdfast_logging::start(log.env_filter()?, log.format, None);
        return Ok((config, None));
    };
    config.sampling = traced.sampling;
    let sources = host::sources();
    let net: Arc<dyn Net> = match &traced.authority {
        None => Arc::new(TcpNet),
        Some(ca) => {
            let dialer = tls::Dialer::new(&sources.clock, tls::authorities(&sources, ca)?, None);
            Arc::new(TlsNet { inner: Arc::new(TcpNet), dialer: Arc::new(dialer) })
        }
    };
    let (spans, exporter) = traces::exporter(traced, sources.clock);
    holdfast_logging::start(log.env_filter()?, log.format, Some(spans));
    Ok((config, Some((exporter, net))))
}

/// The node of each disk is a process that reads its files itself, and a pipe has only one reader. Nodes get secrets
/// by value, so those may be pipes.
fn refuse_inherited_pipes(config: &Config) -> Result<(), AnyError> {
    let is_pipe =
        |key: &str, path: &str| ["peer-ca", "peer-cert", "peer-key"].contains(&key) && file::is_stream(path.as_ref());
    match config.disks.iter().flat_map(|disks| &disks.inherited).find(|(key, path)| is_pipe(key, path.reveal())) {
        Some((key, path)) => {
            Err(format!("{key}: {} is a pipe, but the node of each disk must read it", path.reveal()).into())
        }
        None => Ok(()),
    }
}

/// The origin of a graceful shutdown request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShutdownSignal {
    /// `SIGTERM` from a process manager. Load balancers may still send requests.
    ByManager,
    /// `SIGINT` from a user who is waiting at a terminal.
    ByHand,
}

/// The two signals that request a graceful shutdown.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn listen() -> std::io::Result<Self> {
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())? })
    }

    async fn next(&mut self) -> ShutdownSignal {
        tokio::select! {
            _ = self.terminate.recv() => ShutdownSignal::ByManager,
            _ = self.interrupt.recv() => ShutdownSignal::ByHand,
        }
    }
}

async fn live(config: Config, nodes: usize, seams: Seams, supervisor: Option<&SupervisorLink>) -> ExitCode {
    let began = Instant::now();
    let mut signals = match Signals::listen() {
        Ok(signals) => signals,
        Err(error) => return print_error(USAGE_ERROR, &error),
    };
    let starting = async {
        let opens_data = config.role.has_replica() && config.disks.is_none();
        let watch = || start_watch::watch(&config.data, config.blobs.as_deref());
        let _watchdog = (opens_data && supervisor.is_none()).then(watch).transpose()?;

        if config.minio.is_some() {
            minio::check_files(&config, &seams)?;
        }
        let lock = || DataLock::for_node(&RealFiles, &config.data, config.blobs.as_deref());
        let lock = opens_data.then(lock).transpose()?;
        let plan = plan(config, nodes, supervisor).await?;
        let (config, nodes) = (plan.config.clone(), plan.nodes.len());
        let process = Process::start(plan, seams, Arc::new(RealFiles)).await?;
        Ok::<_, AnyError>((process, config, nodes, lock))
    };
    // The lock is held until everything has stopped.
    let (process, config, nodes, _lock) = tokio::select! {
        started = starting => match started {
            Ok(started) => started,
            Err(error) => return print_error(USAGE_ERROR, &error),
        },
        _ = signals.next() => return ExitCode::SUCCESS,
    };
    tracing::info!(
        role = config.role.as_str(),
        name = config.name,
        version = config.release.version,
        commit = config.release.commit,
        admin = config.admin_listen,
        ops = config.ops_listen,
        console = config.console.listen,
        "started"
    );
    let home = DataLocation::of(&RealFiles, &config.data);
    if home == DataLocation::Container && nodes > 0 && config.role != CommandRole::Dev {
        tracing::warn!(data = %config.data.display(), "no volume is mounted; data is deleted with the container");
    }
    let ready = async {
        process.ready().await;
        tracing::info!(after_ms = began.elapsed().as_millis() as u64, "ready");
        if config.role == CommandRole::Dev {
            Stdout.lines(&dev::greeting(&config, nodes, began.elapsed(), home));
        }
        if config.minio.is_some() {
            minio::announce(&config);
        }
        std::future::pending::<()>().await;
    };
    let at_work = async {
        tokio::select! {
            reason = process.failed() => {
                // Exit immediately: the process must not respond, write or transfer leadership any more.
                write_error(&reason);
                std::process::exit(FAILED.into());
            }
            () = ready => {}
            () = process.supervise() => {}
            Some(()) = OptionFuture::from(supervisor.map(|link| link.serve(&process))) => {}
        }
    };
    let mut at_work = Box::pin(at_work);
    let asked = tokio::select! {
        asked = signals.next() => asked,
        () = &mut at_work => ShutdownSignal::ByHand,
    };
    tracing::info!("stopping");
    let at_once = || print_error(FAILED, &"received a second signal; exiting without a graceful shutdown");
    if asked == ShutdownSignal::ByManager && !config.linger.is_zero() {
        process.leave();
        tokio::select! {
            () = sleep(config.linger) => {}
            () = &mut at_work => {}
            _ = signals.next() => return at_once(),
        }
    }
    drop(at_work);
    tokio::select! {
        () = process.stop() => {
            tracing::info!("stopped");
            ExitCode::SUCCESS
        }
        _ = signals.next() => at_once(),
    }
}

/// Binds every listener, and loads the certificates for them.
async fn plan(mut config: Config, nodes: usize, supervisor: Option<&SupervisorLink>) -> Result<ProcessPlan, AnyError> {
    let seams = Seams::real();
    clock::check(&*seams.clock)?;
    let sources = tls::Sources { files: Arc::new(RealFiles), clock: seams.clock.clone() };
    let certificates = Arc::new(Tls::load(&config.tls, sources)?);
    let net = Arc::new(ReservingNet(seams.net.clone()));
    let sockets = Arc::new(Sockets::new(certificates.peer_net(net)));
    if config.website.is_served() {
        config.website.listen = sockets.bind(&config.website.listen, "websites").await?;
    }
    let plan = if config.role == CommandRole::Dev {
        dev::plan(config, nodes, sockets, certificates, &RealFiles, &*seams.random).await?
    } else if let Some(supervisor) = supervisor {
        sockets.adopt(&config.peer_listen, Box::new(ReservingListener(supervisor.listener(&config.peer_listen)?)));
        let node = NodeConfig { watchdog: supervisor.watchdog.clone(), ..node_config(&config) };
        ProcessPlan { nodes: vec![node], config, machine: None, sockets, tls: certificates }
    } else {
        let machine = match config.disks.clone() {
            Some(disks) => Some(Machine::open(&mut config, disks, &sockets).await?),
            None => None,
        };
        if config.role.has_gateway() {
            config.s3_listen = sockets.bind(&config.s3_listen, "S3").await?;
        }
        if !config.console.listen.is_empty() {
            config.console.listen = match sockets.bind(&config.console.listen, "the web console").await {
                // Only one process per machine gets the default port; the others must still start after an upgrade.
                Err(taken) if !config.console.chosen => {
                    tracing::info!(%taken, "cannot bind the console port; console disabled (set console-listen)");
                    String::new()
                }
                bound => bound?,
            };
        }
        if config.minio.is_some() {
            let plan = minio::plan(config, sockets, certificates, &RealFiles, &*seams.random).await?;
            protect(&plan);
            return Ok(plan);
        }
        config.admin_listen = sockets.bind(&config.admin_listen, "the admin API").await?;
        config.ops_listen = sockets.bind(&config.ops_listen, "metrics and health").await?;
        let mut nodes = Vec::new();
        if config.role.has_replica() && machine.is_none() {
            config.peer_listen = sockets.bind(&config.peer_listen, "peers").await?;
            nodes.push(node_config(&config));
        }
        ProcessPlan { config, nodes, machine, sockets, tls: certificates }
    };
    protect(&plan);
    Ok(plan)
}

/// Enables TLS on the configured listeners, and warns about exposed listeners without it.
fn protect(plan: &ProcessPlan) {
    let ProcessPlan { config, sockets, tls, .. } = plan;
    let mut listeners = vec![(Port::Admin, &config.admin_listen, "admin API"), (Port::Ops, &config.ops_listen, "ops")];
    if config.role.has_gateway() {
        listeners.push((Port::S3, &config.s3_listen, "S3"));
        listeners.push((Port::Console, &config.console.listen, "web console"));
        listeners.push((Port::Website, &config.website.listen, "websites"));
    }
    let loopback = config.minio.as_ref().and_then(|minio| minio.loopback_listen.as_ref());
    listeners.extend(loopback.map(|address| (Port::S3, address, "S3")));
    for (port, address, purpose) in listeners {
        match tls.server(port).filter(|_| config.tls.covers(port)) {
            Some(acceptor) => sockets.protect(address, acceptor),
            // Metrics and health contain no secrets.
            None if port == Port::Ops || address.is_empty() || peers::is_loopback(address) => {}
            None => tracing::warn!(purpose, address, "this listener is not encrypted; set tls-cert and tls-key"),
        }
    }
    match tls.peers() {
        Some(acceptor) => sockets.protect(&config.peer_listen, acceptor),
        None if config.is_supervised || config.peer_listen.is_empty() || peers::is_loopback(&config.peer_listen) => {}
        None => tracing::warn!(
            address = config.peer_listen,
            "traffic between nodes is not encrypted; set peer-tls to prefer on every process, and then to require"
        ),
    }
    if !config.is_supervised && config.tls.peers.as_ref().is_some_and(|peers| peers.allows_plaintext) {
        tracing::warn!(
            "peer-tls is prefer, which still allows plaintext; set it to require once no process has it off"
        );
    }
}
