//! Polls a task again immediately if it wakes itself. hyper does that for each piece of a body, which passes through a
//! channel within the connection's task. tokio would treat it as a yield and wake another thread, which either finds no
//! work or moves the task away from the CPU cache that holds its data. All these polls share one tokio cooperative
//! budget.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// Maximum number of consecutive polls before yielding to other tasks.
const POLLS_PER_YIELD: usize = 8;

const WAITING: u8 = 0;
const POLLED: u8 = 1;
/// The task was woken while it was being polled.
const WOKEN: u8 = 2;

/// Intercepts wakeups between a task and its runtime.
pub(super) struct Repoll {
    relay: Arc<Relay>,
    /// Wakes the relay.
    waker: Waker,
}

#[derive(Default)]
struct Relay {
    state: AtomicU8,
    runtime: AtomicWaker,
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::AcqRel) == WAITING {
            self.runtime.wake();
        }
    }
}

impl Repoll {
    pub fn new() -> Self {
        let relay = Arc::<Relay>::default();
        Self { waker: relay.clone().into(), relay }
    }

    /// Polls `task`, and repeats while it wakes itself and `may` returns true.
    pub fn poll<F: Future>(
        &self,
        mut task: Pin<&mut F>,
        cx: &mut Context<'_>,
        may: impl Fn() -> bool,
    ) -> Poll<F::Output> {
        let Relay { state, runtime } = &*self.relay;
        runtime.register(cx.waker());
        for _ in 0..POLLS_PER_YIELD {
            state.swap(POLLED, Ordering::AcqRel);
            let polled = task.as_mut().poll(&mut Context::from_waker(&self.waker));
            if polled.is_ready() || state.compare_exchange(POLLED, WAITING, Ordering::AcqRel, Ordering::Acquire).is_ok()
            {
                return polled;
            }
            if !may() {
                break;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::pin;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// The number of runtime polls and wake-ups for a task that wakes itself `wakes` times.
    fn trips(mut wakes: usize) -> (usize, usize) {
        let mut task = pin!(poll_fn(|cx| match wakes.checked_sub(1) {
            None => Poll::Ready(()),
            Some(left) => {
                wakes = left;
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        }));
        let (repoll, woken) = (Repoll::new(), Arc::<Wakes>::default());
        let waker = Waker::from(woken.clone());
        let polls = (1..).find(|_| repoll.poll(task.as_mut(), &mut Context::from_waker(&waker), || true).is_ready());
        (polls.unwrap(), woken.0.load(Ordering::SeqCst))
    }

    #[test]
    fn the_runtime_hears_of_a_task_that_wakes_itself_only_when_others_are_due() {
        assert_eq!(trips(POLLS_PER_YIELD - 1), (1, 0));
        assert_eq!(trips(POLLS_PER_YIELD), (2, 1));
        assert_eq!(trips(10 * POLLS_PER_YIELD), (11, 10));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_wake_from_another_thread_is_lost() {
        let (numbers, mut heard) = tokio::sync::mpsc::channel(1);
        let sending = tokio::spawn(async move {
            for number in 0..20_000 {
                numbers.send(number).await.unwrap();
            }
        });
        let mut count = pin!(async {
            let mut count = 0;
            while heard.recv().await.is_some() {
                count += 1;
            }
            count
        });
        let repoll = Repoll::new();
        tokio::select! {
            // Polled by the time-out, it would go on after a lost wake.
            biased;
            () = tokio::time::sleep(std::time::Duration::from_secs(60)) => panic!("the task sleeps"),
            count = poll_fn(|cx| repoll.poll(count.as_mut(), cx, || true)) => assert_eq!(count, 20_000),
        }
        sending.await.unwrap();
    }
}
