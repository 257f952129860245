//! Preflight checks of the machine, for a node that is running or about to start. They write only a temporary file of
//! 4 KiB, which measures fsync latency. They sign in to the LDAP directory and the KMS, and record a rejected secret ID.

mod certificates;
pub mod command;
mod kms;
mod ldap;
mod limits;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_replica::file::{Files, OpenMode};
use holdfast_replica::index::engine::{RedisInfo, look};
use holdfast_replica::node::blob_dir::{self, BlobDirState};
use holdfast_wire::seam::{Clock, Net, Seams};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::config::{Config, DiskCheck, DisksConfig, Secret};
use crate::host::mounts::MountTable;
use crate::tls::{PeerTls, Sources, Tls, TlsConfig};

/// The number of fsync calls that are measured.
const SYNCS: usize = 50;
/// A median above this makes every write slow.
const SYNC_SLOW: Duration = Duration::from_millis(10);
/// The same for a separate blob disk, which may well be a hard disk.
const BLOB_SYNC_SLOW: Duration = Duration::from_millis(100);
/// A file system is nearly full if less than 1/N of it is free.
const FREE_PART: u64 = 20;
/// How long a peer may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckStatus {
    Ok,
    /// The process will run, but may perform badly.
    Warn,
    /// The process will not run, or cannot keep its guarantees.
    Fail,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The subject of the check.
    pub what: String,
    #[serde(rename = "verdict")]
    pub status: CheckStatus,
    /// The finding and, if there is a problem, the remedy.
    pub found: String,
}

fn check(what: &'static str, status: CheckStatus, found: impl Into<String>) -> Check {
    Check { what: what.to_owned(), status, found: found.into() }
}

/// Runs all checks for a process with this configuration.
pub async fn examine(config: &Config, files: Arc<dyn Files>, net: Arc<dyn Net>, clock: Arc<dyn Clock>) -> Vec<Check> {
    let mut found = Vec::new();
    if config.role.has_replica() {
        match &config.disks {
            Some(disks) => found.extend(several_disks(&*files, disks)),
            None => found.extend(disk(&*files, &config.data, SYNC_SLOW).into_iter().chain(blobs(&*files, config))),
        }
        found.extend(config.index.as_ref().map(redis));
    }
    found.push(time(&*clock));
    let sources = Sources { files: files.clone(), clock };
    // Without the fallback of `prefer`, to reveal the peers that `require` would cut off. Unusable files are reported
    // below.
    let peers = config.tls.peers.clone().map(|peers| PeerTls { allows_plaintext: false, ..peers });
    let tls = Tls::load(&TlsConfig { peers, ..TlsConfig::default() }, sources.clone());
    let secure = tls.ok().filter(|tls| tls.peers().is_some()).map(|tls| tls.peer_net(net.clone()));
    for peer in &config.peers {
        found.push(name(&peer.address).await);
        if peer.name != config.name {
            let reached = reach(&*net, &peer.address).await;
            found.push(match &secure {
                Some(secure) if reached.status == CheckStatus::Ok => handshake(&**secure, &peer.address).await,
                _ => reached,
            });
        }
    }
    let listens = [
        (config.role.has_gateway(), &config.s3_listen),
        (true, &config.admin_listen),
        (true, &config.ops_listen),
        // The default console port is allowed to be in use.
        (config.console.chosen, &config.console.listen),
        (true, &config.website.listen),
        (config.role.has_replica(), &config.peer_listen),
    ];
    for (_, address) in listens.iter().filter(|(used, address)| *used && !address.is_empty()) {
        found.push(port(&*net, address).await);
    }
    found.extend(certificates::examine(config, &sources));
    let seams = Seams { net, clock: sources.clock.clone(), ..Seams::real() };
    found.extend(ldap::examine(config, &sources).await);
    found.extend(kms::examine(config, &seams, sources).await);
    found.extend(limits::examine(config, &*files));
    found
}

/// Checks the mount of each disk, and writes only to those that pass.
fn several_disks(files: &dyn Files, disks: &DisksConfig) -> Vec<Check> {
    let (table, mut devices, mut found) = (MountTable::read().unwrap_or_default(), Vec::new(), Vec::new());
    for path in disks.disks.iter().map(|disk| table.resolve(&disk.path)) {
        let fail = |why: &str| check("disk", CheckStatus::Fail, format!("{}: {why}", path.display()));
        match disks.check.mount(&table, &path) {
            Err(why) => found.push(fail(&why)),
            Ok(Some(mount)) if disks.check == DiskCheck::Separate && devices.contains(&mount.device) => {
                found.push(fail("it is on the same file system as another disk"));
            }
            Ok(_) if !path.is_dir() => found.push(fail("the directory does not exist or is unreadable")),
            Ok(mount) => {
                devices.extend(mount.map(|mount| mount.device));
                found.extend(disk(files, &path, if disks.metadata.is_some() { BLOB_SYNC_SLOW } else { SYNC_SLOW }));
            }
        }
    }
    found.extend(disks.metadata.iter().flat_map(|path| disk(files, path, SYNC_SLOW)));
    found
}

