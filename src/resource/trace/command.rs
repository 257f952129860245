//! `holdfast trace`.

use std::process::ExitCode;

use clap::Args;
use futures::StreamExt;

use super::TraceLine;
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::print::Stream::Stdout;
use crate::command::{CommandResult, Program, Run, examples};

/// Show the S3 requests of one gateway as they complete
#[derive(Debug, Args)]
#[command(after_help = examples(&["holdfast trace --failed", "holdfast trace --operation PutObject"]))]
pub struct TraceCommand {
    /// Show only this operation, such as GetObject
    #[arg(long, value_name = "NAME")]
    operation: Option<String>,
    /// Show only responses with a status of 400 or above
    #[arg(long, visible_alias = "errors")]
    failed: bool,
    #[command(flatten)]
    api: ApiArgs,
}

impl Run for TraceCommand {
    fn run(self, _: &Program) -> CommandResult {
        let operation = self.operation.map(|name| format!("operation={}", encode(&name)));
        let query: Vec<_> = operation.into_iter().chain(self.failed.then(|| "failed=true".to_owned())).collect();
        self.api.run(async |ApiConnection { client, output }| {
            let (_, mut stream) = client.stream(&format!("/v1/trace?{}", query.join("&"))).await?;
            let mut buffer = Vec::new();
            while let Some(bytes) = stream.next().await.transpose()? {
                buffer.extend_from_slice(&bytes);
                while let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                    let line: Vec<u8> = buffer.drain(..=end).collect();
                    match serde_json::from_slice::<TraceLine>(&line) {
                        Ok(_) if output.is_json() => Stdout.json(String::from_utf8_lossy(&line).trim_end()),
                        Ok(line) => Stdout.line(line.text()),
                        Err(_) => return Err(client.unexpected_response().into()),
                    }
                }
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}
