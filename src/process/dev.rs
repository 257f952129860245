//! `holdfast dev`: a whole cluster in one process. Keys and peer ports are saved for the next start in `dev.json` in
//! the data directory, readable only by its owner. A configuration file for the AWS tools is written next to it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_gateway_store::encryption::{KeyRing, KeyRingError};
use holdfast_replica::file::{self, Files};
use holdfast_replica::node::{Bootstrap, NodeConfig};
use holdfast_wire::seam::Random;
use serde::{Deserialize, Serialize};

use crate::config::{Config, ConfiguredPeer, ProbeAddress, RootCredentials, Secret, node_config, peers};
use crate::host;
use crate::host::container::DataLocation;
use crate::process::compose::ProcessPlan;
use crate::process::sockets::{BindError, Sockets};
use crate::tls::{Port, Tls};

/// Name of the configuration file for the AWS tools.
const AWS_CONFIG: &str = "aws.config";
/// Without this setting, boto3 and AWS CLI version 1 presign URLs with the obsolete Signature Version 2.
const SIGNATURE: &str = "signature_version = s3v4";

/// State saved between starts.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DevState {
    access_key: String,
    secret_key: String,
    /// 32 bytes in base64.
    #[serde(default)]
    encryption_key: String,
    /// Peer port of each node.
    peer_ports: Vec<u16>,
}

/// A startup error of `dev`. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// The state file cannot be read or written.
    #[error("{}: {error}", path.display())]
    Kept { path: PathBuf, error: io::Error },
    /// The state file cannot be parsed.
    #[error("{}: the file is damaged: {error}; move the directory away to start a new cluster", path.display())]
    Damaged { path: PathBuf, error: serde_json::Error },
    /// Fewer nodes than at the last start might not reach quorum.
    #[error(
        "{} holds the data of {was} nodes; start with --nodes {was} or more, or use a different --data",
        path.display()
    )]
    FewerNodes {
        /// The data directory.
        path: PathBuf,
        /// Nodes at the last start.
        was: usize,
    },
    /// The encryption key in the state file is invalid.
    #[error("{}: {error}; move the directory away to start a new cluster", path.display())]
    Key { path: PathBuf, error: KeyRingError },
    #[error(transparent)]
    Bind(#[from] BindError),
}

