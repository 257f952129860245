//! Limits how fast a process reads and writes one block device, with a cgroup (v1 or v2). Requires root.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const V1: &str = "/sys/fs/cgroup/blkio";
const V2: &str = "/sys/fs/cgroup";

/// Dropping it removes the cgroup, so its processes must have exited.
pub struct DiskThrottle {
    dir: PathBuf,
    /// `MAJOR:MINOR`.
    device: String,
}

impl DiskThrottle {
    /// Creates a cgroup, as yet without a limit, for the device that is mounted at `mount`.
    pub fn make(name: &str, mount: &Path) -> io::Result<Self> {
        let root = Path::new(if Path::new(V1).is_dir() { V1 } else { V2 });
        if root == Path::new(V2) {
            std::fs::write(root.join("cgroup.subtree_control"), "+io")?;
        }
        let device = std::fs::metadata(mount)?.dev();
        let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        std::fs::create_dir(root.join(name))?;
        Ok(Self { dir: root.join(name), device })
    }

    /// Moves a running process into the cgroup. Its reads and its writes are then each limited to `bytes_per_second`.
    pub fn limit(&self, pid: u32, bytes_per_second: u64) -> io::Result<()> {
        let (dir, device) = (&self.dir, &self.device);
        if dir.starts_with(V1) {
            for file in ["blkio.throttle.read_bps_device", "blkio.throttle.write_bps_device"] {
                std::fs::write(dir.join(file), format!("{device} {bytes_per_second}"))?;
            }
        } else {
            std::fs::write(dir.join("io.max"), format!("{device} rbps={bytes_per_second} wbps={bytes_per_second}"))?;
        }
        std::fs::write(dir.join("cgroup.procs"), pid.to_string())
    }

    /// The bytes that its processes have read from the device.
    pub fn bytes_read(&self) -> io::Result<u64> {
        let (file, field) = if self.dir.starts_with(V1) {
            ("blkio.throttle.io_service_bytes", "Read ")
        } else {
            ("io.stat", "rbytes=")
        };
        let text = std::fs::read_to_string(self.dir.join(file))?;
        let mut figures =
            text.lines().filter_map(|line| line.strip_prefix(&self.device)?.strip_prefix(' ')?.strip_prefix(field));
        Ok(figures.find_map(|rest| rest.split(' ').next()?.parse().ok()).unwrap_or(0))
    }
}

impl Drop for DiskThrottle {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir(&self.dir);
    }
}
