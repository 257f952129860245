//! What to use instead of the calls that are not offered. Pure.

const CONFIG: &str = "Settings are variables that are read at startup; `holdfast config keys` lists them. To add a \
                      notification target, use `holdfast remote add`, or MINIO_NOTIFY_WEBHOOK_* under the name minio.";
const METRICS: &str = "Scrape /metrics on the ops listener (HOLDFAST_OPS_LISTEN), or use `holdfast cluster status`.";
const KEYS: &str = "Use `holdfast key list` and `holdfast key set`.";
const DOCTOR: &str = "Use `holdfast doctor`.";
const JOBS: &str = "It has no batch jobs. Use `holdfast replicate start` or `holdfast import` to copy objects, lifecycle \
                    rules to expire them, and `holdfast encryption rewrap` to rotate keys.";
const BACKUP: &str =
    "Bucket settings are part of `holdfast backup create`; `holdfast provision` declares some of them.";
const OTHER: &str = "See `holdfast --help`.";

/// The advice by the beginning of a call's name. The first match applies. The rest of a path may be a user's text.
const ADVICE: &[(&[&str], &str)] = &[
    (&["get-bucket-quota", "set-bucket-quota"], "Use `holdfast bucket quota`."),
    (&["site-replication"], "Use `holdfast site` for a whole cluster, or `holdfast replicate` for single buckets."),
    (&["replication/"], "Use `holdfast replicate verify` and `holdfast parked`."),
    (&["tier"], "Holdfast has no tiering. Use `holdfast remote` for buckets in other stores."),
    (&["idp/builtin/"], "Use `holdfast user list` and `holdfast group list`."),
    (&["idp/ldap"], KEYS),
    (
        &["idp-config/ldap"],
        "LDAP is configured at startup, with HOLDFAST_LDAP_*, or MINIO_IDENTITY_LDAP_* under the name minio. To test \
         it, use `holdfast ldap check`.",
    ),
    (&["idp/", "idp-config"], "Set HOLDFAST_OIDC_ISSUER, and use `holdfast role`."),
    (&["group", "update-group-members", "set-group-status"], "Use `holdfast group`."),
    (&["list-access-keys", "info-access-key"], KEYS),
    (
        &["revoke-tokens", "temporary-account-info"],
        "Sessions are not stored. They end with their role or user: see `holdfast role` and `holdfast user`.",
    ),
    (&["accountinfo"], "Use `holdfast bucket usage`, `holdfast user list` and `holdfast explain`."),
    (&["import-iam"], "Unpack the archive, and use `holdfast provision --from-minio`."),
    (&["export-iam"], "Users, keys and policies are part of `holdfast backup create`."),
    (&["export-bucket-metadata", "import-bucket-metadata"], BACKUP),
    (&["kms"], "Use `holdfast encryption status`. Keys come from HOLDFAST_ENCRYPTION_KEYS or HOLDFAST_KMS_URL."),
    (&["config", "get-config", "set-config", "del-config", "help-config"], CONFIG),
    (&["list-config", "clear-config", "restore-config"], CONFIG),
    (&["start-job", "list-job", "status-job", "describe-job", "cancel-job", "generate-job"], JOBS),
    (&["trace"], "Use `holdfast trace`."),
    (&["log"], "Read the standard error of the process. For requests, use `holdfast trace`."),
    (&["healthinfo", "obdinfo", "inspect"], DOCTOR),
    (&["profil"], "Set HOLDFAST_PROFILES=true, and read /debug/pprof/profile on the ops listener."),
    (&["speedtest"], "It has no built-in benchmark. Use an S3 load generator."),
    (&["heal", "background-heal"], "Repair is automatic. To verify the data now, use `holdfast scrub start`."),
    (&["rebalance"], "Use `holdfast cluster rebalance`."),
    (&["pools"], "It has no pools. To empty a node, use `holdfast cluster drain`."),
    (&["top/locks", "force-unlock"], "It has no locks to list or release. For requests, use `holdfast trace`."),
    (
        &["service"],
        "Restart or stop the process with its service manager. Changes to users and targets need no restart.",
    ),
    (&["update"], "Replace the image or the package, and restart the process."),
    (&["storageinfo"], "Use `holdfast cluster status`."),
    (&["metrics", "v2/metrics", "prometheus/metrics"], METRICS),
];

/// The advice for a path under `/minio/`.
pub fn of(path: &str) -> &'static str {
    let call = path.strip_prefix("/minio/admin/v3/").or(path.strip_prefix("/minio/")).unwrap_or_default();
    let found = ADVICE.iter().find(|(names, _)| names.iter().any(|name| call.starts_with(name)));
    found.map_or(OTHER, |(_, advice)| advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_the_call_decides_and_not_what_follows_it() {
        for (path, expected) in [
            ("/minio/admin/v3/heal/quota-reports", "`holdfast scrub start`"),
            ("/minio/admin/v3/healthinfo", "`holdfast doctor`"),
            ("/minio/admin/v3/set-config-kv", "MINIO_NOTIFY_WEBHOOK_"),
            ("/minio/admin/v3/site-replication/info", "`holdfast replicate`"),
            ("/minio/admin/v3/idp-config/openid/config", "HOLDFAST_OIDC_ISSUER"),
            ("/minio/admin/v3/idp-config/ldap/_", "MINIO_IDENTITY_LDAP_"),
            ("/minio/admin/v3/update-group-members", "`holdfast group`"),
            ("/minio/kms/v1/key/list", "`holdfast encryption status`"),
            ("/minio/metrics/v3/cluster", "/metrics"),
            ("/minio/admin/v3/unknown", "`holdfast --help`"),
        ] {
            assert!(of(path).contains(expected), "{path}: {}", of(path));
        }
    }
}
