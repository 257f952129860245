//! A backup's hold on the nodes: while it lasts they collect no blob and split no shard. It is a lease, so the hold of
//! a backup that was killed, or that a node of an earlier release cannot release, expires soon.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::command::print::Stream::Stderr;

/// How long a hold lasts unless it is renewed.
const LEASE_SECONDS: u32 = 60;
const RENEW_INTERVAL: Duration = Duration::from_secs(10);

/// Runs `work` under a hold, and releases the hold however that ends. `hold` sets it to a number of seconds.
pub async fn during<T, E: std::fmt::Display>(
    hold: impl AsyncFn(u32) -> Result<(), E>,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let held = async {
        let granted = Instant::now();
        hold(LEASE_SECONDS).await?;
        tokio::select! {
            // A fixed order keeps simulations deterministic. Renewals go first, so that busy work cannot starve them.
            biased;
            error = renew(&hold, granted) => Err(error),
            done = work => done,
        }
    };
    let done = held.await;
    if let (Err(error), Ok(_)) = (hold(0).await, &done) {
        Stderr.line(format!(
            "warning: failed to release the backup's hold; it expires within {LEASE_SECONDS} s: {error}"
        ));
    }
    done
}

/// Renews the hold until it has expired for lack of a successful renewal. Returns the last error.
async fn renew<E>(hold: &impl AsyncFn(u32) -> Result<(), E>, mut granted: Instant) -> E {
    loop {
        sleep(RENEW_INTERVAL).await;
        let asked = Instant::now();
        match hold(LEASE_SECONDS).await {
            Ok(()) => granted = asked,
            Err(error) if granted.elapsed().as_secs() >= LEASE_SECONDS.into() => return error,
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::ops::Range;

    use super::*;

    /// Runs work that takes `seconds` while the requests numbered `failing` fail. Returns the result and all requests.
    async fn run(
        seconds: u64,
        result: Result<(), &'static str>,
        failing: Range<usize>,
    ) -> (Result<(), &'static str>, Vec<u32>) {
        let requests = RefCell::new(Vec::new());
        let hold = async |seconds| {
            requests.borrow_mut().push(seconds);
            if failing.contains(&(requests.borrow().len() - 1)) { Err("no hold") } else { Ok(()) }
        };
        let work = async {
            sleep(Duration::from_secs(seconds)).await;
            result
        };
        let done = during(hold, work).await;
        (done, requests.take())
    }

    #[tokio::test(start_paused = true)]
    async fn a_hold_is_renewed_and_released_however_the_backup_ends() {
        assert_eq!(run(25, Ok(()), 0..0).await, (Ok(()), vec![60, 60, 60, 0]));
        assert_eq!(run(5, Err("disk full"), 0..0).await, (Err("disk full"), vec![60, 0]));
        assert_eq!(run(5, Ok(()), 0..1).await, (Err("no hold"), vec![60, 0]), "some nodes may have granted it");
        assert_eq!(run(5, Ok(()), 1..2).await.0, Ok(()), "the backup is complete without its release");
    }

    #[tokio::test(start_paused = true)]
    async fn a_backup_fails_only_when_its_hold_has_expired() {
        assert_eq!(run(205, Ok(()), 1..6).await.0, Ok(()));
        assert_eq!(run(205, Ok(()), 1..7).await.0, Err("no hold"));
    }
}
