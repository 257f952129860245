//! `holdfast provision`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use http::Method;
use serde_json::{Map, Value, json};
use tokio::time::sleep;

use super::apply::ProvisionResult;
use super::{Provision, minio};
use crate::command::api::{ApiArgs, ApiConnection};
use crate::command::print::Stream::Stderr;
use crate::command::{CommandError, CommandResult, Program, Run, failed, input, output, usage_error};

/// The maximum size of one request. The admin API accepts 64 KiB.
const BODY_MAX: usize = holdfast_gateway_protocol::document_limits::ADMIN_BYTES - (4 << 10);
const DRY_RUN: &str = "/v1/provision/dry-run";
/// The interval between the attempts of `--wait`.
const WAIT_INTERVAL: Duration = Duration::from_secs(5);

/// Create or update users, keys, policies, remotes and buckets from a file, idempotently
#[derive(Debug, Args)]
pub struct ProvisionCommand {
    /// Provision file in TOML, or `-` for the standard input
    file: PathBuf,
    /// Do not contact a cluster; instead, write FILE from the MinIO IAM export in DIR
    #[arg(long, value_name = "DIR")]
    from_minio: Option<PathBuf>,
    /// MinIO's root user, whose access keys get all S3 permissions instead of being left out [env: MINIO_ROOT_USER]
    #[arg(long, value_name = "NAME", requires = "from_minio")]
    minio_root_user: Option<String>,
    /// Check the file and list what would change, without changing anything
    #[arg(long, conflicts_with = "from_minio")]
    dry_run: bool,
    /// Succeed if only replication is left to start, because the other site does not respond or is not ready
    #[arg(long, conflicts_with_all = ["from_minio", "dry_run"])]
    allow_pending: bool,
    /// Wait for the other site, without a time limit, until replication has started
    #[arg(long, conflicts_with_all = ["from_minio", "dry_run", "allow_pending"])]
    wait: bool,
    #[command(flatten)]
    api: ApiArgs,
}

impl Run for ProvisionCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { file, from_minio, minio_root_user, dry_run, allow_pending, wait, api } = self;
        if let Some(export) = from_minio {
            let root_user = minio_root_user.or_else(|| crate::host::variable("MINIO_ROOT_USER"));
            return minio::convert::run(&export, root_user, &file);
        }
        let path = match (dry_run, allow_pending || wait) {
            (true, _) => DRY_RUN,
            (false, true) => "/v1/provision?pending=allow",
            (false, false) => "/v1/provision",
        };
        api.run(async |api| {
            let spec = load(&file)?;
            let mut result = apply(api, path, &spec).await?;
            if spec == Provision::default() {
                result.notes.push(format!("{} declares nothing", file.display()));
            }
            if wait {
                complete(api, path, &file, spec, &mut result).await?;
            }
            print(api, &result, dry_run)
        })
    }
}

fn load(file: &Path) -> Result<Provision, CommandError> {
    let spec = Provision::load(file, &input::read)?;
    if spec == Provision::default() && input::is_stream(file) {
        let advice = "check the command that writes it. `kubectl exec` and `docker exec` pass input only with -i";
        return Err(usage_error(format!("{} declares nothing: {advice}", file.display())));
    }
    Ok(spec)
}

async fn apply(api: &ApiConnection, path: &str, spec: &Provision) -> Result<ProvisionResult, CommandError> {
    let mut result = ProvisionResult::default();
    for part in parts(serde_json::to_vec(spec).map_err(failed)?, BODY_MAX) {
        let response = api.client.raw(Method::POST, path, part).await.map_err(|error| {
            if path == DRY_RUN || result.changed.is_empty() {
                return failed(error);
            }
            failed(format!("{error}; earlier parts of the file were applied: {}", result.changed.join(", ")))
        })?;
        let report: ProvisionResult = serde_json::from_value(response).map_err(|_| api.client.unexpected_response())?;
        result.changed.extend(report.changed);
        result.signing_secrets.extend(report.signing_secrets);
        result.silent_targets.extend(report.silent_targets);
        result.notes.extend(report.notes);
        result.pending.extend(report.pending);
    }
    Ok(result)
}

