//! Users, groups, roles, keys, policies and buckets: one request to the admin API, and its answer as text.

use std::io;
use std::path::Path;
use std::process::ExitCode;

use http::Method;
use serde_json::Value;

use super::client::ClientError;
use super::{CommandResult, admin, failed, misused, on_one_thread, print};
use crate::access;
use crate::access::question::{AdminCall, parts};
use crate::cli::Flags;

/// What may be too long for one request.
const PROVISION: &str = "/v1/provision";
/// The longest body that is sent at once; the API takes 64 KiB.
const BODY_MAX: usize = 60 << 10;

/// Asks, and prints the answer.
pub fn run(question: AdminCall, json: bool, flags: Flags) -> CommandResult {
    let client = admin(flags)?;
    let AdminCall { method, path, body, view } = question;
    let document = body.document().map(Path::to_owned);
    let body = body.bytes(&read_or_stdin).map_err(misused)?;
    let method = Method::from_bytes(method.as_bytes()).expect("commands name methods of HTTP");
    on_one_thread(async {
        let bodies = if path == PROVISION { parts(body, BODY_MAX) } else { vec![body] };
        let mut answer = Value::Null;
        for body in bodies {
            let mut next = client.raw(method.clone(), &path, body).await.map_err(|error| match (error, &document) {
                (ClientError::Invalid(reason), Some(path)) => failed(format!("{}: {reason}", path.display())),
                (error, _) => failed(after(&answer, &error)),
            })?;
            let changed = |answer: &mut Value| answer.get_mut("changed")?.as_array_mut().map(std::mem::take);
            // What the parts before have changed stands first.
            if let (Some(before), Some(now)) = (changed(&mut answer), next.get_mut("changed")) {
                let now = now.as_array_mut().map(std::mem::take);
                next["changed"] = before.into_iter().chain(now.into_iter().flatten()).collect();
            }
            answer = next;
        }
        print(json, &answer, |answer| access::print::text(view, answer));
        match access::print::missing(view, &answer) {
            Some(missing) => Err(failed(missing)),
            None => Ok(ExitCode::SUCCESS),
        }
    })
}

/// Why a part of a provision failed, with what the parts before it have changed.
fn after(before: &Value, error: &ClientError) -> String {
    let done: Vec<_> = before["changed"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    match done.is_empty() {
        true => error.to_string(),
        false => format!("{error}; earlier parts of the file are applied: {}", done.join(", ")),
    }
}

/// Reads a file, or the standard input where the path is `-`.
fn read_or_stdin(path: &Path) -> io::Result<Option<Vec<u8>>> {
    if path != Path::new("-") {
        return crate::read(path);
    }
    let mut bytes = Vec::new();
    io::Read::read_to_end(&mut io::stdin(), &mut bytes)?;
    Ok(Some(bytes))
}
