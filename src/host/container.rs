//! Detects running in a container, where data may be ephemeral and clients connect from outside.

use std::path::Path;

use holdfast_replica::file::Files;

use crate::host;
use crate::host::mounts::MountTable;

/// Whether the container was started for this process, which is then PID 1. Marker files are not used: they also exist
/// in development containers and in VMs built from images, where loopback is the right default.
pub fn inside() -> bool {
    std::process::id() == 1
}

/// Where data is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataLocation {
    /// On the disk of the machine that the process sees.
    Machine,
    /// On a volume mounted into the container.
    Volume,
    /// In the container's writable layer, which is deleted with the container.
    Container,
}

impl DataLocation {
    /// Determines where the directory `data` is stored.
    pub fn of(files: &dyn Files, data: &Path) -> DataLocation {
        if !inside() {
            return DataLocation::Machine;
        }
        let place = data.canonicalize().unwrap_or_else(|_| data.to_owned());
        match host::kernel_file(files, "/proc/self/mountinfo") {
            Some(mounts) if !is_mounted(&mounts, &place) => DataLocation::Container,
            _ => DataLocation::Volume,
        }
    }
}

/// Whether a file system other than the root's is mounted at `place` or above it.
fn is_mounted(mounts: &str, place: &Path) -> bool {
    MountTable::parse(mounts).holding(place).is_some_and(|mount| mount.point != Path::new("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
        600 500 0:50 / / ro,relatime - overlay overlay ro,lowerdir=/l\n\
        601 600 0:53 / /proc rw,nosuid - proc proc rw\n\
        602 600 254:0 /volumes/a/_data /data rw,relatime - ext4 /dev/vda rw\n\
        603 600 254:0 /home/x/my\\040disk /srv/my\\040disk rw,relatime - ext4 /dev/vda rw\n";

    #[test]
    fn a_volume_is_what_is_mounted_at_the_data_or_above() {
        for (place, mounted) in
            [("/data", true), ("/data/n1", true), ("/database", false), ("/srv", false), ("/srv/my disk/a", true)]
        {
            assert_eq!(is_mounted(MOUNTS, Path::new(place)), mounted, "{place}");
        }
    }
}
