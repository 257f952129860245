//! MinIO with three servers of one drive each, which it codes 2+1. It syncs writes. Its scanner runs at the slowest
//! speed, so that it takes no CPU time from other stores; this favours MinIO.

use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use super::setup::{MASTER_KEY, Security, User};
use super::site::{NODES, Site};
use crate::bench::Measured;
use crate::cluster::READY_WITHIN;
use crate::wait;

/// In a container, MinIO does not form a cluster on 127.0.0.1. `.ci/own-network` provides another loopback address.
pub fn host() -> Measured<Option<String>> {
    let Ok(host) = std::env::var("MINIO_HOST") else { return Ok(None) };
    TcpListener::bind((host.as_str(), 0)).map_err(|error| format!("MINIO_HOST is not a local address: {error}"))?;
    Ok(Some(host))
}

pub async fn start(mut site: Site, security: Security<'_>) -> Measured<Site> {
    if let Some(host) = host()? {
        site.host = host;
    }
    let settings = [
        ("MINIO_ROOT_USER", site.keys.access.as_str()),
        ("MINIO_ROOT_PASSWORD", site.keys.secret.as_str()),
        // This allows drives on the system's disk.
        ("MINIO_CI_CD", "1"),
        ("MINIO_BROWSER", "off"),
        ("MINIO_UPDATE", "off"),
        ("MINIO_CALLHOME_ENABLE", "off"),
        ("MINIO_SCANNER_SPEED", "slowest"),
    ];
    site.env = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();

    // With a certificate, MinIO uses TLS for both clients and peers.
    let certificates = site.path("certs");
    if let Some(certificate) = security.certificate {
        certificate.trust_in(Path::new(&certificates))?;
        certificate.trust_in(Path::new(&site.path("mc/certs")))?;
        std::fs::copy(&certificate.cert, site.path("certs/public.crt"))?;
        std::fs::copy(&certificate.key, site.path("certs/private.key"))?;
        site.env.push(("MINIO_KMS_SECRET_KEY".to_owned(), MASTER_KEY.to_owned()));
    }

    let scheme = if security.certificate.is_some() { "https" } else { "http" };
    let drive = |at: usize| format!("{scheme}://{}{}", site.gateway(at), site.path(&at.to_string()));
    let drives: Vec<String> = (0..NODES).map(drive).collect();
    for at in 0..NODES {
        std::fs::create_dir(site.path(&at.to_string()))?;
        let address = site.gateway(at);
        let mut arguments = vec!["server", "--quiet", "--certs-dir", &certificates, "--address", &address];
        arguments.extend(drives.iter().map(String::as_str));
        site.start("minio", &arguments)?;
    }
    site.until_gateways("/minio/health/cluster", |status, _| status.is_success()).await?;

    if let Some(user) = security.user {
        add_user(&site, scheme, user).await?;
    }
    Ok(site)
}

async fn add_user(site: &Site, scheme: &str, user: &User) -> Measured<()> {
    let policy = site.path("policy.json");
    std::fs::write(&policy, user.policy.to_string())?;

    let url = format!("{scheme}://{}:{}@{}", site.keys.access, site.keys.secret, site.gateway(0));
    let commands: [&[&str]; 3] = [
        &["user", "add", "store", &user.keys.access, &user.keys.secret],
        &["policy", "create", "store", "bench", &policy],
        &["policy", "attach", "store", "bench", "--user", &user.keys.access],
    ];
    for arguments in commands {
        let mut command = Command::new("mc");
        command.args(["--config-dir", &site.path("mc"), "admin"]).args(arguments);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path))).env("HOME", site.path(""));
        command.env("MC_HOST_store", &url).env("MC_UPDATE", "off").stdin(Stdio::null()).kill_on_drop(true);
        // MinIO reports that it is healthy before it has loaded its identities.
        let run = async || {
            let output = command.output().await.map_err(|error| format!("cannot run `mc` from PATH: {error}"))?;
            if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
        };
        wait::until(&format!("mc admin {}", arguments[..2].join(" ")), READY_WITHIN, run).await?;
    }
    Ok(())
}
