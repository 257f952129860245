//! Outdated AppRole secret IDs.

use std::sync::Arc;

use async_trait::async_trait;
use holdfast_wire::encryption::sign_in::{
    CredentialHash, REJECTION_HOLD, SignInRequest, SignInState, SignInStep, SignIns,
};
use parking_lot::Mutex;
use tokio::time::{Instant, advance, sleep};

use super::{CREDENTIAL, Rig, config, is_unavailable, seconds};
use crate::encryption::kms::{KmsAuth, KmsConfig, SignInTurn, SignInTurns};

const LOGIN: &str = "auth/approle/login";

/// The root group's part.
#[derive(Default)]
struct Voter(Mutex<SignIns>);

#[async_trait]
impl SignInTurns for Voter {
    async fn begin(&self, credential: CredentialHash) -> SignInTurn {
        loop {
            let state = self.0.lock().handle(SignInRequest { credential, step: SignInStep::Begin }, Instant::now());
            match state {
                SignInState::Free => return SignInTurn::Granted,
                SignInState::Rejected => return SignInTurn::Rejected,
                SignInState::Busy => sleep(seconds(1)).await,
            }
        }
    }

    async fn end(&self, credential: CredentialHash, rejected: bool) {
        self.0.lock().handle(SignInRequest { credential, step: SignInStep::End { rejected } }, Instant::now());
    }
}

async fn gateway(secret_id: &str) -> Rig {
    let (role_id, secret_id) = ("holdfast".to_owned(), secret_id.to_owned().into());
    let auth = KmsAuth::AppRole { role_id, secret_id, secret_id_file: Some("secret-id".into()) };
    Rig::with(KmsConfig { auth, ..config() }, None).await
}

#[tokio::test(start_paused = true)]
async fn a_rejected_secret_id_is_sent_once_and_its_replacement_at_once() {
    let rig = gateway("outdated").await;
    for pause in [seconds(1), seconds(900), REJECTION_HOLD] {
        advance(pause).await;
        sleep(seconds(40)).await;
        assert!(is_unavailable(rig.write("a").await));
        assert_eq!(rig.count(LOGIN), 1);
    }
    let error = rig.error();
    assert!(error.contains("issue a new kms-secret-id") && !error.contains("outdated"), "{error}");
    *rig.file.lock() = format!("{CREDENTIAL}\n");
    sleep(seconds(2)).await;
    assert_eq!(rig.error(), "");
    rig.write("a").await.unwrap();

    // The file is being rewritten when the token is revoked.
    sleep(seconds(10)).await;
    rig.file.lock().clear();
    rig.vault.lock().tokens.clear();
    rig.write("b").await.unwrap();
    assert_eq!(rig.count(LOGIN), 3);
}

#[tokio::test(start_paused = true)]
async fn gateways_share_one_attempt_an_hour_and_recover_if_the_secret_id_becomes_valid() {
    let (voter, mut rigs) = (Arc::new(Voter::default()), Vec::new());
    for _ in 0..6 {
        let rig = gateway("late").await;
        rig.keys.take_turns(voter.clone());
        sleep(seconds(1)).await;
        rigs.push(rig);
    }
    for attempts in 1..=2 {
        sleep(seconds(40)).await;
        assert_eq!(rigs.iter().map(|rig| rig.count(LOGIN)).sum::<usize>(), attempts);
        assert!(rigs.iter().all(|rig| rig.error().contains("at most once an hour")));
        if attempts == 2 {
            rigs.iter().for_each(|rig| rig.vault.lock().credential = "late".to_owned());
        }
        advance(REJECTION_HOLD).await;
    }
    sleep(seconds(40)).await;
    for rig in &rigs {
        rig.write("a").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_locked_role_is_named_and_retried() {
    let rig = Rig::new().await;
    rig.vault.lock().locked = true;
    sleep(seconds(20)).await;
    assert!(rig.error().contains("failed sign-ins have locked the role"), "{}", rig.error());
    rig.vault.lock().locked = false;
    sleep(seconds(35)).await;
    assert_eq!(rig.error(), "");
}
