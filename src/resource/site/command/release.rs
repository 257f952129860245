//! `holdfast site release`.

use clap::Args;

use crate::admin::client::AdminClient;
use crate::command::CommandResult;
use crate::command::output::OutputArgs;
use crate::resource::site::release::ReleaseRequest;
use crate::text::abridged;

#[derive(Debug, Args)]
pub struct ReleaseArgs {
    /// The held buckets to open
    #[arg(value_name = "BUCKET", required_unless_present = "all")]
    buckets: Vec<String>,
    /// Open every held bucket
    #[arg(long, conflicts_with = "buckets")]
    all: bool,
}

impl ReleaseArgs {
    pub async fn run(self, client: &AdminClient, output: OutputArgs) -> CommandResult {
        let request = ReleaseRequest { buckets: self.buckets, all: self.all };
        client.post("/v1/site/release", &request).await?;

        let released = if request.all { "all held buckets".to_owned() } else { abridged(&request.buckets) };
        output.print(&request, |_| format!("Released {released}. The access rules apply again.\n"))
    }
}