/// Repeats the file without its identities until nothing is pending. It reads the file again, whose secrets may have
/// been corrected.
async fn complete(
    api: &ApiConnection,
    path: &str,
    file: &Path,
    mut spec: Provision,
    result: &mut ProvisionResult,
) -> Result<(), CommandError> {
    let mut shown = Vec::new();
    while !result.pending.is_empty() {
        if shown != result.pending {
            shown.clone_from(&result.pending);
            shown.iter().for_each(|reason| Stderr.line(format!("Waiting: {reason}")));
        }
        sleep(WAIT_INTERVAL).await;
        if !input::is_stream(file) {
            spec = load(file)?;
        }
        spec.drop_identities();
        let mut next = apply(api, path, &spec).await?;
        next.changed.splice(..0, std::mem::take(&mut result.changed));
        next.signing_secrets.append(&mut result.signing_secrets);
        *result = next;
    }
    Ok(())
}

fn print(api: &ApiConnection, result: &ProvisionResult, dry_run: bool) -> CommandResult {
    let remark = match (dry_run, result.signing_secrets.is_empty()) {
        (true, _) => "\nThis was a dry run; nothing was changed.\n",
        (false, false) => "\nSave the signing secrets now; they are not shown again.\n",
        (false, true) => "",
    };
    let silent = match result.silent_targets.is_empty() {
        true => "",
        false => "\nAfter a restore, a target gets no events until you run `holdfast remote add` for it.\n",
    };
    api.output.print(result, |result| {
        let notes: String = result.notes.iter().map(|note| format!("Note: {note}.\n")).collect();
        let listed = output::plain(&json!(ProvisionResult { notes: Vec::new(), ..result.clone() }));
        format!("{listed}{notes}{silent}{remark}")
    })
}

/// Splits a provision that is too large for one request, with dependencies in the earlier parts.
fn parts(body: Vec<u8>, most: usize) -> Vec<Vec<u8>> {
    const ORDER: [&str; 7] = ["policies", "users", "groups", "roles", "keys", "remotes", "buckets"];
    let Ok(Value::Object(mut all)) = serde_json::from_slice::<Value>(&body) else { return vec![body] };
    if body.len() <= most {
        return vec![body];
    }
    // Every part needs `site`, which decides whether its entries apply at this site.
    let common = Map::from_iter(all.remove_entry("site"));
    let most = most.saturating_sub(common.values().map(|site| site.to_string().len() + 8).sum());
    let (mut parts, mut part, mut len) = (Vec::new(), common.clone(), 0);
    for name in ORDER {
        let Some(Value::Array(entries)) = all.remove(name) else { continue };
        for entry in entries {
            let more = entry.to_string().len() + name.len() + 8;
            if len + more > most && len > 0 {
                parts.push(Value::Object(std::mem::replace(&mut part, common.clone())).to_string().into_bytes());
                len = 0;
            }
            len += more;
            if let Value::Array(list) = part.entry(name).or_insert_with(|| Value::Array(Vec::new())) {
                list.push(entry);
            }
        }
    }
    // The settings of the cluster are what is left.
    part.append(&mut all);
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
        let whole =
            json!({ "users": [{ "name": "u" }], "policies": policies, "keys": [], "erasure": true, "site": {} });
        let bytes = whole.to_string().into_bytes();
        assert_eq!(parts(bytes.clone(), bytes.len()), std::slice::from_ref(&bytes));
        let parts: Vec<Value> = parts(bytes, 1000).iter().map(|part| serde_json::from_slice(part).unwrap()).collect();
        assert!(parts.len() > 3 && parts.iter().all(|part| part.to_string().len() <= 1000));
        let all: Vec<_> = parts.iter().flat_map(|part| part["policies"].as_array().into_iter().flatten()).collect();
        assert!(all.into_iter().eq(&policies));
        assert_eq!(parts.last().unwrap()["users"][0]["name"], "u", "users come behind their policies");
        assert_eq!(parts.last().unwrap()["erasure"], true);
        assert!(parts.iter().all(|part| part["site"].is_object()));
    }
}
