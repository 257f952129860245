//! `holdfast trace`: requests of all gateways as they end.

use std::process::ExitCode;

use futures::StreamExt;

use super::{CommandResult, admin, failed, on_one_thread};
use crate::admin::trace::TraceLine;
use crate::cli::Flags;

/// Prints them until the stream ends; `query` is that of `/v1/trace`.
pub fn run(query: &str, json: bool, flags: Flags) -> CommandResult {
    let client = admin(flags)?;
    on_one_thread(async {
        let (_, mut stream) = client.stream(&format!("/v1/trace?{query}")).await.map_err(failed)?;
        let mut rest = Vec::new();
        while let Some(bytes) = stream.next().await.transpose().map_err(failed)? {
            rest.extend_from_slice(&bytes);
            while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = rest.drain(..=end).collect();
                let text = String::from_utf8_lossy(&line);
                match serde_json::from_slice::<TraceLine>(&line) {
                    Ok(line) if !json => println!("{}", line.text()),
                    Ok(_) => print!("{text}"),
                    Err(_) => return Err(failed(client.not_ours())),
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}
