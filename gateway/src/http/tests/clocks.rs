//! No credential or grant outlives its limit because a clock is wrong.

use holdfast_wire::identity::{Identities, IdentityChange, Role};
use holdfast_wire::seam::{Clock, OsRandom, SystemClock, TimeBounds};

use super::tenants::ReadOnce;
use super::*;
use crate::auth::session::SessionClaims;
use crate::call::Provenance;

const HOUR_MS: u64 = 3_600_000;

/// Other machines are an hour ahead of this one.
struct Outrun {
    by_majority: bool,
}

impl Clock for Outrun {
    fn unix_millis(&self) -> u64 {
        SystemClock.unix_millis() + if self.by_majority { HOUR_MS } else { 0 }
    }

    fn doubt(&self) -> Option<TimeBounds> {
        let earliest_ms = SystemClock.unix_millis();
        (!self.by_majority).then_some(TimeBounds { earliest_ms, latest_ms: earliest_ms + HOUR_MS })
    }
}

/// The role `app` may write `key`, and for ten more minutes any other key.
async fn start(clock: Outrun) -> (Harness, Arc<Keyring>) {
    let until = SystemClock.unix_millis() / 1000 + 600;
    let policy = serde_json::json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/key" },
        { "Effect": "Allow", "Action": "s3:*", "Resource": "*",
          "Condition": { "NumericLessThan": { "aws:EpochTime": until.to_string() } } },
    ] });
    let trust = r#"{"Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}"#;
    let role = Role { policies: ["timed".to_owned()].into(), trust: trust.to_owned(), session_max_s: 3600 };
    let changes = vec![
        IdentityChange::Policy("timed".to_owned(), Some(policy.to_string())),
        IdentityChange::Role("app".to_owned(), Some(role)),
    ];
    let source = Arc::new(ReadOnce(Identities { version: 1, ..Identities::default().change(changes).unwrap() }));

    let config = config(Limits::default());
    let keyring =
        Arc::new(Keyring::new(config.root.clone(), &ClusterSecret::new("secret"), Arc::new(clock), Some(source)));
    keyring.refresh().await;
    (Harness::with(GatewayConfig { keyring: Some(keyring.clone()), ..config }).await, keyring)
}

#[tokio::test]
async fn a_presigned_url_expires_by_the_cluster_time() {
    for (by_majority, refusal) in [(true, 403), (false, 503)] {
        let (harness, _) = start(Outrun { by_majority }).await;
        for (seconds, status) in [(600, refusal), (7200, 200)] {
            let request = harness.request("PUT", "/bucket/key").body("x");
            assert_eq!(harness.send(&request.presign(seconds)).await.status, status);
        }
    }
}

#[tokio::test]
async fn in_doubt_a_session_and_its_policy_must_hold_at_every_known_time() {
    let (harness, keyring) = start(Outrun { by_majority: false }).await;
    let now_ms = SystemClock.unix_millis();
    let put = async |target: &str, issued_ms: u64, lasts_ms: u64| {
        let claims = SessionClaims {
            role: "app".into(),
            expires_ms: issued_ms + lasts_ms,
            provenance: Provenance { issued_ms, version: 1, ..Provenance::default() },
            ..SessionClaims::default()
        };
        let key = keyring.sessions().issue(&OsRandom, &claims);
        let request = harness.request("PUT", target).body("x").header("x-amz-security-token", &key.token);
        let request = Request { access_key: key.access_key, secret_key: key.secret.expose().to_owned(), ..request };
        harness.send(&request.sign()).await.status
    };

    let valid = put("/bucket/key", now_ms, 2 * HOUR_MS).await;
    let perhaps_expired = put("/bucket/key", now_ms, HOUR_MS / 4).await;
    let perhaps_denied = put("/bucket/other", now_ms, 2 * HOUR_MS).await;
    let from_the_future = put("/bucket/key", now_ms + 24 * HOUR_MS, HOUR_MS).await;

    let form = "Action=AssumeRole&RoleArn=arn:aws:iam:::role/app&RoleSessionName=test";
    let request = harness.request("POST", "/").header("content-type", "application/x-www-form-urlencoded").body(form);
    let issued = harness.send(&Request { service: "sts".to_owned(), ..request }.sign()).await.status;
    assert_eq!([valid, perhaps_expired, perhaps_denied, from_the_future, issued], [200, 503, 503, 503, 503]);
}