/// Checks that the setting `blobs` fits the data directory, and then the disk that it names.
fn blobs(files: &dyn Files, config: &Config) -> Vec<Check> {
    let (status, found) = match blob_dir::inspect(files, &config.data, config.blobs.as_deref()) {
        Err(refusal) => return vec![check("blobs", CheckStatus::Fail, refusal.to_string())],
        Ok(BlobDirState::Inside) => return Vec::new(),
        Ok(BlobDirState::New) => (CheckStatus::Ok, "is empty, and on a disk of its own"),
        Ok(BlobDirState::Paired) => (CheckStatus::Ok, "belongs to the data directory"),
        Ok(BlobDirState::Emptied) => (CheckStatus::Warn, "is empty: the node will join its cluster as a new node"),
    };
    let dir = blob_dir::path(&config.data, config.blobs.as_deref());
    let mut checks = vec![check("blobs", status, format!("{} {found}", dir.display()))];
    checks.extend(disk(files, &dir, BLOB_SYNC_SLOW));
    checks
}

/// Checks a directory, or its nearest existing ancestor.
fn disk(files: &dyn Files, data: &Path, sync_slow: Duration) -> Vec<Check> {
    let there = data.ancestors().map(|path| if path.as_os_str().is_empty() { Path::new(".") } else { path });
    let Some(data) = there.into_iter().find(|path| files.read_dir(path).is_ok()) else {
        return vec![check(
            "disk",
            CheckStatus::Fail,
            format!("cannot create {}: none of its parent directories is readable", data.display()),
        )];
    };
    let shown = data.display();
    let mut found = Vec::new();
    match files.space(data) {
        Ok(space) if space.free < space.total / FREE_PART => {
            let text = format!("{shown} has {} of {} MiB free: nearly full", space.free >> 20, space.total >> 20);
            found.push(check("disk", CheckStatus::Warn, text));
        }
        Ok(space) => {
            let text = format!("{shown} has {} of {} MiB free", space.free >> 20, space.total >> 20);
            found.push(check("disk", CheckStatus::Ok, text));
        }
        Err(error) => found.push(check("disk", CheckStatus::Fail, format!("{shown}: {error}"))),
    }
    found.push(match syncs(files, data) {
        Ok((median, worst)) => {
            let text = format!("{SYNCS} fsyncs of 4 KiB: median {median:?}, slowest {worst:?}");
            match median > sync_slow {
                true => check(
                    "fsync",
                    CheckStatus::Warn,
                    format!("{text}; every write waits for an fsync on a quorum of nodes"),
                ),
                false => check("fsync", CheckStatus::Ok, text),
            }
        }
        Err(error) => check("fsync", CheckStatus::Fail, format!("cannot write to {shown}: {error}")),
    });
    found
}

/// Checks the Redis server that stores the index.
fn redis(url: &Secret) -> Check {
    match look(url.reveal()) {
        Err(error) => check("redis", CheckStatus::Fail, error.to_string()),
        Ok(found) => {
            let RedisInfo { place, version, used, limit, policy, question } = found;
            let room = if limit == 0 { "no limit".to_owned() } else { format!("of {} MiB", limit >> 20) };
            let text = format!("{place}: version {version}, {} MiB used, {room}, round trip {question:?}", used >> 20);
            match policy == "noeviction" || limit == 0 {
                true => check("redis", CheckStatus::Ok, text),
                false => {
                    let advice = "an evicted index has to be rebuilt: set maxmemory-policy noeviction";
                    check("redis", CheckStatus::Warn, format!("{text}, maxmemory-policy {policy}; {advice}"))
                }
            }
        }
    }
}

fn syncs(files: &dyn Files, data: &Path) -> std::io::Result<(Duration, Duration)> {
    let path = data.join(format!("doctor-{}", std::process::id()));
    let file = files.open(&path, OpenMode::Create)?;
    let measured = (0..SYNCS).map(|at| {
        let began = Instant::now();
        file.write_all_at(&[at as u8; 4096], 0)?;
        file.sync_data()?;
        Ok(began.elapsed())
    });
    let measured: std::io::Result<Vec<_>> = measured.collect();
    files.remove_file(&path)?;
    let mut measured = measured?;
    measured.sort_unstable();
    Ok((measured[SYNCS / 2], measured[SYNCS - 1]))
}

