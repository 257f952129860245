//! SeaweedFS with three copies: three volume servers, and one process with the master, the filer and the S3 gateway.
//! It does not sync writes, and has only one copy of its metadata. With TLS, only the gateway encrypts, which favours
//! SeaweedFS.

use serde_json::json;

use super::setup::Security;
use super::site::{NODES, Site};
use crate::bench::Measured;
use crate::client::raw::Wire;

/// Two further copies, on other servers of the same rack.
const REPLICATION: &str = "002";

pub async fn start(mut site: Site, security: Security<'_>) -> Measured<Site> {
    site.gateways = 1;
    let credentials = json!([{ "accessKey": site.keys.access, "secretKey": site.keys.secret }]);
    let identity =
        json!({ "name": "bench", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"] });
    let mut identities = vec![identity];
    if let Some(user) = security.user {
        let credentials = json!([{ "accessKey": user.keys.access, "secretKey": user.keys.secret }]);
        // SeaweedFS ignores policies in this file, so the user gets the same permissions as a list of actions.
        let actions = ["Read:bench", "Write:bench", "List:bench"];
        identities.push(json!({ "name": "user", "credentials": credentials, "actions": actions }));
    }
    std::fs::write(site.path("s3.json"), json!({ "identities": identities }).to_string())?;

    // Each part has a port for HTTP and another for gRPC. Paths are relative to the site's directory.
    let (master, filer, s3) = (site.ports.of(NODES), site.ports.of(NODES + 1), site.ports.of(0).s3);
    let mut server = format!(
        "server -volume=false -dir=.
         -master.peers=none -master.defaultReplication={REPLICATION} -master.telemetry=false
         -master.port={} -master.port.grpc={}
         -filer -filer.localSocket=filer.sock -filer.port={} -filer.port.grpc={}
         -s3 -s3.config=s3.json -s3.localSocket=s3.sock -s3.port.iceberg=0 -s3.port={s3} -s3.port.grpc={}",
        master.peer, master.admin, filer.peer, filer.admin, filer.ops
    );
    if let Some(certificate) = security.certificate {
        std::fs::copy(&certificate.cert, site.path("s3.crt"))?;
        std::fs::copy(&certificate.key, site.path("s3.key"))?;
        server += " -s3.cert.file=s3.crt -s3.key.file=s3.key";
    }
    weed(&mut site, &server)?;
    let plain = Wire::tcp();
    let address = format!("127.0.0.1:{}", master.peer);
    site.until(&plain, &address, "/cluster/status", |_, body| body.contains("\"IsLeader\":true")).await?;
    for at in 0..NODES {
        std::fs::create_dir(site.path(&at.to_string()))?;
        let own = site.ports.of(at);
        let ports = format!("-port={} -port.grpc={} -master={address}.{}", own.peer, own.admin, master.admin);
        weed(&mut site, &format!("volume -dir={at} -max=50 {ports}"))?;
    }
    site.until(&plain, &address, "/dir/status", |_, body| body.matches("\"Url\"").count() >= NODES).await?;

    // A new master delays the creation of volumes for 15 seconds, and PUTs that wait for one fail. The bucket has a
    // collection of its own, and the filer's log is in the unnamed one.
    for collection in ["bench", ""] {
        let grow = format!("/vol/grow?collection={collection}&replication={REPLICATION}&count=3");
        site.until(&plain, &address, &grow, |status, _| status.is_success()).await?;
    }
    site.answers().await?;
    Ok(site)
}

/// Starts a process on loopback. No argument in `command` contains a space.
fn weed(site: &mut Site, command: &str) -> std::io::Result<()> {
    let arguments: Vec<&str> = command.split_whitespace().chain(["-ip=127.0.0.1", "-ip.bind=127.0.0.1"]).collect();
    site.start("weed", &arguments)
}
