//! Tokens and health.

use tokio::time::{Instant, sleep};

use super::fake::TOKEN_MAX_TTL;
use super::{CREDENTIAL, Rig, config, is_unavailable, seconds};
use crate::encryption::kms::{KmsAuth, KmsConfig};

#[tokio::test(start_paused = true)]
async fn the_token_is_renewed_and_then_replaced_before_it_expires() {
    let auth = KmsAuth::Kubernetes { role: "holdfast".to_owned(), token_file: "jwt".into() };
    let rig = Rig::with(KmsConfig { auth, ..config() }, None).await;
    *rig.file.lock() = format!("{CREDENTIAL}\n");
    sleep(seconds(1)).await;
    // The kubelet rotates the service account's token.
    *rig.file.lock() = "rotated".to_owned();
    rig.vault.lock().credential = "rotated".to_owned();
    for _ in 0..TOKEN_MAX_TTL.as_secs() + 50 {
        sleep(seconds(1)).await;
        let status = rig.keys.status();
        assert!(status.error.is_none() && status.token_expires_in.unwrap() > seconds(20), "{status:?}");
    }
    let counts = rig.keys.status().counts;
    assert!(counts.logins == 2 && (5..10).contains(&counts.renewals), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_revoked_token_is_replaced_and_a_rejected_login_is_not_repeated() {
    let rig = Rig::new().await;
    sleep(seconds(1)).await;
    rig.vault.lock().tokens.clear();
    rig.write("a").await.unwrap();

    rig.vault.lock().tokens.clear();
    rig.vault.lock().credential = "another".to_owned();
    assert!(is_unavailable(rig.write("b").await));
    sleep(seconds(100)).await;
    let error = rig.error();
    assert!(error.starts_with("failed to sign in") && !error.contains(CREDENTIAL), "{error}");
    assert_eq!(rig.count("auth/approle"), 3);
}

#[tokio::test(start_paused = true)]
async fn the_token_file_is_read_again() {
    let rig = Rig::with(KmsConfig { auth: KmsAuth::TokenFile("token".into()), ..config() }, None).await;
    *rig.file.lock() = "expired".to_owned();
    sleep(seconds(1)).await;
    assert!(is_unavailable(rig.write("a").await));
    assert!(rig.error().contains("expired or was revoked"));
    assert_eq!(rig.keys.status().counts.logins, 0);
    rig.vault.lock().issue("first");
    *rig.file.lock() = "first\n".to_owned();
    rig.write("b").await.unwrap();

    rig.vault.lock().issue("second");
    *rig.file.lock() = "second".to_owned();
    sleep(seconds(6)).await;
    rig.file.lock().clear();
    sleep(seconds(100)).await;
    assert_eq!(rig.error(), "");
    assert!(rig.vault.lock().tokens["second"].1 > Instant::now(), "the second token stays in use and is renewed");
}

#[tokio::test(start_paused = true)]
async fn a_missing_mount_and_a_sealed_server_show_without_traffic() {
    let rig = Rig::with(KmsConfig { default_key: Some("a".to_owned()), ..config() }, None).await;
    rig.vault.lock().unmounted = true;
    sleep(seconds(2)).await;
    assert!(rig.error().contains("no handler for route"));
    assert!(is_unavailable(rig.write("a").await));
    rig.vault.lock().unmounted = false;
    sleep(seconds(2)).await;
    assert_eq!(rig.error(), "");
    rig.vault.lock().sealed = true;
    sleep(seconds(6)).await;
    assert!(rig.error().contains("Vault is sealed"));
}

#[tokio::test(start_paused = true)]
async fn requests_fail_fast_while_the_server_hangs_and_resume_when_it_responds() {
    let rig = Rig::new().await;
    rig.net.cut("gateway", "vault");
    assert!(is_unavailable(rig.write("a").await));
    sleep(seconds(120)).await;
    assert!(rig.error().starts_with("no response"));
    let mut waited = 0;
    for _ in 0..10 {
        let start = Instant::now();
        assert!(is_unavailable(rig.write("a").await));
        waited += u32::from(start.elapsed() > seconds(1) / 2);
        sleep(seconds(2)).await;
    }
    assert!(waited <= 1, "only the request that tests the breaker may wait");
    rig.net.heal("gateway", "vault");
    sleep(seconds(3)).await;
    rig.write("a").await.unwrap();
    assert_eq!(rig.error(), "");
}