/// Checks the clock. A signed request is valid only within 15 minutes of it.
fn time(clock: &dyn Clock) -> Check {
    if let Err(wrong) = crate::host::clock::check(clock) {
        return check("clock", CheckStatus::Fail, wrong.to_string());
    }
    match is_synchronized() {
        Some(false) => {
            let text = "not synchronized by a time service, according to the kernel; requests are rejected at a skew \
             of 15 minutes";
            check("clock", CheckStatus::Warn, text)
        }
        Some(true) => check("clock", CheckStatus::Ok, "synchronized by a time service"),
        None => check("clock", CheckStatus::Ok, "set, but the kernel does not report whether it is synchronized"),
    }
}

/// Whether the kernel considers the clock synchronized, according to a read-only call of adjtimex(2).
fn is_synchronized() -> Option<bool> {
    // SAFETY: an all-zero `timex` is valid and requests no change; the kernel fills it in.
    let (state, timex) = unsafe {
        let mut timex: libc::timex = std::mem::zeroed();
        (libc::adjtimex(&mut timex), timex)
    };
    if state < 0 { None } else { Some(timex.status & libc::STA_UNSYNC == 0) }
}

async fn name(address: &str) -> Check {
    match timeout(CONNECT_TIMEOUT, tokio::net::lookup_host(address)).await {
        Ok(Ok(mut found)) => match found.next() {
            Some(first) => check("name", CheckStatus::Ok, format!("{address} resolves to {}", first.ip())),
            None => check("name", CheckStatus::Warn, format!("{address} has no address yet")),
        },
        Ok(Err(error)) => check("name", CheckStatus::Warn, format!("{address} does not resolve yet: {error}")),
        Err(_) => {
            check("name", CheckStatus::Warn, format!("{address}: the DNS lookup timed out after {CONNECT_TIMEOUT:?}"))
        }
    }
}

async fn reach(net: &dyn Net, address: &str) -> Check {
    match timeout(CONNECT_TIMEOUT, net.connect(address)).await {
        Ok(Ok(_)) => check("peer", CheckStatus::Ok, format!("{address} accepts connections")),
        Ok(Err(error)) => check(
            "peer",
            CheckStatus::Warn,
            format!("{address}: {error}; this is expected if that node is not running yet"),
        ),
        Err(_) => check(
            "peer",
            CheckStatus::Warn,
            format!("{address}: the connection timed out after {CONNECT_TIMEOUT:?}; check for a firewall"),
        ),
    }
}

async fn handshake(secure: &dyn Net, address: &str) -> Check {
    match timeout(CONNECT_TIMEOUT, secure.connect(address)).await {
        Ok(Ok(_)) => check("peer", CheckStatus::Ok, format!("{address} accepts connections with TLS")),
        Ok(Err(error)) => check("peer", CheckStatus::Warn, format!("{address}: {error}")),
        Err(_) => check(
            "peer",
            CheckStatus::Warn,
            format!("{address}: the TLS handshake timed out after {CONNECT_TIMEOUT:?}"),
        ),
    }
}

async fn port(net: &dyn Net, address: &str) -> Check {
    match net.listen(address).await {
        Ok(_) => check("port", CheckStatus::Ok, format!("{address} is free")),
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {
            check("port", CheckStatus::Warn, format!("{address} is in use; this is expected if this node is running"))
        }
        Err(error) => check("port", CheckStatus::Fail, format!("{address}: {error}")),
    }
}