/// Binds the listeners and configures the nodes.
pub async fn plan(
    mut config: Config,
    nodes: usize,
    sockets: Arc<Sockets>,
    tls: Arc<Tls>,
    files: &dyn Files,
    random: &dyn Random,
) -> Result<ProcessPlan, DevError> {
    let path = config.data.join("dev.json");
    let failed = |error| DevError::Kept { path: config.data.clone(), error };
    files.create_dir_all(&config.data).map_err(failed)?;
    let mut kept = match file::read(files, &path).map_err(failed)? {
        Some(bytes) => {
            serde_json::from_slice(&bytes).map_err(|error| DevError::Damaged { path: path.clone(), error })?
        }
        None => DevState::default(),
    };
    if kept.peer_ports.len() > nodes {
        return Err(DevError::FewerNodes { path: config.data, was: kept.peer_ports.len() });
    }
    if kept.access_key.is_empty() {
        (kept.access_key, kept.secret_key) = draw_key(random);
    }
    let kept_root = RootCredentials { access: kept.access_key.clone(), secret: Secret::new(kept.secret_key.clone()) };
    config.root.get_or_insert(kept_root);
    if kept.encryption_key.is_empty() {
        kept.encryption_key = KeyRing::draw_key(random);
    }
    if config.encryption_keys.is_none() {
        let ring = KeyRing::parse(&format!("dev:{}", kept.encryption_key));
        config.encryption_keys = Some(Arc::new(ring.map_err(|error| DevError::Key { path: path.clone(), error })?));
    }

    config.s3_listen = sockets.bind(&config.s3_listen, "S3").await?;
    config.admin_listen = bind_beside(&sockets, &config.s3_listen, &config.admin_listen, 1, "the admin API").await?;
    config.ops_listen = bind_beside(&sockets, &config.s3_listen, &config.ops_listen, 2, "metrics and health").await?;
    let console = config.console.listen.clone();
    config.console.listen = match config.console.chosen || !peers::is_loopback(&console) {
        true => sockets.bind(&console, "the web console").await?,
        false => bind_beside(&sockets, &config.s3_listen, &console, 4, "the web console").await?,
    };
    let mut addresses = Vec::new();
    for at in 0..nodes {
        let before = kept.peer_ports.get(at).copied().unwrap_or(0);
        let address = match sockets.bind(&format!("127.0.0.1:{before}"), "peers").await {
            Err(_) if before != 0 => sockets.bind("127.0.0.1:0", "peers").await?,
            bound => bound?,
        };
        addresses.push(address);
    }
    kept.peer_ports = addresses.iter().filter_map(|address| peers::port(address)).collect();
    let bytes = serde_json::to_vec_pretty(&kept).expect("what is kept is always serializable");
    host::write_private(files, &path, &bytes).map_err(|error| DevError::Kept { path, error })?;
    let path = config.data.join(AWS_CONFIG);
    let settings = format!("[default]\nregion = {}\ns3 =\n    {SIGNATURE}\n", config.region);
    file::replace(files, &path, settings.as_bytes()).map_err(|error| DevError::Kept { path, error })?;

    config.peers = (1..)
        .zip(&addresses)
        .map(|(at, address)| ConfiguredPeer { name: format!("n{at}"), address: address.clone() })
        .collect();
    let common = node_config(&config);
    let nodes = config
        .peers
        .iter()
        .map(|peer| NodeConfig {
            name: peer.name.clone(),
            data: config.data.join(&peer.name),
            listen: peer.address.clone(),
            address: peer.address.clone(),
            faults: config.enable_faults.then(Arc::default),
            // All members are in this process, so there is no existing cluster to wait for.
            bootstrap: Bootstrap::Auto,
            bootstrap_wait: std::time::Duration::ZERO,
            ..common.clone()
        })
        .collect();
    Ok(ProcessPlan { config, nodes, machine: None, sockets, tls })
}

/// An access key id of 20 and a secret of 40 characters, like those of AWS.
fn draw_key(random: &dyn Random) -> (String, String) {
    let mut bytes = [0; 29];
    random.fill(&mut bytes);
    (format!("HF{}", hex::encode_upper(&bytes[..9])), hex::encode(&bytes[9..]))
}

/// Binds the configured address. If it is the default, binds the S3 port plus `offset` instead, or any free port if
/// that is in use.
async fn bind_beside(
    sockets: &Sockets,
    s3: &str,
    configured: &str,
    offset: u16,
    purpose: &'static str,
) -> Result<String, BindError> {
    let usual = format!("127.0.0.1:{}", 9000 + offset);
    if configured != usual {
        return sockets.bind(configured, purpose).await;
    }
    let beside = peers::port(s3).and_then(|port| port.checked_add(offset)).unwrap_or(0);
    match sockets.bind(&format!("127.0.0.1:{beside}"), purpose).await {
        Ok(bound) => Ok(bound),
        Err(_) => sockets.bind("127.0.0.1:0", purpose).await,
    }
}

