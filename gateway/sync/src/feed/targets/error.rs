//! The errors of targets. None of them contains a password, a token or the path of a URL.

use std::fmt::Display;

use holdfast_wire::feed::target::TargetKind;

use super::{BATCH_MAX, SEND_TIMEOUT};

/// The reason why events were not confirmed. The messages are for operators, and must not be shown to bucket owners.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    /// The target takes no events at present, so the failure says nothing about these.
    #[error("the target is unavailable: {0}")]
    Unreachable(String),
    /// The target received the events, and did not accept at least one of them.
    #[error("the target rejected the event: {0}")]
    Rejected(String),
    #[error("the target did not confirm the event within {} s", SEND_TIMEOUT.as_secs())]
    TimedOut,
    /// Nothing was sent, because the remote's settings are missing or unusable.
    #[error("the target cannot be used: {0}")]
    Unconfigured(String),
    /// Some events were confirmed, but not all.
    #[error("{cause}")]
    Partial {
        /// Their positions in the call.
        confirmed: Vec<usize>,
        cause: Box<TargetError>,
    },
}

impl TargetError {
    /// The positions of the events that need not be sent again.
    pub fn confirmed(&self) -> &[usize] {
        if let Self::Partial { confirmed, .. } = self { confirmed } else { &[] }
    }

    pub(super) fn broken(reason: impl Display) -> Self {
        Self::Unreachable(format!("the connection failed: {reason}"))
    }

    pub(super) fn cannot_connect(reason: impl Display) -> Self {
        Self::Unreachable(format!("cannot connect: {reason}"))
    }

    pub(super) fn connect_timeout() -> Self {
        Self::cannot_connect("timed out")
    }
}

/// The reason why a target's settings are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetConfigError {
    #[error("the URL must have the form {}", url_form(*.0))]
    Url(TargetKind),
    #[error("the path and query of the URL must be percent-encoded")]
    Path,
    #[error("name the buckets that may use the target, such as 'photos,team-*', or '*' for all")]
    NoBuckets,
    #[error("{0:?} is not a bucket name or a pattern such as 'team-*'")]
    Buckets(String),
    #[error("a {0} target needs a topic")]
    NoTopic(TargetKind),
    #[error("{topic:?} is not a valid topic: {rule}")]
    Topic { topic: String, rule: &'static str },
    #[error("the format must be aws or minio, not {0:?}")]
    Format(String),
    #[error("the batch size must be between 1 and {BATCH_MAX}")]
    Batch,
    #[error("the SASL mechanism must be plain, scram-sha-256 or scram-sha-512, not {0:?}")]
    Sasl(String),
    #[error("a {kind} target does not take {setting}")]
    NotApplicable { kind: TargetKind, setting: &'static str },
    #[error("a CA certificate needs a URL with TLS")]
    CaWithoutTls,
    #[error("the {0} is given both in the URL and separately")]
    GivenTwice(&'static str),
    #[error("the {0} must be UTF-8 without control characters")]
    Unprintable(&'static str),
    #[error("give either a token or a user and password, not both")]
    TokenAndPassword,
    #[error("give only one of credentials, a token, and a user and password")]
    CredentialsAndLogin,
    #[error("the credentials must contain the seed of one NATS user (SU…), as a .creds or .nk file does")]
    NatsCredentials,
    #[error("authentication needs both a user and a password")]
    IncompleteLogin,
    #[error("a signing secret must be whsec_ followed by 24 to 64 bytes in base64")]
    SigningSecret,
    #[error("a webhook can have at most two signing secrets")]
    TooManySigningSecrets,
    #[error("the remote is not a target of events")]
    NotTarget,
    /// The cluster was restored, or its secret was replaced without a rotation.
    #[error("its secrets are missing or cannot be decrypted; add the remote again")]
    Sealed,
}

fn url_form(kind: TargetKind) -> &'static str {
    match kind {
        TargetKind::Webhook => "http://HOST[:PORT][/PATH] or https://HOST[:PORT][/PATH]",
        TargetKind::Redis => "redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE], or rediss:// for TLS",
        TargetKind::Nats => "nats://[USER:PASSWORD@]HOST[:PORT][,HOST[:PORT]...], or tls:// for TLS",
        TargetKind::Kafka => "kafka://[USER:PASSWORD@]HOST[:PORT][,HOST[:PORT]...], or kafkas:// for TLS",
    }
}
