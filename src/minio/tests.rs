//! Tests of the translation, with files in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use holdfast_gateway_iam::policy::Policy;

use super::arguments::{self, Invocation};
use super::translation::{Machine, translate};
use super::variables::Variables;
use super::webhooks;
use crate::config::{Config, LogConfig, MinioConfig};

type Pairs<'a> = &'a [(&'a str, &'a str)];

fn with_files(line: &str, variables: Pairs<'_>, files: Pairs<'_>) -> Result<(Config, LogConfig), String> {
    let words: Vec<_> = line.split_whitespace().collect();
    let Invocation::Serve(arguments) = arguments::parse(&words).map_err(|error| error.to_string())? else {
        return Err("does not serve".to_owned());
    };
    let variables = Variables::of(variables.iter().map(|(name, value)| (name.into(), value.into()))).unwrap();
    let content = |path: &Path| files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| *text);
    let machine = Machine {
        read: &|path| Ok(content(path).map(|text| text.as_bytes().to_vec())),
        exists: &|path| content(path).is_some(),
        list: &|folder| {
            files.iter().map(|(name, _)| PathBuf::from(name)).filter(|path| path.parent() == Some(folder)).collect()
        },
    };
    translate(arguments, &variables, &machine).map_err(|error| error.to_string())
}

fn config(line: &str, variables: Pairs<'_>) -> Config {
    with_files(line, variables, &[]).unwrap().0
}

fn minio(variables: Pairs<'_>) -> MinioConfig {
    config("server /d", variables).minio.unwrap()
}

#[test]
fn flags_may_stand_anywhere_and_in_any_spelling() {
    for line in [
        "server /d --address :7000 --console-address host:7001",
        "server --address=:7000 --console-address=host:7001 /d",
        "--quiet --anonymous server -address 0.0.0.0:7000 /d -console-address host:7001 --json",
        "-C /c server --shutdown-timeout 5s --address :1 --address [::]:7000 --console-address host:7001 -- /d",
    ] {
        let config = config(line, &[("MINIO_ADDRESS", ":1"), ("HOLDFAST_DATA", "/other")]);
        assert_eq!((&*config.s3_listen, &*config.console.listen), ("[::]:7000", "host:7001"), "{line}");
        assert_eq!(config.data, Path::new("/d/.holdfast"), "{line}");
        assert!(config.linger.is_zero() && config.bootstrap_wait.is_zero());
    }
    let (_, log) = with_files("server /d --json --quiet", &[], &[]).unwrap();
    assert_eq!((&*log.filter, log.format), ("warn", holdfast_logging::LogFormat::Json));
    assert_eq!(with_files("server /d --quiet=false", &[], &[]).unwrap().1.filter, "info");
    assert_eq!(arguments::parse(&["server", "--help"]).unwrap(), Invocation::Help);
    assert_eq!(arguments::parse(&["-v"]).unwrap(), Invocation::Version);
}

#[test]
fn variables_replace_a_missing_command_line() {
    let place = |config: Config| (config.minio.unwrap().directory, config.s3_listen, config.console.listen);
    let at = |directory: &str, s3: &str, console: &str| (directory.into(), s3.to_owned(), console.to_owned());
    assert_eq!(place(config("", &[])), at("/data", "[::]:9000", "[::]:9001"));
    let mounted = with_files("", &[], &[("/bitnami", "")]).unwrap().0;
    assert_eq!(place(mounted), at("/bitnami/minio/data", "[::]:9000", "[::]:9001"));
    let bitnami = [("MINIO_DATA_DIR", "/b"), ("MINIO_API_PORT_NUMBER", "1"), ("MINIO_CONSOLE_PORT_NUMBER", "2")];
    assert_eq!(place(config("", &bitnami)), at("/b", "[::]:1", "[::]:2"));
    assert_eq!(place(config("server /d", &bitnami)), at("/d", "[::]:9000", "127.0.0.1:0"));
    let unit = [("MINIO_VOLUMES", "/v"), ("MINIO_OPTS", "--console-address ':2'"), ("MINIO_ADDRESS", ":1")];
    assert_eq!(place(config("server", &unit)), at("/v", "[::]:1", "[::]:2"));
    assert_eq!(config("server /d --console-address :2", &[("MINIO_BROWSER", "off")]).console.listen, "");
}

