//! `MINIO_NOTIFY_WEBHOOK_*`. Each enabled webhook becomes a target that every bucket may use. Its name is the ID at the
//! end of its variables, or `_` without one, just as in the ARN `arn:minio:sqs::ID:webhook`.

use super::error::MinioError;
use super::variables::Variables;
use crate::config::{Secret, Webhook};
use crate::resource::provision::Provision;
use crate::resource::provision::remotes::RemoteEntry;
use crate::resource::remote::target::{TargetSpec, TargetSpecError};

const PREFIX: &str = "MINIO_NOTIFY_WEBHOOK_";
const ENABLE: &str = "ENABLE";
const ENDPOINT: &str = "ENDPOINT";
const AUTH_TOKEN: &str = "AUTH_TOKEN";
/// These need no equivalent: events always wait on disk, up to `changes-max`.
const WITHOUT_EFFECT: [&str; 3] = ["QUEUE_DIR", "QUEUE_LIMIT", "COMMENT"];
const DEFAULT_ID: &str = "_";

/// The end of a variable for `key`: nothing, or an underscore and the ID.
fn suffix<'a>(variable: &'a str, key: &str) -> Option<&'a str> {
    variable.strip_prefix(PREFIX)?.strip_prefix(key).filter(|rest| rest.is_empty() || rest.starts_with('_'))
}

/// The enabled webhooks. The variables of the others stay unread, so that a warning names them.
pub fn read(variables: &Variables) -> Result<Vec<Webhook>, MinioError> {
    let mut webhooks = Vec::new();
    for (name, _) in variables.all() {
        if let Some(suffix) = suffix(&name, ENABLE)
            && variables.switch(&name)?
        {
            webhooks.push(read_one(variables, suffix)?);
        }
    }
    Ok(webhooks)
}

fn read_one(variables: &Variables, suffix: &str) -> Result<Webhook, MinioError> {
    let name = |key: &str| format!("{PREFIX}{key}{suffix}");
    if let Some(variable) = ["CLIENT_CERT", "CLIENT_KEY"].map(name).into_iter().find(|it| variables.get(it).is_some()) {
        let advice = "it sends no client certificate, so use MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN";
        return Err(MinioError::Variable { variable, advice });
    }
    let id = suffix.strip_prefix('_').unwrap_or(DEFAULT_ID);
    let missing = || MinioError::NoEndpoint { enable: name(ENABLE), endpoint: name(ENDPOINT) };
    let endpoint = variables.get(&name(ENDPOINT)).ok_or_else(missing)?;
    let token = variables.get(&name(AUTH_TOKEN));
    for key in WITHOUT_EFFECT {
        variables.get(&name(key));
    }
    // The token is added last, so that an error names the variable that causes it.
    let bare = TargetSpec { webhook: Some(endpoint.to_owned()), buckets: "*".to_owned(), ..TargetSpec::default() };
    let complete = TargetSpec { token: token.map(str::to_owned), ..bare.clone() };
    for (key, spec) in [(ENDPOINT, bare), (AUTH_TOKEN, complete)] {
        spec.parse(id).map_err(|error: TargetSpecError| MinioError::Webhook { variable: name(key), error })?;
    }
    Ok(Webhook { id: id.to_owned(), endpoint: Secret::new(endpoint), token: token.map(Secret::new) })
}

/// The provision that creates or updates the targets, if there are any.
pub fn provision(webhooks: &[Webhook]) -> Option<Provision> {
    let entry = |Webhook { id, endpoint, token }: &Webhook| RemoteEntry {
        name: id.clone(),
        webhook: Some(endpoint.reveal().to_owned()),
        token: token.as_ref().map(|token| token.reveal().to_owned()),
        buckets: Some("*".to_owned()),
        format: Some("minio".to_owned()),
        ..RemoteEntry::default()
    };
    (!webhooks.is_empty()).then(|| Provision { remotes: webhooks.iter().map(entry).collect(), ..Provision::default() })
}
