//! Locates the `holdfast` binary.

use std::path::{Path, PathBuf};

/// There is no binary to test.
#[derive(Debug, thiserror::Error)]
#[error("no holdfast binary at {0}: run the test through `make e2e`, or set TEST_BINARY")]
pub struct NoBinary(PathBuf);

/// `TEST_BINARY`, or the binary of the profile that the running test was built with.
pub fn find() -> Result<PathBuf, NoBinary> {
    if let Some(path) = std::env::var_os("TEST_BINARY").map(PathBuf::from) {
        return if path.is_file() { Ok(path) } else { Err(NoBinary(path)) };
    }
    let own = std::env::current_exe().unwrap_or_default();
    // Cargo keeps tests in `PROFILE/build/PACKAGE/HASH/out`, and examples in `PROFILE/examples`.
    let below_profile = own.ancestors().find(|dir| dir.ends_with("build") || dir.ends_with("examples"));
    let dir = below_profile.unwrap_or(&own).parent().unwrap_or(Path::new("."));
    let path = dir.join("holdfast");
    if path.is_file() { Ok(path) } else { Err(NoBinary(path)) }
}

/// The program of the previous release. The first call builds it, which takes minutes.
pub fn previous() -> std::io::Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci/previous-release");
    let output = std::process::Command::new(script).output()?;
    if !output.status.success() {
        return Err(std::io::Error::other(String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().into())
}

/// Whether `binary` knows an environment variable. Older releases refuse to start with one that they do not know.
pub fn has_setting(binary: &Path, variable: &str) -> std::io::Result<bool> {
    let keys = std::process::Command::new(binary).args(["config", "keys"]).env_clear().output()?;
    Ok(String::from_utf8_lossy(&keys.stdout).contains(variable))
}
