//! The main table of configuration keys.

use super::key::{CommandRole, ConfigKey};

const ALL: &[CommandRole] = &CommandRole::ALL;
const RUNNING: &[CommandRole] = &[CommandRole::Dev, CommandRole::Server, CommandRole::Replica, CommandRole::Gateway];
const MEMBER: &[CommandRole] = &[CommandRole::Server, CommandRole::Replica, CommandRole::Gateway];
const REPLICA: &[CommandRole] = &[CommandRole::Dev, CommandRole::Server, CommandRole::Replica];
const NAMED: &[CommandRole] = &[CommandRole::Server, CommandRole::Replica];
pub(super) const GATEWAY: &[CommandRole] = &[CommandRole::Dev, CommandRole::Server, CommandRole::Gateway];
const BALANCED: &[CommandRole] = &[CommandRole::Server, CommandRole::Gateway];
const CLIENT: &[CommandRole] = &[CommandRole::Client];

macro_rules! key {
    (usual secret $name:literal, $roles:ident, $about:literal) => {
        ConfigKey { usual: true, ..key!(secret $name, $roles, $about) }
    };
    (usual $name:literal, $value:literal, $default:literal, $roles:ident, $about:literal) => {
        ConfigKey { usual: true, ..key!($name, $value, $default, $roles, $about) }
    };
    ($name:literal, $value:literal, $default:literal, $roles:ident, $about:literal) => {
        ConfigKey { name: $name, value: $value, default: $default, secret: false, usual: false, roles: $roles, about: $about }
    };
    (secret $name:literal, $roles:ident, $about:literal) => {
        ConfigKey { name: $name, value: "TEXT", default: "", secret: true, usual: false, roles: $roles, about: $about }
    };
}

pub(super) use key;