#[test]
fn the_root_key_comes_from_the_first_complete_pair() {
    let root = |variables: Pairs<'_>, files: Pairs<'_>| {
        let root = with_files("server /d", variables, files).unwrap().0.root.unwrap();
        format!("{}:{}", root.access, root.secret.reveal())
    };
    let (new, old) = (
        [("MINIO_ROOT_USER", "a/b"), ("MINIO_ROOT_PASSWORD", "\"ä $= '\"")],
        [("MINIO_ACCESS_KEY", "old"), ("MINIO_SECRET_KEY", "old-secret")],
    );
    assert_eq!(root(&[new, old].concat(), &[]), "a/b:\"ä $= '\"");
    assert_eq!(root(&old, &[]), "old:old-secret");
    assert_eq!(root(&[("MINIO_ROOT_USER", ""), ("MINIO_ROOT_PASSWORD", "")], &[]), "minioadmin:minioadmin");
    let own = [("HOLDFAST_ROOT_ACCESS_KEY", "own"), ("HOLDFAST_ROOT_SECRET_KEY", "own-secret")];
    assert_eq!(root(&own, &[]), "own:own-secret");
    assert!(minio(&[]).credentials_unset && !minio(&own).credentials_unset && !minio(&old).credentials_unset);

    let named = [new[0], new[1], ("MINIO_ROOT_USER_FILE", "user"), ("MINIO_ROOT_PASSWORD_FILE", "/p")];
    assert_eq!(root(&named, &[("/run/secrets/user", "ann\n"), ("/p", " in-a-file\r\n")]), "ann:in-a-file");
    assert_eq!(root(&named, &[("/p", "in-a-file")]), "a/b:in-a-file");
    let mounted = [("/run/secrets/access_key", "ann"), ("/run/secrets/secret_key", "in-a-file")];
    assert_eq!(root(&[], &mounted), "ann:in-a-file");
}

