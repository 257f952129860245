//! `holdfast provision`.

use std::path::{Path, PathBuf};

use clap::Args;
use http::Method;
use serde_json::{Map, Value, json};

use super::apply::ProvisionResult;
use super::{Provision, minio};
use crate::command::api::{ApiArgs, ApiConnection};
use crate::command::{CommandResult, Program, Run, failed, input, output};

/// The maximum size of one request. The admin API accepts 64 KiB.
const BODY_MAX: usize = 60 << 10;

/// Create or update users, keys, policies, remotes and buckets from a file, idempotently
#[derive(Debug, Args)]
pub struct ProvisionCommand {
    /// Provision file in TOML
    file: PathBuf,
    /// Do not contact a cluster; instead, write FILE from the MinIO IAM export in DIR
    #[arg(long, value_name = "DIR")]
    from_minio: Option<PathBuf>,
    #[command(flatten)]
    api: ApiArgs,
}

impl Run for ProvisionCommand {
    fn run(self, _: &Program) -> CommandResult {
        match &self.from_minio {
            Some(export) => minio::convert::run(export, &self.file),
            None => self.api.run(async |api| apply(api, &self.file).await),
        }
    }
}

async fn apply(api: &ApiConnection, file: &Path) -> CommandResult {
    let body = serde_json::to_vec(&Provision::load(file, &input::read)?).map_err(failed)?;
    let mut changed: Vec<String> = Vec::new();
    for part in parts(body, BODY_MAX) {
        let response =
            api.client.raw(Method::POST, "/v1/provision", part).await.map_err(|error| match &changed[..] {
                [] => failed(error),
                done => failed(format!("{error}; earlier parts of the file were applied: {}", done.join(", "))),
            })?;
        let report: ProvisionResult = serde_json::from_value(response).map_err(|_| api.client.unexpected_response())?;
        changed.extend(report.changed);
    }
    api.output.print(&json!(ProvisionResult { changed }), output::plain)
}

/// Splits a provision that is too large for one request, with dependencies in the earlier parts.
fn parts(body: Vec<u8>, most: usize) -> Vec<Vec<u8>> {
    const ORDER: [&str; 7] = ["policies", "users", "groups", "roles", "keys", "remotes", "buckets"];
    let Ok(Value::Object(mut all)) = serde_json::from_slice::<Value>(&body) else { return vec![body] };
    if body.len() <= most {
        return vec![body];
    }
    let (mut parts, mut part, mut len) = (Vec::new(), Map::new(), 0);
    for name in ORDER {
        let Some(Value::Array(entries)) = all.remove(name) else { continue };
        for entry in entries {
            let more = entry.to_string().len() + name.len() + 8;
            if len + more > most && len > 0 {
                parts.push(Value::Object(std::mem::take(&mut part)).to_string().into_bytes());
                len = 0;
            }
            len += more;
            if let Value::Array(list) = part.entry(name).or_insert_with(|| Value::Array(Vec::new())) {
                list.push(entry);
            }
        }
    }
    parts.push(Value::Object(part).to_string().into_bytes());
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_provision_goes_in_parts_and_nothing_is_lost() {
        let entry = |number| json!({ "name": format!("n{number}"), "document": "x".repeat(100) });
        let policies: Vec<_> = (0..30).map(entry).collect();
        let whole = json!({ "users": [{ "name": "u" }], "policies": policies, "keys": [] });
        let bytes = whole.to_string().into_bytes();
        assert_eq!(parts(bytes.clone(), bytes.len()), std::slice::from_ref(&bytes));
        let parts: Vec<Value> = parts(bytes, 1000).iter().map(|part| serde_json::from_slice(part).unwrap()).collect();
        assert!(parts.len() > 3 && parts.iter().all(|part| part.to_string().len() <= 1000));
        let all: Vec<_> = parts.iter().flat_map(|part| part["policies"].as_array().into_iter().flatten()).collect();
        assert!(all.into_iter().eq(&policies));
        assert_eq!(parts.last().unwrap()["users"][0]["name"], "u", "users come behind their policies");
    }
}
