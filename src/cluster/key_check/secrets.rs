//! Tries the cluster secret on the stored secrets of access keys and of remotes, which include notification targets and
//! the other site. An empty secret was removed on purpose, and says nothing about the cluster secret.

use holdfast_gateway_iam::records;
use holdfast_wire::identity::Identities;
use holdfast_wire::remote::Remote;
use holdfast_wire::request::{Response, RootRequest};

use super::KeyCheck;
use crate::cluster::{Cluster, OperationError};

/// The number of access keys that are tried in one step.
const PAGE: usize = 256;
/// The number of access keys that a finding names.
const NAMED: usize = 10;

pub fn describe(secrets: &str) -> String {
    format!("{secrets} cannot be decrypted: they were encrypted with another cluster-secret")
}

pub fn describe_remotes(names: &[String]) -> Option<String> {
    (!names.is_empty()).then(|| describe(&format!("the secrets of remotes ({})", names.join(", "))))
}

impl KeyCheck {
    /// Tries the remotes, and a page of access keys that begins at the last finding or else at `first`. Returns the ID
    /// with which the next page begins, which is empty after the last.
    pub(super) async fn sample_secrets(&self, cluster: &Cluster, first: &str) -> Result<String, OperationError> {
        self.try_remotes(cluster).await?;
        let identities = identities(cluster).await?;
        let first = self.findings.lock().access_key.clone().unwrap_or_else(|| first.to_owned());
        let (failed, next) = self.try_access_keys(&identities, &first);
        self.findings.lock().access_key = failed.into_iter().next();
        Ok(next.unwrap_or_default())
    }

    /// Tries every stored secret, and describes those that fail.
    pub async fn try_all_secrets(&self, cluster: &Cluster) -> Result<Vec<String>, OperationError> {
        let mut described = Vec::from_iter(describe_remotes(&self.try_remotes(cluster).await?));

        let identities = identities(cluster).await?;
        let mut failed = Vec::new();
        let mut next = Some(String::new());
        while let Some(first) = next {
            let (page, rest) = self.try_access_keys(&identities, &first);
            failed.extend(page);
            next = rest;
            tokio::task::yield_now().await;
        }
        self.findings.lock().access_key = failed.first().cloned();

        if !failed.is_empty() {
            let named = failed[..failed.len().min(NAMED)].join(", ");
            let more = if failed.len() > NAMED { " and more" } else { "" };
            described.push(describe(&format!(
                "{} of {} access keys ({named}{more})",
                failed.len(),
                identities.keys.len()
            )));
        }
        Ok(described)
    }

    /// The IDs that fail in the page that begins at `first`, and the first ID of the next page.
    fn try_access_keys(&self, identities: &Identities, first: &str) -> (Vec<String>, Option<String>) {
        let mut keys = identities.keys.iter_from(first);
        let failed = keys.by_ref().take(PAGE).filter(|(id, key)| {
            !key.sealed.is_empty()
                && self.access_key_seal.open(&records::context_of(identities, id), &key.sealed).is_err()
        });
        let failed = failed.map(|(id, _)| id.clone()).collect();
        (failed, keys.next().map(|(id, _)| id.clone()))
    }

    async fn try_remotes(&self, cluster: &Cluster) -> Result<Vec<String>, OperationError> {
        let Response::Remotes(remotes) = cluster.root(RootRequest::Remotes { known: 0 }).await? else {
            return Err(OperationError::UnexpectedResponse);
        };
        let failed = remotes.into_iter().flat_map(|remotes| remotes.stores).filter(|(name, remote)| {
            !remote.sealed.is_empty()
                && self.remote_seal.open(&Remote::context(name, &remote.endpoint), &remote.sealed).is_err()
        });
        let failed: Vec<String> = failed.map(|(name, _)| name).collect();
        self.findings.lock().remotes.clone_from(&failed);
        Ok(failed)
    }
}

async fn identities(cluster: &Cluster) -> Result<Identities, OperationError> {
    let read = cluster.router.identity_copy().read(|request| cluster.root(request)).await?;
    Ok(read.ok_or(OperationError::UnexpectedResponse)?.identities)
}