/// The keys that have no table of their own; those that most installations set come first.
pub(super) const GENERAL_KEYS: &[ConfigKey] = &[
    key!(usual "config", "FILE", "", ALL, "Configuration file. Default: `./holdfast.toml`, if it exists."),
    key!(
        usual "name",
        "NAME",
        "",
        NAMED,
        "Node name, unique in the cluster; with `disks`, the machine's name. Default: `n1` without `peers`, otherwise \
         the host name if `disks` is set."
    ),
    key!(usual "data", "DIR", "holdfast-data", REPLICA, "Data directory of this node."),
    key!(
        usual "disks",
        "DIR,…",
        "",
        NAMED,
        "Mount points of this machine's disks, instead of `data`, like `/srv/holdfast/disk{1...12}`. One node runs on \
         each, and `name` and `peers` then name machines (docs/several-disks.md)."
    ),
    key!(
        usual "peers",
        "NAME=HOST:PORT,…",
        "",
        MEMBER,
        "Initial nodes of the cluster; use the same list on every node. DNS names that do not resolve yet are retried."
    ),
    key!(
        usual secret "cluster-secret",
        MEMBER,
        "Shared secret that authenticates nodes and gateways, at least 16 characters. Required unless every peer \
         address is loopback."
    ),
    key!(
        usual secret "root-access-key",
        GATEWAY,
        "Access key ID of the root user, 3 to 128 characters. Required for `server` and `gateway`; `dev` generates \
         one."
    ),
    key!(usual secret "root-secret-key", GATEWAY, "Secret key of the root user, 8 to 128 characters."),
    key!(
        usual secret "encryption-keys",
        GATEWAY,
        "Key ring for server-side encryption, the same on every gateway: lines of `NAME:KEY` (32 bytes in base64), \
         newest first. Without it or a KMS, SSE-S3 and SSE-KMS requests are rejected; `dev` generates one."
    ),
    key!(usual secret "admin-token", ALL, "Bearer token of the admin API, at least 16 characters."),
    key!(
        usual "tls-cert",
        "FILE",
        "",
        RUNNING,
        "TLS certificate chain (PEM) for the S3, console, admin and ops listeners; requires `tls-key`. Without it \
         they serve plain HTTP. Rotated files are reloaded within seconds."
    ),
    key!(usual "tls-key", "FILE", "", RUNNING, "Private key (PEM) of `tls-cert`."),
    key!(
        usual "s3-url",
        "URL",
        "",
        GATEWAY,
        "Public URL of the S3 endpoint, without a path, for the console's share links. Its host must differ from that \
         of `console-url`."
    ),
    key!(
        usual "console-url",
        "URL",
        "",
        GATEWAY,
        "Public HTTPS URL of the web console, optionally with a path. Required unless `console-listen` is loopback."
    ),
    key!(usual "default-buckets", "NAME,…", "", GATEWAY, "Buckets to create at startup if they do not exist."),
    key!(usual "region", "NAME", "us-east-1", GATEWAY, "Region that clients use in request signatures."),
    key!(usual "s3-domains", "DOMAIN,…", "", GATEWAY, "Domains for virtual-hosted-style requests (`BUCKET.DOMAIN`)."),
    key!(
        usual "provision",
        "FILE",
        "",
        RUNNING,
        "Provisioning file with users, keys, policies and buckets, applied at startup (docs/access.md)."
    ),
    key!(
        usual "audit-log",
        "FILE",
        "",
        RUNNING,
        "Audit log file: one JSON line for each administrative change and denied request. Default: the process log."
    ),
    key!(
        usual "log",
        "LEVEL",
        "info",
        RUNNING,
        "Log level: `error`, `warn`, `info`, `debug`, `trace`, or filters like `info,holdfast_replica=debug`."
    ),
    key!(
        "blobs",
        "DIR",
        "",
        NAMED,
        "Directory for the files of large objects, on a disk of its own (docs/several-disks.md). Default: `blobs` in \
         the data directory."
    ),
    key!(
        "disks-metadata",
        "DIR",
        "",
        NAMED,
        "Directory on an SSD for the logs and indexes of all nodes of `disks`, which then hold only blobs. Default: \
         each disk holds its own."
    ),
    key!(
        "disks-check",
        "CHECK",
        "separate",
        NAMED,
        "What each path of `disks` must be: `separate` (the mount point of its own file system), `mounted` (a mount \
         point that may share a file system) or `off` (any directory, for testing)."
    ),
    key!(
        "peer-listen",
        "ADDR",
        "",
        NAMED,
        "Listen address for traffic between nodes. Default: this node's entry in `peers` if that is loopback, \
         otherwise its port on all interfaces."
    ),
    key!(
        "peer-address",
        "HOST:PORT",
        "",
        NAMED,
        "Address advertised to other nodes. Default: this node's entry in `peers`."
    ),
    key!(
        "s3-listen",
        "ADDR",
        "[::]:9000",
        GATEWAY,
        "Listen address of the S3 API (`dev`: 127.0.0.1:9000, unless it runs as PID 1 in a container)."
    ),
    key!(
        "admin-listen",
        "ADDR",
        "127.0.0.1:9001",
        RUNNING,
        "Listen address of the admin API. Must be loopback unless `admin-token` is set."
    ),
    key!(
        "ops-listen",
        "ADDR",
        "[::]:9002",
        RUNNING,
        "Listen address for metrics and health checks, without authentication (`dev`: 127.0.0.1:9002)."
    ),
    key!(
        "console-listen",
        "ADDR",
        "127.0.0.1:9004",
        GATEWAY,
        "Listen address of the web console (docs/console.md). If it is unset and the default port is in use, the \
         console is disabled."
    ),
    key!(
        "website-listen",
        "ADDR",
        "",
        GATEWAY,
        "Listen address for static websites (docs/website.md), such as `[::]:9005`. Without it, \
         websites are not served."
    ),
    key!(
        "website-domains",
        "DOMAIN,…",
        "localhost",
        GATEWAY,
        "Domains under which `BUCKET.DOMAIN` names a website. A host that is a bucket's name always works."
    ),
    key!(
        "tls-plain",
        "LISTENER,…",
        "",
        RUNNING,
        "Listeners that serve plain HTTP even when `tls-cert` is set: any of `s3`, `admin`, `ops`, `console`, \
         `website`."
    ),
    key!(
        "peer-tls",
        "MODE",
        "",
        MEMBER,
        "Mutual TLS (mTLS) between nodes and gateways: `off`, `prefer` (also allows plaintext, for enabling mTLS by \
         rolling restarts) or `require`. Without `peer-cert`, the certificates are derived from `cluster-secret` and \
         never expire. Default: `off`, or `require` if `peer-cert` is set."
    ),
    key!(
        "peer-cert",
        "FILE",
        "",
        MEMBER,
        "Certificate chain (PEM) for mutual TLS (mTLS) between nodes and gateways; requires `peer-key` and `peer-ca`. \
         Enable it on every process of the cluster."
    ),
    key!("peer-key", "FILE", "", MEMBER, "Private key (PEM) of `peer-cert`."),
    key!("peer-ca", "FILE", "", MEMBER, "CA bundle (PEM) for verifying the certificates of nodes and gateways."),
    key!(
        "bootstrap",
        "WHEN",
        "auto",
        NAMED,
        "Whether a node with an empty data directory may bootstrap a new cluster: `auto` (if all `peers` are empty \
         and no member of an existing cluster connects) or `never`. Set `never` once the cluster exists."
    ),
    key!(
        "bootstrap-wait-seconds",
        "SECONDS",
        "3",
        NAMED,
        "How long to wait for members of an existing cluster before bootstrapping a new one. 0 is safe only on the \
         very first start."
    ),
    key!(
        "restore-from",
        "LOCATION",
        "",
        NAMED,
        "Backup location (a directory or `s3://BUCKET/PREFIX`) that the empty nodes in `peers` restore together, in \
         place of bootstrapping an empty cluster. A node that has data, or finds a running cluster, ignores it."
    ),
    key!("restore-backup", "NAME", "", NAMED, "Backup to restore. Default: the newest in `restore-from`."),
    key!(
        "restore-endpoint",
        "URL",
        "",
        NAMED,
        "S3 endpoint of `restore-from`, if the bucket is not on AWS. Default: `AWS_ENDPOINT_URL`."
    ),
    key!(
        "restore-erasure",
        "MODE",
        "backup",
        NAMED,
        "Whether a restored cluster uses erasure coding: `on`, `off`, or `backup` (as the cluster that was backed up)."
    ),
    key!(
        "restore-allow-shared-zones",
        "BOOL",
        "false",
        NAMED,
        "Restore with erasure coding even if the loss of one zone or machine would then destroy objects."
    ),
    key!(
        "restore-skip-damaged",
        "BOOL",
        "false",
        NAMED,
        "Finish a restore without the blobs that are damaged or missing in the backup. Their objects are lost."
    ),
    key!(
        "shards",
        "COUNT",
        "4",
        REPLICA,
        "Initial number of shards of a new cluster (1 to 256). With `disks`, the default is 4 for each disk of the cluster."
    ),
    key!("replicas", "COUNT", "3", NAMED, "Replication factor: copies of each shard (1 to 7)."),
    key!(
        "zone",
        "NAME",
        "",
        NAMED,
        "Failure domain of this node, such as a rack or availability zone. Copies of a shard are placed in different \
         zones. Default: each node is its own zone."
    ),
    key!(
        "machine",
        "NAME",
        "",
        NAMED,
        "Name of the machine that holds this node's disk. Copies of a shard are placed on different machines. Default: \
         each node is its own machine."
    ),
    key!(
        "weight",
        "PERCENT",
        "100",
        NAMED,
        "Share of the data placed on this node, relative to other nodes (1 to 1000)."
    ),
    key!(
        "rebalance-rest-seconds",
        "SECONDS",
        "600",
        NAMED,
        "Cooldown for a shard after rebalancing has moved one of its copies. A tenth of it applies after a leader \
         change."
    ),
    key!(
        "replace-after",
        "DURATION",
        "30m",
        NAMED,
        "How long a node may be down before its copies are rebuilt on other nodes, like `90s`, `30m` or `2h`. 0 turns \
         automatic replacement off. Use the same value on every node."
    ),
    key!(
        "split-rows",
        "COUNT",
        "4000000",
        NAMED,
        "Split a shard automatically above this many objects and versions; large shards also split when nodes hold \
         few shards. 0 allows only `holdfast cluster split`."
    ),
    key!(
        secret "other-cluster-secret",
        MEMBER,
        "Second secret that is also accepted while `cluster-secret` is being rotated (docs/operations.md)."
    ),
    key!(
        "other-regions",
        "NAME,…",
        "",
        GATEWAY,
        "Further regions that clients may use in signatures and when they create a bucket, or `*` for any. Responses \
         and policies still use `region`."
    ),
    key!(
        "signature-v2",
        "BOOL",
        "false",
        GATEWAY,
        "Accept Signature Version 2 (SigV2) in presigned URLs and forms, which Quay and the defaults of boto3 need."
    ),
    key!(
        "customer-keys-over",
        "WHAT",
        "https",
        GATEWAY,
        "Connections on which customer-provided encryption keys (SSE-C) are accepted: `https` or `any`."
    ),
    key!(
        "kms-url",
        "URL",
        "",
        GATEWAY,
        "URL of the Vault or OpenBao server whose transit engine holds the keys for SSE-KMS (docs/encryption.md). \
         Plain HTTP is accepted only for loopback. Without it, key IDs are names in `encryption-keys`."
    ),
    key!("kms-mount", "PATH", "transit", GATEWAY, "Mount path of the transit engine."),
    key!("kms-namespace", "NAME", "", GATEWAY, "Vault or OpenBao namespace of the transit engine and the auth method."),
    key!("kms-ca", "FILE", "", GATEWAY, "CA bundle (PEM) for verifying the KMS. Default: the system's trust store."),
    key!(
        "kms-token-file",
        "FILE",
        "",
        GATEWAY,
        "File with a token for the KMS, such as the sink of a Vault Agent. A replaced token is reloaded \
         automatically."
    ),
    key!("kms-role-id", "ID", "", GATEWAY, "Role ID for signing in to the KMS with AppRole; requires `kms-secret-id`."),
    key!(secret "kms-secret-id", GATEWAY, "Secret ID of `kms-role-id`. Its file is read again at every sign-in."),
    key!(
        "kms-kubernetes-role",
        "NAME",
        "",
        GATEWAY,
        "Role for signing in to the KMS with the pod's Kubernetes service account."
    ),
    key!(
        "kms-kubernetes-token-file",
        "FILE",
        "",
        GATEWAY,
        "Service account token for `kms-kubernetes-role`. Default: the token that Kubernetes mounts in the pod."
    ),
    key!(
        "kms-auth-mount",
        "PATH",
        "",
        GATEWAY,
        "Mount path of the auth method in the KMS. Default: `approle` or `kubernetes`."
    ),
    key!(
        "kms-default-key",
        "NAME",
        "",
        GATEWAY,
        "Key for SSE-KMS requests that name none. Default: none with a KMS, otherwise the first of `encryption-keys`."
    ),
    key!(
        "kms-sse-s3-key",
        "NAME",
        "",
        GATEWAY,
        "Key in the KMS that wraps new SSE-S3 objects instead of the first of `encryption-keys`."
    ),
    key!(
        "kms-cache-ttl",
        "DURATION",
        "60s",
        GATEWAY,
        "How long a gateway uses a bucket key without contacting the KMS, from `1s` to `1h`. A disabled key stops \
         reads and writes within this time. Use the same value on every gateway."
    ),
    key!("admin", "URL", "http://127.0.0.1:9001", CLIENT, "URL of the admin API, HTTP or HTTPS."),
    key!("ca", "FILE", "", CLIENT, "CA bundle (PEM) for verifying the cluster's HTTPS endpoints."),
    key!(
        "oidc-issuer",
        "URL,…",
        "",
        GATEWAY,
        "OIDC issuers (`iss`) whose tokens STS accepts. The console uses the first for sign-in."
    ),
    key!(
        "oidc-audience",
        "NAME,…",
        "sts.amazonaws.com",
        GATEWAY,
        "Accepted token audiences (`aud`). `ISSUER=NAME` applies to one issuer only."
    ),
    key!(
        "oidc-client",
        "ID",
        "",
        GATEWAY,
        "Client ID of the web console at the first `oidc-issuer`. Enables single sign-on (SSO)."
    ),
    key!(
        "oidc-scopes",
        "NAME,…",
        "",
        GATEWAY,
        "Scopes that the console requests. Default: `profile`, `email` and `groups`, if offered."
    ),
    key!(secret "oidc-client-secret", GATEWAY, "Secret of `oidc-client`. Leave it unset for a public client."),
    key!(
        secret "console-proxy-secret",
        GATEWAY,
        "Password that an oauth-proxy in front of the console sends with the user name, at least 16 characters."
    ),
    key!(
        "oidc-jwks",
        "URL or FILE",
        "",
        GATEWAY,
        "Token signing keys (JWKS). Default: from the discovery document. A file is reloaded automatically. With \
         several issuers: `ISSUER=URL,ISSUER=FILE`."
    ),
    key!(
        "oidc-ca",
        "FILE",
        "",
        GATEWAY,
        "CA bundle (PEM) for verifying identity providers. Default: the system's trust store."
    ),
    key!(
        "trusted-proxies",
        "CIDR,…",
        "",
        GATEWAY,
        "Proxies whose `X-Forwarded-*`, `Forwarded` and `X-Real-IP` headers are trusted to give the client address \
         for policies and the audit log."
    ),
    key!(
        "default-object-ownership",
        "OWNERSHIP",
        "BucketOwnerEnforced",
        RUNNING,
        "Default object ownership of buckets created through this process: `BucketOwnerEnforced` (ACLs disabled), \
         `BucketOwnerPreferred` or `ObjectWriter`."
    ),
    key!(
        "lifecycle-day-seconds",
        "SECONDS",
        "86400",
        GATEWAY,
        "Length of a day in lifecycle rules set through this gateway. Shorten it only to test rules."
    ),
    key!(
        "inline-max",
        "BYTES",
        "65536",
        GATEWAY,
        "Largest object body stored inline in a Raft log entry (0 to 1048576)."
    ),
    key!(
        secret "index",
        REPLICA,
        "Storage for the metadata index: `embedded` (in the data directory; the default) or Redis, as \
         `redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE]` or `rediss://` for TLS (docs/redis.md)."
    ),
    key!(
        secret "cache",
        GATEWAY,
        "Read cache for large objects: a list of `memory:SIZE`, `FOLDER:SIZE` and `redis://…`, like \
         `memory:256MiB,/var/cache/holdfast:20GiB` (docs/cache.md). Default: no cache."
    ),
    key!(
        "memory",
        "SIZE",
        "",
        RUNNING,
        "Memory budget of the process, at least 256MiB, shared by caches, buffers and concurrent uploads. Default: \
         the limit of its container or systemd unit, otherwise 1GiB plus the caches whose size is set. With `disks`, \
         it covers all nodes, and each adds 128MiB to the minimum and 512MiB to the default."
    ),
    key!(
        "cache-bytes",
        "BYTES",
        "",
        REPLICA,
        "Size of the index block cache on each node. Default: 32 MiB when `memory` is 1GiB."
    ),
    key!("heartbeat-ms", "MS", "100", REPLICA, "Raft heartbeat interval."),
    key!("election-min-ms", "MS", "300", REPLICA, "Minimum Raft election timeout."),
    key!(
        "election-max-ms",
        "MS",
        "500",
        REPLICA,
        "Maximum Raft election timeout; also the delay before a node starts."
    ),
    key!(
        "undelete-minutes",
        "MINUTES",
        "60",
        REPLICA,
        "How long deleted or overwritten unversioned objects can be restored with `holdfast undelete`. Their space is \
         freed 5 minutes later, or immediately if a disk is nearly full. Use the same value on every node."
    ),
    key!(
        "changes-max",
        "SIZE",
        "",
        REPLICA,
        "Space for change feeds and undelivered events on each node (docs/events.md). Default: 10 % of the disk, 1 % \
         of the data directory's disk with `blobs`, or 256MiB with a Redis index."
    ),
    key!(
        "background",
        "BOOL",
        "true",
        GATEWAY,
        "Run background work on this gateway: migrations, event delivery and replication. Set `false` on \
         short-lived gateways and on those that cannot reach remotes."
    ),
    key!(
        "scrub-hours",
        "HOURS",
        "168",
        REPLICA,
        "Interval between the end of one scrub (a node verifying all its blobs) and the start of the next."
    ),
    key!("scrub-bytes", "BYTES", "33554432", REPLICA, "Read rate limit of a scrub, in bytes per second."),
    key!(
        "erasure-delay",
        "SECONDS",
        "60",
        REPLICA,
        "How long erasure coding waits before it reduces an object that was uploaded as copies (docs/erasure.md)."
    ),
    key!(
        "enable-faults",
        "BOOL",
        "false",
        REPLICA,
        "Enable fault injection (`holdfast fault`): anyone with access to the admin API can crash, isolate or slow \
         down this node. For testing only."
    ),
    key!(
        "profiles",
        "BOOL",
        "false",
        RUNNING,
        "Serve CPU and heap profiles under `/debug/pprof/` on the ops listener. Requires `admin-token`."
    ),
    key!(
        "linger-seconds",
        "SECONDS",
        "5",
        BALANCED,
        "Graceful shutdown delay: how long to keep serving S3 after SIGTERM while reporting not ready, so that load \
         balancers can drain the process. Ctrl-C skips it."
    ),
    key!("threads", "COUNT", "", RUNNING, "Number of CPUs to use. Default: the CPUs available to the process."),
    key!("header-timeout-seconds", "SECONDS", "10", GATEWAY, "Timeout for receiving the headers of a request."),
    key!("idle-timeout-seconds", "SECONDS", "60", GATEWAY, "Timeout after which an idle connection is closed."),
    key!(
        "upload-timeout-seconds",
        "SECONDS",
        "90",
        RUNNING,
        "Abort an upload that averages less than 512 bytes per second over this period. Use the same value on \
         gateways and nodes."
    ),
    key!("download-timeout-seconds", "SECONDS", "360", GATEWAY, "How long a client may pause a download."),
    key!(
        "access-log",
        "WHICH",
        "failures",
        GATEWAY,
        "Which S3 requests to log on completion: `off`, `failures` (status 500 and above) or `all`."
    ),
    key!(
        "log-format",
        "FORMAT",
        "auto",
        RUNNING,
        "Log format: `json`, `text`, or `auto` (text on a terminal, JSON otherwise)."
    ),
];
