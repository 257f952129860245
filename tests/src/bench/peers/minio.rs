//! MinIO with three servers of one drive each, which it codes 2+1. It syncs writes. Its scanner runs at the slowest
//! speed, so that it takes no CPU time from other stores; this favours MinIO.

use std::net::TcpListener;

use super::site::{NODES, Site};
use crate::bench::Measured;

pub async fn start() -> Measured<Option<Site>> {
    let Some(mut site) = Site::new("MinIO", "minio", "--version")? else { return Ok(None) };
    // In a container, MinIO does not form a cluster on 127.0.0.1. `.ci/own-network` provides another loopback address.
    if let Ok(host) = std::env::var("MINIO_HOST") {
        TcpListener::bind((host.as_str(), 0)).map_err(|error| format!("MINIO_HOST is not a local address: {error}"))?;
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
    let drive = |at: usize| format!("http://{}{}", site.gateway(at), site.path(&at.to_string()));
    let drives: Vec<String> = (0..NODES).map(drive).collect();
    let certificates = site.path("certs");
    for at in 0..NODES {
        std::fs::create_dir(site.path(&at.to_string()))?;
        let address = site.gateway(at);
        let mut arguments = vec!["server", "--quiet", "--certs-dir", &certificates, "--address", &address];
        arguments.extend(drives.iter().map(String::as_str));
        site.start("minio", &arguments)?;
    }
    for at in 0..NODES {
        site.until(&site.gateway(at), "/minio/health/cluster", |status, _| status.is_success()).await?;
    }
    Ok(Some(site))
}
