//! `holdfast dev`, `server`, `replica` and `gateway`.

use clap::{Args, value_parser};

use super::run;
use crate::command::flags::Flags;
use crate::command::{CommandResult, Program, Run, examples, flags};
use crate::config::key::CommandRole;

/// Run a whole cluster and a gateway in one process, for development
#[derive(Debug, Args)]
#[command(args = flags::of_process(CommandRole::Dev), after_help = examples(&[
    "holdfast dev --data /tmp/try --nodes 1",
    "holdfast dev --listen 127.0.0.1:7000    # admin API on port 7001, metrics on 7002",
]))]
pub struct DevCommand {
    /// Address of the S3 API; the admin API and ops listener use the next two ports [default: 127.0.0.1:9000]
    #[arg(long, value_name = "ADDR", conflicts_with = flags::id("s3-listen"))]
    listen: Option<String>,
    /// Number of storage nodes
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u8).range(1..=7))]
    nodes: u8,
    #[command(flatten)]
    flags: Flags,
}

impl Run for DevCommand {
    fn run(mut self, program: &Program) -> CommandResult {
        self.flags.0.extend(self.listen.map(|address| ("s3-listen".to_owned(), address)));
        Ok(run::run(program.release, CommandRole::Dev, self.nodes.into(), self.flags))
    }
}

/// Run a storage node and an S3 gateway in one process
#[derive(Debug, Args)]
#[command(args = flags::of_process(CommandRole::Server), after_help = examples(&[
    "holdfast server --data /var/lib/holdfast    # a single-node cluster",
    "holdfast server --name n1 --data /data --peers n1=host1:9003,n2=host2:9003,n3=host3:9003",
]))]
pub struct ServerCommand {
    #[command(flatten)]
    flags: Flags,
}

impl Run for ServerCommand {
    fn run(self, program: &Program) -> CommandResult {
        Ok(run::run(program.release, CommandRole::Server, 0, self.flags))
    }
}

/// Run a storage node without an S3 gateway
#[derive(Debug, Args)]
#[command(args = flags::of_process(CommandRole::Replica))]
pub struct ReplicaCommand {
    #[command(flatten)]
    flags: Flags,
}

impl Run for ReplicaCommand {
    fn run(self, program: &Program) -> CommandResult {
        Ok(run::run(program.release, CommandRole::Replica, 0, self.flags))
    }
}

/// Run a stateless S3 gateway
#[derive(Debug, Args)]
#[command(args = flags::of_process(CommandRole::Gateway), after_help = examples(&[
    "holdfast gateway --peers n1=host1:9003,n2=host2:9003,n3=host3:9003",
]))]
pub struct GatewayCommand {
    #[command(flatten)]
    flags: Flags,
}

impl Run for GatewayCommand {
    fn run(self, program: &Program) -> CommandResult {
        Ok(run::run(program.release, CommandRole::Gateway, 0, self.flags))
    }
}