#[test]
fn a_refusal_names_the_argument_or_variable() {
    let refused = |line: &str, variables: Pairs<'_>, named: &str| {
        let error = with_files(line, variables, &[]).unwrap_err();
        assert!(error.contains(named) && !error.contains('\n') && !error.contains("hunter2"), "{line}: {error}");
    };
    for (line, named) in [
        ("server /a /b", "/a /b"),
        ("server /d{1...4}", "/d{1...4}"),
        ("server http://a/d", "http://a/d"),
        ("gateway s3", "`gateway`"),
        ("server /d --sftp=password=hunter2", "`--sftp`"),
        ("server /d --address", "--address"),
        ("server /d --console-address 9001", "--console-address"),
    ] {
        refused(line, &[], named);
    }
    for (variable, value) in [
        ("MINIO_NOTIFY_WEBHOOK_ENABLE_A", "on"),
        ("MINIO_NOTIFY_WEBHOOK_ENABLE", "perhaps"),
        ("MINIO_NOTIFY_AMQP_ENABLE_A", "on"),
        ("MINIO_IDENTITY_LDAP_SERVER_ADDR", "a"),
        ("MINIO_POLICY_OPA_URL", "a"),
        ("MINIO_KMS_SECRET_KEY_FILE", "a"),
        ("MINIO_KMS_AUTO_ENCRYPTION", "on"),
        ("MINIO_SITE_REGION", "home_lab"),
        ("MINIO_REGION_NAME", "US"),
        ("HOLDFAST_REGION", "US"),
        ("HOLDFAST_S3_DOMAINS", "not a domain"),
        ("MINIO_IDENTITY_OPENID_CLIENT_SECRET", "hunter2"),
        ("MINIO_KMS_SECRET_KEY", "hunter2"),
        ("MINIO_AUDIT_WEBHOOK_ENABLE", "on"),
        ("MINIO_CONFIG_ENV_FILE", "/a"),
        ("MINIO_DISTRIBUTED_MODE_ENABLED", "yes"),
        ("MINIO_API_ROOT_ACCESS", "off"),
        ("MINIO_VOLUMES", "/a /b"),
        ("MINIO_ADDRESS", ":port"),
        ("MINIO_ROOT_USER", "ann"),
        ("MINIO_SECRET_KEY", "hunter2-long"),
        ("MINIO_ROOT_PASSWORD_FILE", "/missing"),
        ("MINIO_DEFAULT_BUCKETS", "Upper"),
        ("MINIO_DEFAULT_BUCKETS", "minio"),
        ("MINIO_DEFAULT_BUCKETS", "bucket:everything"),
        ("HOLDFAST_PEERS", "n1=a:1"),
    ] {
        refused("server /d", &[(variable, value)], variable);
    }
    refused("server /d", &[("MINIO_ROOT_USER", "ann"), ("MINIO_ROOT_PASSWORD", "hunter2")], "MINIO_ROOT_PASSWORD");
    refused("server /d", &[("MINIO_NOTIFY_KAFKA_ENABLE", "on")], "`holdfast remote add`");
    let [enable, endpoint, token] =
        ["ENABLE", "ENDPOINT", "AUTH_TOKEN"].map(|key| format!("MINIO_NOTIFY_WEBHOOK_{key}_A"));
    refused("server /d", &[(&enable, "on"), (&endpoint, "app/hunter2"), (&token, "a")], &endpoint);
    refused("server /d", &[(&enable, "on"), (&endpoint, "http://app"), (&token, "hunter2\n")], &token);
    let key = "MINIO_NOTIFY_WEBHOOK_CLIENT_KEY_A";
    refused("server /d", &[(&enable, "on"), (&endpoint, "http://app"), (key, "hunter2")], key);
    let another = "MINIO_IDENTITY_OPENID_CONFIG_URL_B";
    refused("server /d", &[("MINIO_IDENTITY_OPENID_ENABLE_A", "off"), (another, "a")], another);
}

#[test]
fn the_variables_of_a_feature_that_is_off_are_only_reported() {
    for (switch, other) in [
        ("MINIO_NOTIFY_KAFKA_ENABLE_BUS", "MINIO_NOTIFY_KAFKA_TOPIC_BUS"),
        ("MINIO_NOTIFY_WEBHOOK_ENABLE", "MINIO_NOTIFY_WEBHOOK_CLIENT_CERT"),
        ("MINIO_AUDIT_WEBHOOK_ENABLE_A", "MINIO_AUDIT_WEBHOOK_ENDPOINT_A"),
        ("MINIO_IDENTITY_OPENID_ENABLE_A", "MINIO_IDENTITY_OPENID_CONFIG_URL_A"),
        ("MINIO_IDENTITY_LDAP_ENABLE", "MINIO_IDENTITY_LDAP_SERVER_ADDR"),
        ("MINIO_IDENTITY_TLS_ENABLE", "MINIO_IDENTITY_TLS_SKIP_VERIFY"),
        ("MINIO_KMS_AUTO_ENCRYPTION", "MINIO_KMS_KES_KEY_NAME"),
        ("MINIO_BROWSER", "MINIO_CONSOLE_ADDRESS"),
        // These are off unless they are switched on.
        ("MINIO_UPDATE", "MINIO_NOTIFY_REDIS_ADDRESS"),
        ("MINIO_UPDATE", "MINIO_AUDIT_KAFKA_BROKERS"),
        ("MINIO_UPDATE", "MINIO_IDENTITY_OPENID_SCOPES"),
    ] {
        let warnings = minio(&[(switch, "off"), (other, "on")]).warnings;
        assert!(warnings.concat().contains(other), "{other}: {warnings:?}");
    }
}

