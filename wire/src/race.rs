//! Waits for the first of a few futures to complete.
//!
//! `FuturesUnordered` is designed for many futures. It wakes its own task whenever it has polled all of them, so with
//! one or two, each wait costs a second poll of the whole request.

use std::future::poll_fn;
use std::task::Poll;

use futures::FutureExt;
use futures::future::BoxFuture;

/// A small set of pending futures.
pub struct Race<'a, T>(Vec<BoxFuture<'a, T>>);

impl<'a, T> Race<'a, T> {
    pub fn push(&mut self, future: impl Future<Output = T> + Send + 'a) {
        self.0.push(future.boxed());
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the output of the next future to complete; `None` if the set is empty. This method is cancel safe.
    pub async fn next(&mut self) -> Option<T> {
        poll_fn(|cx| {
            for (at, future) in self.0.iter_mut().enumerate() {
                if let Poll::Ready(output) = future.poll_unpin(cx) {
                    drop(self.0.remove(at));
                    return Poll::Ready(Some(output));
                }
            }
            if self.0.is_empty() { Poll::Ready(None) } else { Poll::Pending }
        })
        .await
    }
}

impl<T> Default for Race<'_, T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'a, F: Future + Send + 'a> Extend<F> for Race<'a, F::Output> {
    fn extend<I: IntoIterator<Item = F>>(&mut self, futures: I) {
        self.0.extend(futures.into_iter().map(FutureExt::boxed));
    }
}

impl<'a, F: Future + Send + 'a> FromIterator<F> for Race<'a, F::Output> {
    fn from_iter<I: IntoIterator<Item = F>>(futures: I) -> Self {
        Self(futures.into_iter().map(FutureExt::boxed).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn futures_end_in_their_own_order_and_nobody_is_polled_for_nothing() {
        let after = |seconds| sleep(Duration::from_secs(seconds)).map(move |()| seconds);
        let mut race: Race<'_, u64> = [3, 1].map(after).into_iter().collect();
        race.push(after(2));
        for expected in [1, 2, 3] {
            let (mut next, mut polls) = (std::pin::pin!(race.next()), 0);
            let ended = poll_fn(|cx| {
                polls += 1;
                next.poll_unpin(cx)
            });
            assert_eq!(ended.await, Some(expected));
            assert_eq!(polls, 2);
        }
        assert!(race.is_empty());
        assert_eq!(race.next().await, None);
    }
}
