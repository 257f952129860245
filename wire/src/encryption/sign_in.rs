//! Takes turns at signing in to the KMS with an AppRole secret ID. Vault and OpenBao lock a role after five failed
//! sign-ins, whichever clients make them, and forget the count only after 15 minutes without a failure. So only one
//! process of a cluster sends a secret ID at a time, and none repeats one that was rejected.
//!
//! The voters of the root group keep this in memory. Older releases reject the path.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// How long a rejected secret ID is not sent. The attempts of three clusters that share a role still leave the 15
/// minutes after which the server forgets its count.
pub const REJECTION_HOLD: Duration = Duration::from_secs(3600);
/// A turn that is not ended expires after this time, which exceeds the timeout of a request to the KMS.
pub const TURN_TIMEOUT: Duration = Duration::from_secs(6);
const CREDENTIALS_MAX: usize = 1024;

/// A hash of a secret ID and of the server, auth method and role that it is sent to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CredentialHash(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignInRequest {
    pub credential: CredentialHash,
    pub step: SignInStep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInStep {
    /// Changes nothing.
    Query,
    /// Takes the turn if it is [free](SignInState::Free).
    Begin,
    /// Ends the turn. `rejected` means that the server called the secret ID invalid.
    End { rejected: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInState {
    Free,
    /// A process is signing in.
    Busy,
    Rejected,
}

/// What one node knows about the sign-ins of the cluster.
#[derive(Debug, Default)]
pub struct SignIns {
    /// The credentials that are not free, and until when.
    states: BTreeMap<CredentialHash, (SignInState, Instant)>,
}

impl SignIns {
    /// Applies the request, and returns the state before it.
    pub fn handle(&mut self, SignInRequest { credential, step }: SignInRequest, now: Instant) -> SignInState {
        self.states.retain(|_, (_, until)| now < *until);
        let before = self.states.get(&credential).map_or(SignInState::Free, |(state, _)| *state);
        match (step, before) {
            (SignInStep::Begin, SignInState::Free) => self.set(credential, SignInState::Busy, now + TURN_TIMEOUT),
            (SignInStep::End { rejected: true }, _) => {
                self.set(credential, SignInState::Rejected, now + REJECTION_HOLD)
            }
            (SignInStep::End { rejected: false }, SignInState::Busy) => drop(self.states.remove(&credential)),
            (SignInStep::Query | SignInStep::Begin | SignInStep::End { rejected: false }, _) => {}
        }
        before
    }

    fn set(&mut self, credential: CredentialHash, state: SignInState, until: Instant) {
        if self.states.len() < CREDENTIALS_MAX || self.states.contains_key(&credential) {
            self.states.insert(credential, (state, until));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::SignInState::{Busy, Free, Rejected};
    use super::SignInStep::{Begin, End, Query};
    use super::*;

    #[test]
    fn one_process_signs_in_at_a_time_and_a_rejection_holds_only_its_credential() {
        let (mut sign_ins, start) = (SignIns::default(), Instant::now());
        for (index, (credential, step, after, expected)) in [
            (1, Query, Duration::ZERO, Free),
            (1, Begin, Duration::ZERO, Free),
            (1, Begin, Duration::ZERO, Busy),
            (1, End { rejected: false }, Duration::ZERO, Busy),
            (1, Begin, Duration::ZERO, Free),
            // The process that had the turn has crashed.
            (1, Begin, TURN_TIMEOUT, Free),
            (1, End { rejected: true }, TURN_TIMEOUT, Busy),
            (1, End { rejected: false }, TURN_TIMEOUT, Rejected),
            (1, Begin, REJECTION_HOLD, Rejected),
            (2, Begin, REJECTION_HOLD, Free),
            (1, Begin, REJECTION_HOLD + TURN_TIMEOUT, Free),
        ]
        .into_iter()
        .enumerate()
        {
            let request = SignInRequest { credential: CredentialHash(credential), step };
            assert_eq!(sign_ins.handle(request, start + after), expected, "step {index}");
        }
    }
}
