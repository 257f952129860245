//! Reference material that is generated from the definitions of commands and routes.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Command};
use clap_complete::Shell;
use holdfast_replica::file::{self, Files, RealFiles};

use crate::admin::openapi;
use crate::command::print::Stream::Stdout;
use crate::command::{CommandResult, Program, Run, failed};
use crate::host;
use crate::resource;

/// Print the OpenAPI document of the admin API
#[derive(Debug, Args)]
pub struct OpenapiCommand;

impl Run for OpenapiCommand {
    fn run(self, _: &Program) -> CommandResult {
        Stdout.json(format!("{:#}", openapi::document(&resource::routes())));
        Ok(ExitCode::SUCCESS)
    }
}

/// Print a shell completion script
#[derive(Debug, Args)]
pub struct CompletionsCommand {
    /// Shell to generate the script for
    shell: Shell,
}

impl Run for CompletionsCommand {
    fn run(self, program: &Program) -> CommandResult {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut (program.definition)(), "holdfast", &mut script);
        Stdout.verbatim(&String::from_utf8_lossy(&script));
        Ok(ExitCode::SUCCESS)
    }
}

/// Write a manual page for every command
#[derive(Debug, Args)]
pub struct ManCommand {
    /// Output directory
    dir: PathBuf,
}

impl Run for ManCommand {
    fn run(self, program: &Program) -> CommandResult {
        let dir = self.dir.display();
        let count = write(&RealFiles, &self.dir, (program.definition)());
        Stdout.line(format!("wrote {} pages to {dir}", count.map_err(|error| failed(format!("{dir}: {error}")))?));
        Ok(ExitCode::SUCCESS)
    }
}

/// Writes `holdfast.1`, `holdfast-dev.1` and so on into `dir`. Returns the number of pages.
fn write(files: &dyn Files, dir: &Path, mut command: Command) -> io::Result<usize> {
    files.create_dir_all(dir)?;

    command.build();
    let mut count = 0;
    pages(&command, "holdfast", &mut |name, page| {
        count += 1;
        let path = dir.join(format!("{name}.1"));
        file::replace_via(files, &host::temporary_path(&path), &path, page)
    })?;
    Ok(count)
}

fn pages(command: &Command, name: &str, write: &mut dyn FnMut(&str, &[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone()).title(name.to_uppercase()).render(&mut page)?;
    write(name, &page)?;
    let inner = command.get_subcommands().filter(|inner| !inner.is_hide_set());
    inner.into_iter().try_for_each(|inner| pages(inner, &format!("{name}-{}", inner.get_name()), write))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_page() {
        let dir = tempfile::tempdir().unwrap();
        let count = write(&RealFiles, dir.path(), crate::cli::definition()).unwrap();
        assert!(count > 10, "{count}");
        let page = file::read(&RealFiles, &dir.path().join("holdfast-cluster-status.1")).unwrap().unwrap();
        assert!(String::from_utf8(page).unwrap().contains("HOLDFAST_ADMIN"), "the flags stand in it");
    }
}
