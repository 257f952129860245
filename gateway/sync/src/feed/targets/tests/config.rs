use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::feed::target::TargetKind::{self, Kafka, Nats, Redis, Webhook};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::remote::{KEYS, Remote};
use holdfast_wire::seam::OsRandom;

use super::input;
use crate::feed::targets::{SigningSecret, TargetConfig, TargetConfigError, TargetInput};

#[test]
fn secrets_are_encrypted_and_bound_to_the_name_and_the_endpoint() {
    let seal = Seal::new(&ClusterSecret::new("secret"), KEYS);
    let signing_secrets = vec![SigningSecret::generate(&OsRandom).expose()];
    let given = TargetInput { signing_secrets, strict: true, ..input(Webhook, "https://ann:hidden@app/hidden?hidden") };
    let config = TargetConfig::parse(Webhook, &given).unwrap();
    let remote = config.seal("thumbs", &seal, &OsRandom);
    assert_eq!(remote.endpoint, "https://app");
    assert!(!format!("{remote:?} {config:?} {}", String::from_utf8_lossy(&remote.sealed)).contains("hidden"));
    assert!(!remote.is_store() && remote.is_strict() && remote.accepts_events_of("photos"));
    assert_eq!(TargetConfig::unseal("thumbs", &remote, &seal), Ok(config));

    let redirected = Remote { endpoint: "https://other".to_owned(), ..remote.clone() };
    let restored = Remote { sealed: Vec::new(), ..remote.clone() };
    for (name, remote) in [("other", &remote), ("thumbs", &redirected), ("thumbs", &restored)] {
        assert_eq!(TargetConfig::unseal(name, remote, &seal), Err(TargetConfigError::Sealed));
    }
}

#[test]
fn a_nats_url_names_a_user_only_if_there_is_a_password() {
    let parse = |given: &TargetInput| TargetConfig::parse(Nats, given).unwrap();
    let separate = TargetInput { password: Some("p".to_owned()), ..input(Nats, "nats://ann@a") };
    assert_eq!(parse(&separate), parse(&input(Nats, "nats://ann:p@a")));
    let token = TargetInput { token: Some("ann".to_owned()), ..input(Nats, "nats://a") };
    assert_eq!(parse(&token), parse(&input(Nats, "nats://ann@a")));
}

#[test]
fn invalid_settings_are_refused_with_their_cause() {
    type Edit = fn(&mut TargetInput);
    fn some(text: &str) -> Option<String> {
        Some(text.to_owned())
    }
    fn secrets(count: usize) -> Vec<String> {
        vec![SigningSecret::generate(&OsRandom).expose(); count]
    }
    let cases: [(TargetKind, &str, Edit, &str); 21] = [
        (Webhook, "http://a", |it| it.buckets.clear(), "name the buckets"),
        (Webhook, "http://a", |it| it.buckets = "a,,b".to_owned(), "\"\" is not a bucket name"),
        (Webhook, "http://a", |it| it.buckets = "a=b".to_owned(), "\"a=b\" is not a bucket name"),
        (Webhook, "http://a", |it| it.topic = some("t"), "does not take a topic"),
        (Webhook, "http://a", |it| it.format = some("xml"), "aws or minio"),
        (Webhook, "http://a", |it| it.batch = Some(0), "between 1 and 100"),
        (Webhook, "http://a", |it| it.batch = Some(101), "between 1 and 100"),
        (Webhook, "http://a", |it| it.ca = some("pem"), "needs a URL with TLS"),
        (Webhook, "http://a", |it| it.token = some("t\r\nx: y"), "without control characters"),
        (Webhook, "http://u:p@a", |it| it.token = some("t"), "not both"),
        (Webhook, "http://a", |it| it.signing_secrets = secrets(3), "at most two"),
        (Redis, "redis://a", |it| it.signing_secrets = secrets(1), "does not take a signing secret"),
        (Redis, "redis://a", |it| it.topic = None, "needs a topic"),
        (Redis, "redis://a", |it| it.batch = Some(2), "does not take a batch size"),
        (Redis, "redis://:p@a", |it| it.password = some("q"), "both in the URL and separately"),
        (Redis, "redis://a", |it| it.user = some("ann"), "both a user and a password"),
        (Nats, "nats://a", |it| it.topic = some("s3.*"), "without spaces or wildcards"),
        (Nats, "nats://a", |it| it.sasl = some("plain"), "does not take a SASL mechanism"),
        (Kafka, "kafka://a", |it| it.topic = some("a/b"), "letters, digits"),
        (Kafka, "kafka://u:p@a", |it| it.sasl = some("gssapi"), "plain, scram-sha-256 or"),
        (Kafka, "kafka://a", |it| it.sasl = some("SCRAM-SHA-512"), "both a user and a password"),
    ];
    for (kind, url, edit, expected) in cases {
        let mut given = input(kind, url);
        assert!(TargetConfig::parse(kind, &given).is_ok(), "{url}");
        edit(&mut given);
        let error = TargetConfig::parse(kind, &given).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
