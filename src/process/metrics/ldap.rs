//! Metrics of the LDAP directory, as seen by this process's gateway.

use std::fmt;
use std::sync::Arc;

use holdfast_gateway::auth::Keyring;
use holdfast_gateway::ldap::{LdapService, LdapStatus};
use holdfast_wire::identity::RecordName;
use holdfast_wire::metrics::{MetricsPage, MetricsRegistry, unlabeled};

pub fn register(registry: &mut MetricsRegistry, service: Option<Arc<LdapService>>, keyring: Arc<Keyring>) {
    if let Some(service) = service {
        registry.register(move |page| collect(page, &service.status(), has_directory_users(&keyring)));
    }
}

fn has_directory_users(keyring: &Keyring) -> bool {
    let directory = keyring.directory();
    directory.identities().records_with_prefix(RecordName::LdapUser("")).next().is_some()
}

pub fn collect(page: &mut MetricsPage<'_>, status: &LdapStatus, has_users: bool) -> fmt::Result {
    let results = [("succeeded", status.accepted), ("refused", status.refused), ("failed", status.failed)];
    let sign_ins = results.map(|(result, count)| (vec![("result", result.to_owned())], count));
    page.counter("holdfast_ldap_sign_ins_total", "Sign-ins with a directory password.", sign_ins)?;
    page.gauge(
        "holdfast_ldap_sync_up",
        "1 if the cluster's last synchronization had no error and is at most three intervals old.",
        unlabeled(u64::from(status.is_synchronized)),
    )?;
    let seconds = |time_ms: Option<u64>| time_ms.into_iter().flat_map(|time_ms| unlabeled(time_ms / 1000));
    page.gauge(
        "holdfast_ldap_sync_timestamp_seconds",
        "End of the last synchronization without an error, Unix time.",
        seconds(status.completed_ms),
    )?;
    page.gauge(
        "holdfast_ldap_valid_until_timestamp_seconds",
        "When directory users are refused unless a synchronization succeeds, Unix time. Absent if there are none.",
        seconds(status.valid_until_ms.filter(|_| has_users)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `HoldfastLdapUsersRefused` pages once this time has passed.
    #[test]
    fn there_is_no_deadline_without_directory_users() {
        for has_users in [true, false] {
            let status = LdapStatus { valid_until_ms: Some(7000), ..LdapStatus::default() };
            let mut registry = MetricsRegistry::default();
            registry.register(move |page| collect(page, &status, has_users));

            let page = registry.render();
            let has_sample = page.lines().any(|line| line.starts_with("holdfast_ldap_valid_until_timestamp_seconds"));
            assert_eq!(has_sample, has_users, "{page}");
        }
    }
}
