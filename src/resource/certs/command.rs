//! `holdfast certs`.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand, value_parser};

use super::CertsError;
use crate::command::print::Stream::Stdout;
use crate::command::{CommandResult, Program, Run, examples, usage_error};
use crate::host;
use crate::tls::Sources;

const SUBJECT: &str =
    "NAME=HOST,HOST with every DNS name and IP address that clients connect to; NAME alone covers NAME and loopback";

/// Create a CA and TLS certificates for nodes, gateways and listeners
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast certs init certs --name n1=host1,10.0.0.1 --name n2=host2,10.0.0.2",
    "holdfast certs show certs/n1.crt",
]))]
pub struct CertsCommand {
    #[command(subcommand)]
    action: CertsAction,
}

#[derive(Debug, Subcommand)]
pub enum CertsAction {
    /// Create a CA (ca.crt, ca.key), and a certificate and key for each name
    Init {
        /// Directory of the CA; do not copy ca.key to the nodes
        dir: PathBuf,
        #[arg(long = "name", value_name = "NAME[=HOST,…]", help = SUBJECT)]
        subjects: Vec<String>,
        #[command(flatten)]
        validity: ValidityArgs,
    },
    /// Issue or renew one certificate
    Issue {
        /// Directory of the CA
        dir: PathBuf,
        #[arg(value_name = "NAME", help = SUBJECT)]
        subject: String,
        #[command(flatten)]
        validity: ValidityArgs,
    },
    /// Show when certificates expire
    Show {
        /// Certificate files in PEM format
        #[arg(value_name = "FILE", required = true)]
        paths: Vec<PathBuf>,
    },
}

#[derive(Debug, Args)]
pub struct ValidityArgs {
    /// Validity period of the issued certificates
    #[arg(long, default_value_t = 365, value_parser = value_parser!(i64).range(1..=3650))]
    pub days: i64,
}

impl Run for CertsCommand {
    fn run(self, _: &Program) -> CommandResult {
        run(&self.action, &host::sources()).map_err(usage_error)?.iter().for_each(|line| Stdout.line(line));
        Ok(ExitCode::SUCCESS)
    }
}

/// Performs the action, and returns the lines to print.
pub fn run(action: &CertsAction, sources: &Sources) -> Result<Vec<String>, CertsError> {
    match action {
        CertsAction::Init { dir, subjects, validity } => super::init(sources, dir, subjects, validity.days),
        CertsAction::Issue { dir, subject, validity } => {
            super::issue(sources, dir, &super::authority(sources, dir)?, subject, validity.days)
        }
        CertsAction::Show { paths } => paths.iter().map(|path| super::show(sources, path)).collect(),
    }
}