pub fn text(checks: &[Check]) -> String {
    let line = |check: &Check| {
        let status = match check.status {
            CheckStatus::Ok => "ok  ",
            CheckStatus::Warn => "warn",
            CheckStatus::Fail => "FAIL",
        };
        format!("{status}  {:7} {}\n", check.what, check.found)
    };
    checks.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_replica::file::RealFiles;
    use holdfast_wire::seam::{SystemClock, TcpNet};

    use super::*;
    use crate::config::key::CommandRole;

    struct At(u64);

    impl Clock for At {
        fn unix_millis(&self) -> u64 {
            self.0
        }
    }

    #[tokio::test]
    async fn a_healthy_machine_passes_and_is_not_changed() {
        let dir = tempfile::tempdir().unwrap();
        let holder = TcpNet.listen("127.0.0.1:0").await.unwrap();
        let taken = holder.local_addr().unwrap().to_string();
        let flags = [("data", dir.path().to_str().unwrap()), ("s3-listen", &taken), ("admin-listen", "127.0.0.1:0")];
        let mut flags: Vec<_> = flags.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        flags.push(("ops-listen".to_owned(), "127.0.0.1:0".to_owned()));
        let read = |_: &Path| Ok(None);
        let settings = crate::config::settings(flags, [], &read).unwrap();
        let config = Config::new(CommandRole::Dev, &settings, &read).unwrap();
        let found = examine(&config, Arc::new(RealFiles), Arc::new(TcpNet), Arc::new(SystemClock)).await;
        assert!(found.iter().all(|check| check.status < CheckStatus::Fail), "{}", text(&found));
        assert!(text(&found).contains(&format!("warn  port    {taken} is in use")), "{}", text(&found));
        assert!(found.iter().any(|check| check.what == "fsync"));
        assert!(RealFiles.read_dir(dir.path()).unwrap().is_empty());
        let beneath = dir.path().join("not/there/yet");
        let found = disk(&RealFiles, &beneath, SYNC_SLOW);
        assert!(found.iter().all(|check| check.status < CheckStatus::Fail), "{}", text(&found));
        assert!(RealFiles.read_dir(dir.path()).unwrap().is_empty(), "nothing is made");
    }

    /// The output of the certificate checks for a node with the certificates in `dir`.
    fn certs(dir: &Path, address: &str, ca: &str, now_ms: u64) -> String {
        let at = |name: &str| dir.join(name).display().to_string();
        let flags = [
            ("name", "n1".to_owned()),
            ("peers", format!("n1={address}")),
            ("data", at("data")),
            ("tls-cert", at("n1.crt")),
            ("tls-key", at("n1.key")),
            ("peer-cert", at("n1.crt")),
            ("peer-key", at("n1.key")),
            ("peer-ca", at(ca)),
            ("s3-domains", "s3.example".to_owned()),
        ];
        let flags = flags.map(|(name, value)| (name.to_owned(), value));
        let environment = [("HOLDFAST_ROOT_ACCESS_KEY", "operator"), ("HOLDFAST_ROOT_SECRET_KEY", "sixteen-letters!")];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let read = |_: &Path| Ok(None);
        let settings = crate::config::settings(flags, environment, &read).unwrap();
        let config = Config::new(CommandRole::Server, &settings, &read).unwrap();
        let sources = Sources { files: Arc::new(RealFiles), clock: Arc::new(At(now_ms)) };
        text(&certificates::examine(&config, &sources))
    }

    #[test]
    fn certificates_are_verified_as_clients_and_peers_would() {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let sources = Sources { files: Arc::new(RealFiles), clock: Arc::new(SystemClock) };
        for (dir, subjects) in [(&dir, vec!["n1=localhost".to_owned()]), (&other, Vec::new())] {
            crate::resource::certs::init(&sources, dir.path(), &subjects, 90).unwrap();
        }
        RealFiles.rename(&other.path().join("ca.crt"), &dir.path().join("other.crt")).unwrap();
        let now = SystemClock.unix_millis();
        let days = |days: u64| now + days * 86_400_000;
        let sound = certs(dir.path(), "localhost:9003", "ca.crt", now);
        assert!(sound.contains("for clients, valid for 89 days") || sound.contains("valid for 90 days"), "{sound}");
        assert!(sound.contains("signed by the peer CA, for localhost:9003"), "{sound}");
        assert!(sound.contains("warn  certs   ") && sound.contains("does not cover *.s3.example"), "{sound}");
        assert!(!sound.contains("FAIL"), "{sound}");
        let soon = certs(dir.path(), "localhost:9003", "ca.crt", days(70));
        assert!(soon.contains("days: renew it") && !soon.contains("FAIL"), "{soon}");
        let late = certs(dir.path(), "localhost:9003", "ca.crt", days(100));
        assert!(late.contains("FAIL") && late.contains("the certificate expired on"), "{late}");
        let name = certs(dir.path(), "127.0.0.1:9003", "ca.crt", now);
        assert!(name.contains("peers will reject it: its certificate is not for 127.0.0.1"), "{name}");
        let stranger = certs(dir.path(), "localhost:9003", "other.crt", now);
        assert!(stranger.contains("issued by a CA that is not trusted"), "{stranger}");
        let nothing = certs(dir.path(), "localhost:9003", "n1.key", now);
        assert!(nothing.contains("no certificate in PEM form"), "{nothing}");
    }

    #[test]
    fn a_clock_that_was_never_set_is_found() {
        assert_eq!(time(&At(0)).status, CheckStatus::Fail);
        assert_ne!(time(&SystemClock).status, CheckStatus::Fail);
    }
}