#[test]
fn enabled_webhooks_become_targets_named_by_their_ids() {
    let found = minio(&[
        ("MINIO_NOTIFY_WEBHOOK_ENABLE", "on"),
        ("MINIO_NOTIFY_WEBHOOK_ENDPOINT", "http://a/hunter2"),
        ("MINIO_NOTIFY_WEBHOOK_QUEUE_DIR", "/queue"),
        ("MINIO_NOTIFY_WEBHOOK_ENABLE_MY_APP", "true"),
        ("MINIO_NOTIFY_WEBHOOK_ENDPOINT_MY_APP", "http://b"),
        ("MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN_MY_APP", "hunter2"),
        ("MINIO_NOTIFY_WEBHOOK_ENABLE_old", "off"),
        ("MINIO_NOTIFY_WEBHOOK_ENDPOINT_old", "http://c"),
    ]);
    let remotes = webhooks::provision(&found.webhooks).unwrap().remotes;
    let targets = remotes.iter().map(|it| (it.name.as_str(), it.webhook.as_deref(), it.token.as_deref()));
    let expected = [("_", Some("http://a/hunter2"), None), ("MY_APP", Some("http://b"), Some("hunter2"))];
    assert_eq!(targets.collect::<Vec<_>>(), expected);
    assert_eq!(found.warnings, ["ignoring flags and variables that have no effect: MINIO_NOTIFY_WEBHOOK_ENDPOINT_old"]);
    assert!(!format!("{found:?}").contains("hunter2"));
    assert_eq!(webhooks::provision(&minio(&[]).webhooks), None);
}

/// The variables of a directory, with `changes`. An empty value removes one.
fn with_ldap(changes: Pairs<'_>) -> Result<Config, String> {
    let usual = [
        ("SERVER_ADDR", "ldap.example"),
        ("LOOKUP_BIND_DN", "cn=service,dc=io"),
        ("LOOKUP_BIND_PASSWORD", "hunter2 and more"),
        ("USER_DN_SEARCH_BASE_DN", "ou=a,dc=io;ou=b,dc=io"),
        ("USER_DN_SEARCH_FILTER", "(uid=%s)"),
        ("GROUP_SEARCH_BASE_DN", "ou=groups,dc=io"),
        ("GROUP_SEARCH_FILTER", "(|(member=%d)(memberUid=%s))"),
    ];
    let named = usual.iter().chain(changes).map(|(name, value)| (format!("MINIO_IDENTITY_LDAP_{name}"), *value));
    let named: BTreeMap<_, _> = named.collect();
    let variables: Vec<_> = named.iter().map(|(name, value)| (name.as_str(), *value)).collect();
    let files = [("/c/CAs/ca.crt", "-----BEGIN CERTIFICATE-----"), ("/c/CAs/README", "text")];
    with_files("server /d -S /c", &variables, &files).map(|(config, _)| config)
}

#[test]
fn ldap_variables_map_to_settings() {
    let server = |changes: Pairs<'_>| {
        let config = with_ldap(changes).unwrap();
        assert!(!config.minio.unwrap().warnings.concat().contains("LDAP"), "{changes:?}");
        (config.ldap.unwrap().servers[0].to_string(), config.ldap_ca)
    };
    let secure = |url: &str| (url.to_owned(), vec![PathBuf::from("/c/CAs/ca.crt")]);
    assert_eq!(server(&[("ENABLE", "on")]), secure("ldaps://ldap.example:636"));
    assert_eq!(server(&[("LOOKUP_BIND_PASSWORD", "")]), secure("ldaps://ldap.example:636"));
    let start_tls = [("SERVER_ADDR", "ldap.example:389"), ("SERVER_STARTTLS", "on"), ("SERVER_INSECURE", "on")];
    assert_eq!(server(&start_tls), secure("ldap://ldap.example:389"));
    let plain = [("SERVER_ADDR", "127.0.0.1:1389"), ("SERVER_INSECURE", "on"), ("TLS_SKIP_VERIFY", "on")];
    assert_eq!(server(&plain), ("ldap://127.0.0.1:1389".to_owned(), Vec::new()));
    assert!(with_ldap(&[]).unwrap().ldap.unwrap().passwords_over_http);
    assert!(with_ldap(&[("ENABLE", "off")]).unwrap().ldap.is_none());
}

