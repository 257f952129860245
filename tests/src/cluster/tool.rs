//! Finds and runs external programs for tests, with or without the Makefile's `PATH`.

use std::io;
use std::path::PathBuf;
use std::process::Command;

/// The directory that `.ci/tools` installs into.
pub fn directory() -> PathBuf {
    let default = || std::env::home_dir().unwrap_or_default().join(".cache/holdfast-tools");
    std::env::var_os("TOOLS").map_or_else(default, PathBuf::from)
}

/// `PATH`, followed by the unpacked programs and the system directories that an ordinary user's `PATH` lacks.
pub fn search_path() -> String {
    format!("{}:{}/bin:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default(), directory().display())
}

/// Looks up a program in [`search_path`].
pub fn find(program: &str) -> Option<PathBuf> {
    search_path().split(':').map(|dir| PathBuf::from(dir).join(program)).find(|path| path.is_file())
}

/// A command whose program, and any program that it starts, is looked up in [`search_path`].
pub fn command(program: &str) -> Command {
    let mut command = Command::new(find(program).unwrap_or_else(|| PathBuf::from(program)));
    command.env("PATH", search_path());
    command
}

/// Runs a program to completion and returns its output.
///
/// # Errors
/// If it is not there or does not succeed, with what it said.
pub fn run(program: &str, arguments: &[&str]) -> io::Result<String> {
    let output = command(program).args(arguments).output()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(io::Error::other(format!(
            "{program} {}: {}",
            arguments.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        ))),
    }
}
