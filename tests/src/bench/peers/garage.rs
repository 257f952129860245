//! Garage with three replicas and otherwise default settings, so it does not sync writes.

use super::site::{NODES, Site};
use crate::bench::Measured;
use crate::cluster::{READY_WITHIN, tool};
use crate::wait;

pub async fn start(mut site: Site) -> Measured<Site> {
    let files: Vec<String> = (0..NODES).map(|at| site.path(&format!("{at}.toml"))).collect();
    for (at, file) in files.iter().enumerate() {
        let (home, rpc) = (site.path(&at.to_string()), site.ports.of(at).peer);
        let settings = format!(
            "replication_factor = {NODES}
             metadata_dir = '{home}/meta'
             data_dir = '{home}/data'
             rpc_bind_addr = '127.0.0.1:{rpc}'
             rpc_public_addr = '127.0.0.1:{rpc}'
             rpc_secret = '{}'
             s3_api = {{ s3_region = 'us-east-1', api_bind_addr = '{}' }}",
            site.keys.secret,
            site.gateway(at),
        );
        std::fs::write(file, settings)?;
        site.start("garage", &["-c", file, "server"])?;
    }
    site.answers().await?;
    let garage = |at: usize, words: &[&str]| tool::run("garage", &[&["-c", &files[at]], words].concat());
    for at in 0..NODES {
        let node = garage(at, &["node", "id", "--quiet"])?;
        for other in 0..at {
            garage(other, &["node", "connect", node.trim()])?;
        }
        garage(0, &["layout", "assign", "--zone", &at.to_string(), "--capacity", "1T", &node[..16]])?;
    }
    garage(0, &["layout", "apply", "--version", "1"])?;
    for at in 0..NODES {
        let laid_out =
            async || garage(at, &["bucket", "create", &format!("probe-{at}")]).map_err(|error| error.to_string());
        wait::until("Garage's layout", READY_WITHIN, laid_out).await?;
    }
    garage(0, &["key", "import", "--yes", &site.keys.access, &site.keys.secret])?;
    garage(0, &["key", "allow", "--create-bucket", &site.keys.access])?;
    Ok(site)
}
