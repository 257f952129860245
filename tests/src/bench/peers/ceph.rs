//! Ceph with three replicas: one monitor, and for each node a file-backed OSD and a gateway. It syncs writes. The
//! daemons do not authenticate each other, there is no manager, and disks count as SSDs, all of which favours Ceph.

use super::site::{NODES, Site};
use crate::bench::Measured;
use crate::cluster::tool;

pub async fn start(mut site: Site) -> Measured<Site> {
    let (file, home) = (site.path("ceph.conf"), site.path(""));
    let uuid = |number: usize| format!("00000000-0000-4000-8000-{number:012}");
    let monitor = format!("v2:127.0.0.1:{}", site.ports.of(0).peer);
    let settings = format!(
        "[global]
         fsid = {}
         mon_host = [{monitor}]
         public_addr = 127.0.0.1
         cluster_addr = 127.0.0.1
         auth_cluster_required = none
         auth_service_required = none
         auth_client_required = none
         ms_mon_client_mode = crc
         run_dir = {home}
         crash_dir = {home}
         mon_data = {home}$name
         osd_data = {home}$name
         log_to_file = false
         mon_cluster_log_to_file = false
         osd_crush_chooseleaf_type = 0
         osd_pool_default_pg_num = 8
         osd_memory_target = 1G
         bluestore_block_size = 40G
         bluestore_debug_enforce_settings = ssd\n",
        uuid(NODES)
    );
    std::fs::write(&file, settings)?;
    let run = |program: &str, words: &[&str]| tool::run(program, &[&["-c", &file], words].concat());
    run("ceph-mon", &["--id", "a", "--mkfs", "--public-addr", &monitor])?;
    site.start("ceph-mon", &["-c", &file, "--foreground", "--id", "a"])?;
    for at in 0..NODES {
        let id = at.to_string();
        std::fs::create_dir(site.path(&format!("osd.{id}")))?;
        run("ceph", &["--connect-timeout", "30", "osd", "new", &uuid(at)])?;
        run("ceph-osd", &["--id", &id, "--mkfs", "--osd-uuid", &uuid(at)])?;
        site.start("ceph-osd", &["-c", &file, "--foreground", "--id", &id])?;
    }
    let keys = ["--access-key", &site.keys.access, "--secret-key", &site.keys.secret];
    run("radosgw-admin", &[&["user", "create", "--uid", "bench", "--display-name", "bench"][..], &keys].concat())?;
    for at in 0..NODES {
        let front = format!("beast endpoint={} tcp_nodelay=1", site.gateway(at));
        site.start("radosgw", &["-c", &file, "--foreground", "--id", &format!("rgw{at}"), "--rgw-frontends", &front])?;
    }
    site.answers().await?;
    Ok(site)
}