/// The banner printed when the cluster is ready. In a container, it shows the addresses and commands to use from the
/// host.
pub fn greeting(config: &Config, nodes: usize, took: std::time::Duration, home: DataLocation) -> String {
    let data = config.data.display();
    let (s3, admin, ops) =
        (ProbeAddress::of(&config.s3_listen, false).address, &config.admin_listen, &config.ops_listen);
    let console = ProbeAddress::of(&config.console.listen, false).address;
    let (access, secret) = config.root.as_ref().map_or(("", ""), |root| (&root.access, root.secret.reveal()));
    let region = &config.region;
    let plural = if nodes == 1 { "node" } else { "nodes" };
    let seconds = took.as_secs_f64();
    let scheme = |port| if config.tls.covers(port) { "https" } else { "http" };
    let (s3, admin, ops) = (
        format!("{}://{s3}", scheme(Port::S3)),
        format!("{}://{admin}", scheme(Port::Admin)),
        format!("{}://{ops}", scheme(Port::Ops)),
    );
    let console = format!("{}://{console}", scheme(Port::Console));
    let console_port = peers::port(&config.console.listen).unwrap_or_default();
    let status = if admin == "http://127.0.0.1:9001" { String::new() } else { format!(" --admin {admin}") };
    let beside = match home {
        DataLocation::Machine => format!(
            "\x20 console  {console}        (sign in with the keys below)\n\
             \x20 admin    {admin}        (holdfast cluster status{status})\n\
             \x20 metrics  {ops}/metrics\n"
        ),
        // Only published ports are reachable from the host.
        DataLocation::Volume | DataLocation::Container => format!(
            "\x20 console  {console}        (needs `-p {console_port}:{console_port}`; sign in with the keys below)\n\
             \x20 status   docker exec CONTAINER holdfast cluster status{status}\n"
        ),
    };
    let websites = match (peers::port(&config.website.listen), config.website.domains.names().first()) {
        (Some(port), Some(domain)) => format!("  websites {}://BUCKET.{domain}:{port}\n", scheme(Port::Website)),
        _ => String::new(),
    };
    let settings = match home {
        DataLocation::Machine => {
            let path =
                std::path::absolute(config.data.join(AWS_CONFIG)).unwrap_or_else(|_| config.data.join(AWS_CONFIG));
            format!("export AWS_CONFIG_FILE='{}'", path.display())
        }
        DataLocation::Volume | DataLocation::Container => {
            "aws configure set default.s3.signature_version s3v4".to_owned()
        }
    };
    let admin_export = match home {
        DataLocation::Machine if !status.is_empty() => format!("  export HOLDFAST_ADMIN={admin}\n"),
        DataLocation::Machine | DataLocation::Volume | DataLocation::Container => String::new(),
    };
    let fate = match home {
        DataLocation::Machine | DataLocation::Volume => "Press Ctrl-C to stop. The data is kept.".to_owned(),
        DataLocation::Container => format!(
            "No volume is mounted, so the data is deleted with the container. Add `-v holdfast:{data}` to keep it."
        ),
    };
    format!(
        "\nHoldfast is ready after {seconds:.2} s: {nodes} {plural}, data in {data}\n\n\
         \x20 S3       {s3}\n\
         {websites}{beside}\n\
         Copy and paste:\n\n\
         \x20 unset AWS_PROFILE AWS_SESSION_TOKEN\n\
         \x20 export AWS_ENDPOINT_URL={s3} AWS_REGION={region} AWS_DEFAULT_REGION={region}\n\
         \x20 export AWS_ACCESS_KEY_ID={access} AWS_SECRET_ACCESS_KEY={secret}\n\
         \x20 {settings}\n\
         {admin_export}\
         \x20 aws s3 mb s3://demo\n\
         \x20 echo hello | aws s3 cp - s3://demo/hello\n\
         \x20 aws s3 ls s3://demo/\n\
         \x20 curl \"$(aws s3 presign s3://demo/hello)\"\n\n\
         {fate}\n"
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;

    use holdfast_replica::file::RealFiles;
    use holdfast_wire::seam::{OsRandom, SystemClock, TcpNet};

    use super::*;
    use crate::config::key::CommandRole;
    use crate::config::{layer, settings};

    async fn plan_in(data: &Path, nodes: usize, sockets: &Arc<Sockets>) -> Result<ProcessPlan, DevError> {
        let flags = [("data", data.to_str().unwrap()), ("s3-listen", "127.0.0.1:0")];
        let layer = settings([], [], &|_| Ok(None)).unwrap();
        let flags = flags.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let layer = layer::merge([layer, layer::flags(flags).unwrap()]);
        let config = Config::new(CommandRole::Dev, &layer, &|_| Ok(None)).unwrap();
        let sources = crate::tls::Sources { files: Arc::new(RealFiles), clock: Arc::new(SystemClock) };
        let tls = Arc::new(Tls::load(&config.tls, sources).unwrap());
        plan(config, nodes, sockets.clone(), tls, &RealFiles, &OsRandom).await
    }

    fn fresh() -> Arc<Sockets> {
        Arc::new(Sockets::new(Arc::new(TcpNet)))
    }

    #[tokio::test]
    async fn a_second_start_has_the_same_keys_and_ports() {
        let dir = tempfile::tempdir().unwrap();
        let first = plan_in(dir.path(), 3, &fresh()).await.unwrap();
        let root = first.config.root.clone().unwrap();
        assert_eq!((root.access.len(), root.secret.reveal().len()), (20, 40));
        assert_eq!(first.nodes.len(), 3);
        assert_eq!(first.nodes[2].data, dir.path().join("n3"));
        assert!(first.config.s3_listen != first.config.admin_listen && !first.config.ops_listen.ends_with(":0"));
        let mode = std::fs::metadata(dir.path().join("dev.json")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let peers = first.config.peers.clone();
        drop(first);

        let second = plan_in(dir.path(), 3, &fresh()).await.unwrap();
        assert_eq!(second.config.root, Some(root.clone()));
        assert_eq!(second.config.peers, peers);

        // Its ports are taken now: other ones are found, the keys stay.
        let third = plan_in(dir.path(), 4, &fresh()).await.unwrap();
        assert_eq!(third.config.root, Some(root));
        assert!(third.config.peers[0].address != peers[0].address && third.nodes.len() == 4);
        assert!(matches!(plan_in(dir.path(), 3, &fresh()).await, Err(DevError::FewerNodes { was: 4, .. })));
    }

    #[tokio::test]
    async fn the_greeting_can_be_pasted() {
        let dir = tempfile::tempdir().unwrap();
        let plan = plan_in(dir.path(), 1, &fresh()).await.unwrap();
        let took = std::time::Duration::from_millis(340);
        let text = greeting(&plan.config, 1, took, DataLocation::Machine);
        let root = plan.config.root.clone().unwrap();
        for told in [&plan.config.s3_listen, &root.access, root.secret.reveal(), "0.34 s", "1 node,", "data is kept"] {
            assert!(text.contains(told), "{told}: {text}");
        }
        let export = format!("\n  export HOLDFAST_ADMIN=http://{}\n  aws s3 mb", plan.config.admin_listen);
        assert!(text.contains(&export), "{text}");
        let config = Config { s3_listen: "[::]:9000".to_owned(), ..plan.config };
        let text = greeting(&config, 1, took, DataLocation::Container);
        let console = peers::port(&config.console.listen).unwrap();
        let publish = format!("-p {console}:{console}");
        let told = ["AWS_ENDPOINT_URL=http://127.0.0.1:9000 ", "deleted with the container", "docker exec", &publish];
        assert!(told.into_iter().all(|told| text.contains(told)) && !text.contains("metrics"), "{text}");
        assert!(!text.contains("HOLDFAST_ADMIN"), "{text}");

        let config = Config { admin_listen: "127.0.0.1:9001".to_owned(), ..config };
        assert!(!greeting(&config, 1, took, DataLocation::Machine).contains("HOLDFAST_ADMIN"));
    }

    #[tokio::test]
    async fn a_directory_that_cannot_be_made_is_one_line() {
        let dir = tempfile::tempdir().unwrap();
        RealFiles.open(&dir.path().join("file"), file::OpenMode::Create).unwrap();
        let error = plan_in(&dir.path().join("file"), 3, &fresh()).await.err().unwrap().to_string();
        assert!(error.contains("file: ") && !error.contains('\n'), "{error}");
    }
}
