//! The optional rates of a tenant: a token bucket, and the pacing of a body with it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

/// A tenant that has been idle may use this much of its rate at once.
const BURST: Duration = Duration::from_secs(1);
/// A body passes in pieces of at most this fraction of a second's bytes, so that concurrent bodies take turns.
const PIECES_PER_SECOND: u64 = 16;

/// A token bucket, kept as the time at which it is full again. Rates are per second.
#[derive(Debug)]
pub struct TokenBucket {
    full_at: Instant,
}

impl TokenBucket {
    pub fn new(now: Instant) -> Self {
        Self { full_at: now }
    }

    pub fn is_full(&self, now: Instant) -> bool {
        self.full_at <= now
    }

    /// How long it takes until all tokens that were borrowed have been earned.
    pub fn debt(&self, now: Instant) -> Duration {
        self.full_at.saturating_duration_since(now).saturating_sub(BURST)
    }

    /// Takes one token, if there is one.
    pub fn try_take(&mut self, rate: u64, now: Instant) -> bool {
        let has_token = self.borrow_tokens(1, rate, now).is_zero();
        if !has_token {
            self.give_back(1, rate);
        }
        has_token
    }

    /// Takes tokens, and returns how long their use must wait.
    fn borrow_tokens(&mut self, tokens: u64, rate: u64, now: Instant) -> Duration {
        self.full_at = self.full_at.max(now) + time_for(tokens, rate);
        self.debt(now)
    }

    fn give_back(&mut self, tokens: u64, rate: u64) {
        self.full_at -= time_for(tokens, rate);
    }
}

fn time_for(tokens: u64, rate: u64) -> Duration {
    Duration::from_nanos(tokens.saturating_mul(1_000_000_000) / rate.max(1))
}

/// A tenant's limit in bytes per second, with the bucket that all its bodies share.
#[derive(Clone, Debug)]
pub struct Bandwidth {
    pub(super) bucket: Arc<Mutex<TokenBucket>>,
    pub(super) rate: u64,
}

/// Holds back the data of one body until the tenant's bandwidth allows it.
pub struct Pacer {
    bandwidth: Bandwidth,
    held: Bytes,
    /// The wait for the next piece, whose tokens have been taken.
    pause: Option<Pin<Box<Sleep>>>,
}

impl Pacer {
    pub fn new(bandwidth: Bandwidth) -> Self {
        Self { bandwidth, held: Bytes::new(), pause: None }
    }

    /// The number of bytes that are held back.
    pub fn held(&self) -> u64 {
        self.held.len() as u64
    }

    /// Takes more data. Nothing may be held.
    pub fn hold(&mut self, data: Bytes) {
        debug_assert!(self.held.is_empty());
        self.held = data;
    }

    /// The next piece of the data that is held.
    pub fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Bytes> {
        let length = self.piece_length();
        if self.pause.is_none() {
            let wait = self.bandwidth.bucket.lock().borrow_tokens(length, self.bandwidth.rate, Instant::now());
            self.pause = (!wait.is_zero()).then(|| Box::pin(sleep(wait)));
        }

        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
        }
        self.pause = None;
        Poll::Ready(self.held.split_to(length as usize))
    }

    fn piece_length(&self) -> u64 {
        self.held().min((self.bandwidth.rate / PIECES_PER_SECOND).max(1))
    }
}

impl Drop for Pacer {
    fn drop(&mut self) {
        if self.pause.is_some() {
            self.bandwidth.bucket.lock().give_back(self.piece_length(), self.bandwidth.rate);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn requests_get_a_burst_of_one_second_and_then_their_rate() {
        let start = Instant::now();
        let mut bucket = TokenBucket::new(start);
        let mut taken = |at: Instant| (0..100).filter(|_| bucket.try_take(10, at)).count();
        assert_eq!([0, 0, 500, 60_000].map(|ms| taken(start + Duration::from_millis(ms))), [10, 0, 5, 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_share_their_bandwidth_and_an_abandoned_one_leaves_no_debt() {
        let start = Instant::now();
        let bandwidth = Bandwidth { bucket: Arc::new(Mutex::new(TokenBucket::new(start))), rate: 1600 };
        let pass = async |data: Bytes| {
            let mut pacer = Pacer::new(bandwidth.clone());
            pacer.hold(data.clone());
            let mut passed = Vec::new();
            while pacer.held() > 0 {
                passed.extend_from_slice(&poll_fn(|cx| pacer.poll_piece(cx)).await);
            }
            assert_eq!(data, passed);
        };

        tokio::join!(pass(vec![1; 4000].into()), pass(vec![2; 4000].into()));
        assert_eq!(start.elapsed().as_secs(), 4);

        assert!(pass(vec![3; 4000].into()).now_or_never().is_none());
        assert_eq!(bandwidth.bucket.lock().debt(Instant::now()), Duration::ZERO);
    }
}
