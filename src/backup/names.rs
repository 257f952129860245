//! Recognizes the paths that this and earlier releases generate in a location. Any other path is somebody else's.

use holdfast_wire::id::BlobId;

use super::manifest;

/// The directories below the root of a location.
pub const DIRECTORIES: [&str; 6] = ["backups/", "blobs/", "damaged/", "deleting/", "scratch/", "spare/"];

pub fn is_backup_name(name: &str) -> bool {
    name.replace(|character: char| character.is_ascii_digit(), "0") == "0000-00-00T00-00-00Z"
}

/// Whether a backup's directory may have a file of this name.
pub fn is_backup_file(name: &str) -> bool {
    matches!(name, "manifest.json" | "incomplete.json" | "missing")
        || name.strip_prefix("group-").is_some_and(is_number)
        || claimed_for(name).is_some()
}

/// The ID of the cluster that is being backed up, if `path` is a claim.
pub fn claimed_for(path: &str) -> Option<&str> {
    let (cluster, run) = path.rsplit('/').next()?.strip_prefix("started-")?.split_once('-')?;
    (is_hex(cluster, 32) && is_hex(run, 16)).then_some(cluster)
}

/// The blob of which `path` is a spare file, if any.
pub fn spare_at(path: &str) -> Option<BlobId> {
    let (blob, random) = path.strip_prefix("spare/")?.split_once('/')?;
    blob.parse().ok().filter(|_| is_hex(random, 16))
}

pub fn is_announcement(path: &str) -> bool {
    path.strip_prefix("deleting/").is_some_and(|random| is_hex(random, 32))
}

pub fn is_scratch(path: &str) -> bool {
    let file = path.strip_prefix("scratch/").and_then(|rest| rest.split_once('/')?.1.split_once('-'));
    file.is_some_and(|(directory, run)| is_hex(directory, 2) && is_number(run))
}

/// Whether `path` is the temporary name of a file in a directory. Releases up to 0.2.0 tagged it with a process ID and a
/// serial number.
pub fn is_temporary(path: &str) -> bool {
    let Some((stem, tag)) = path.strip_suffix(".part").and_then(|rest| rest.rsplit_once('.')) else { return false };
    let is_old_tag = tag.split_once('-').is_some_and(|(process, serial)| is_number(process) && is_number(serial));
    (is_hex(tag, 16) || is_old_tag) && (is_generated(stem) || is_generated(&format!("{stem}.json")))
}

fn is_generated(path: &str) -> bool {
    let blob_file = path.strip_prefix("damaged/").unwrap_or(path);
    manifest::blob_at(blob_file).or(spare_at(blob_file)).is_some()
        || manifest::backup_at(path).is_some()
        || is_announcement(path)
        || is_scratch(path)
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

fn is_number(text: &str) -> bool {
    text.parse::<u64>().is_ok_and(|number| number.to_string() == text)
}