#[test]
fn a_refusal_of_ldap_names_the_variable() {
    for (variable, value) in [
        ("SERVER_ADDR", "ldaps://ldap.example:636"),
        ("SERVER_INSECURE", "on"),
        ("SERVER_STARTTLS", "perhaps"),
        ("TLS_SKIP_VERIFY", "on"),
        ("SRV_RECORD_NAME", "ldaps"),
        ("USER_DN_SEARCH_BASE_DN", "people"),
        ("USER_DN_SEARCH_FILTER", "(uid=ann)"),
        ("USER_DN_SEARCH_FILTER", ""),
        ("GROUP_SEARCH_FILTER", ""),
    ] {
        let error = with_ldap(&[(variable, value)]).unwrap_err();
        assert!(error.contains(&format!("MINIO_IDENTITY_LDAP_{variable}")) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn other_variables_are_reported_without_their_values() {
    let found = minio(&[("MINIO_BUCKET", "hunter2"), ("MINIO_NOTIFY_AMQP_ENABLE", "off"), ("MINIO_REGION", "eu")]);
    let expected = "ignoring flags and variables that have no effect: MINIO_BUCKET, MINIO_NOTIFY_AMQP_ENABLE";
    assert_eq!(found.warnings, [expected]);
    assert!(config("server /d", &[("MINIO_REGION", "eu")]).other_regions.is_empty());
    assert!(config("server /d", &[]).other_regions.is_any());
}

#[test]
fn domains_urls_and_certificates_map_to_settings() {
    let domains = config("server /d", &[("MINIO_DOMAIN", "a.example, localhost:9000,http://minio:9000")]).s3_domains;
    assert_eq!(domains, ["a.example", "localhost"]);
    let console = |url| {
        let variables = [("MINIO_BROWSER_REDIRECT_URL", url), ("MINIO_SERVER_URL", "https://s3.example")];
        config("server /d", &variables).console.url.is_some()
    };
    assert!(console("https://console.example") && console("http://localhost:9001"));
    assert!(!console("http://console.example") && !console("https://s3.example/ui"));
    for (line, certs) in [("server /d -S /c", "/c"), ("server /d -C /c", "/c/certs"), ("server /d", "/h/.minio/certs")]
    {
        let (cert, key) = (format!("{certs}/public.crt"), format!("{certs}/private.key"));
        let secure = |files: Pairs<'_>| with_files(line, &[("HOME", "/h")], files).unwrap().0.tls.server.is_some();
        assert!(secure(&[(&cert, ""), (&key, "")]) && !secure(&[(&cert, "")]), "{line}");
    }
}

#[test]
fn default_buckets_may_have_a_policy() {
    let buckets = minio(&[("MINIO_DEFAULT_BUCKETS", "one, two:download;three:upload four:public,five:none")]).buckets;
    let grants = buckets.iter().map(|bucket| {
        let policy = bucket.policy.as_deref().unwrap_or_default();
        assert!(policy.is_empty() || Policy::bucket(policy, bucket.name.as_str()).is_ok(), "{policy}");
        (policy.contains("s3:GetObject"), policy.contains("s3:PutObject"))
    });
    assert_eq!(
        grants.collect::<Vec<_>>(),
        [(false, false), (true, false), (false, true), (true, true), (false, false)]
    );
}
