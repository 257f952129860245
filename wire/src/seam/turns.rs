//! Tasks that move large bodies take turns. Each of them keeps a thread for as long as it takes to copy or hash a piece;
//! with hundreds of them in a runtime's queue, heartbeats and elections would come too late behind them. So they queue
//! here instead, and one thread is left to everything else.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use pin_project_lite::pin_project;
use tokio::sync::Semaphore;
use tokio_util::sync::PollSemaphore;

use super::repoll::Repoll;

/// Whoever takes turns with each other. Without any, as in simulations, nobody waits.
#[derive(Clone, Debug, Default)]
pub struct Turns(Option<Arc<Semaphore>>);

/// How a task stands with the others.
struct Place {
    turns: PollSemaphore,
    heavy: bool,
}

thread_local! {
    /// Of the task that this thread polls, if it takes turns.
    static PLACE: Cell<Option<Place>> = const { Cell::new(None) };
}

impl Turns {
    /// Of a runtime with so many threads.
    pub fn of(threads: usize) -> Self {
        Self(Some(Arc::new(Semaphore::new(threads.saturating_sub(1).max(1)))))
    }

    /// `task`, which takes turns from [`heavy`] to [`light`].
    pub fn light<F>(&self, task: F) -> Taking<F> {
        self.taking(task, false)
    }

    /// `task`, which takes turns until [`light`].
    pub fn heavy<F>(&self, task: F) -> Taking<F> {
        self.taking(task, true)
    }

    fn taking<F>(&self, task: F, heavy: bool) -> Taking<F> {
        let place = self.0.clone().map(|turns| Place { turns: PollSemaphore::new(turns), heavy });
        Taking { task, place, repoll: Repoll::new() }
    }
}

/// From now on this task moves a large body. Without effect in one that takes no turns.
pub fn heavy() {
    stand(true);
}

/// This task does not move a large body any more.
pub fn light() {
    stand(false);
}

fn stand(heavy: bool) {
    PLACE.set(PLACE.take().map(|place| Place { heavy, ..place }));
}

fn is_heavy() -> bool {
    let place = PLACE.take();
    let heavy = place.as_ref().is_some_and(|place| place.heavy);
    PLACE.set(place);
    heavy
}

/// Whether another heavy task could run at this moment, beside this one.
pub fn is_one_free() -> bool {
    let place = PLACE.take();
    // A task that has only just become heavy has not taken its own turn yet.
    let free = place.as_ref().is_none_or(|place| place.turns.available_permits() > 1);
    PLACE.set(place);
    free
}

/// `task` as a heavy one among those that this task takes turns with.
pub fn beside<F>(task: F) -> Taking<F> {
    let place = PLACE.take();
    let turns = Turns(place.as_ref().map(|place| place.turns.clone_inner()));
    PLACE.set(place);
    turns.heavy(task)
}

pin_project! {
    /// A task that takes turns with others while it is heavy.
    pub struct Taking<F> {
        #[pin]
        task: F,
        place: Option<Place>,
        repoll: Repoll,
    }
}

impl<F: Future> Future for Taking<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        // Given back when this piece is done. As a part of a task that takes turns itself, this one has its turn already.
        let around = PLACE.take();
        let turn = match this.place {
            Some(place) if place.heavy && around.is_none() => ready!(place.turns.poll_acquire(cx)),
            _ => None,
        };
        let has_turn = turn.is_some() || around.is_some();
        PLACE.set(this.place.take());
        let _polled = Polled { own: this.place, around };
        this.repoll.poll(this.task, cx, || has_turn || !is_heavy())
    }
}

/// Ends a poll, also where the task panics: what the thread polls next is another.
struct Polled<'a> {
    own: &'a mut Option<Place>,
    around: Option<Place>,
}

impl Drop for Polled<'_> {
    fn drop(&mut self) {
        *self.own = PLACE.replace(self.around.take());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::thread;
    use std::time::Duration;

    use tokio::task::yield_now;
    use tokio::time::Instant;

    use super::*;

    /// Polls that take a millisecond each; the most that ran at once.
    async fn pieces(running: Arc<[AtomicUsize; 2]>) {
        for _ in 0..20 {
            let now = running[0].fetch_add(1, Ordering::SeqCst) + 1;
            running[1].fetch_max(now, Ordering::SeqCst);
            thread::sleep(Duration::from_millis(1));
            running[0].fetch_sub(1, Ordering::SeqCst);
            yield_now().await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn who_is_heavy_holds_up_nobody_else() {
        let (turns, running) = (Turns::of(2), Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]));
        let tasks: Vec<_> = (0..100)
            .map(|at| {
                let pieces = pieces(running.clone());
                let task = async move {
                    heavy();
                    yield_now().await;
                    if at % 2 == 0 { pieces.await } else { tokio::spawn(beside(pieces)).await.unwrap() }
                };
                tokio::spawn(turns.light(task))
            })
            .collect();
        let beats = tokio::spawn(async move {
            let mut waits = Vec::new();
            while tasks.iter().any(|task| !task.is_finished()) {
                let before = Instant::now();
                tokio::time::sleep(Duration::from_millis(1)).await;
                waits.push(before.elapsed());
            }
            waits.sort();
            // The longest ones are the machine's.
            waits[waits.len() * 9 / 10]
        });
        let long = beats.await.unwrap();
        assert_eq!(running[1].load(Ordering::SeqCst), 1, "heavy ones at once, on two threads");
        assert!(long < Duration::from_millis(20), "a light task waited for {long:?}");
    }

    #[tokio::test]
    async fn who_becomes_heavy_goes_on_only_in_its_turn() {
        let (turns, polls) = (Turns::of(1), AtomicUsize::new(0));
        let _only = turns.0.clone().unwrap().acquire_owned().await.unwrap();
        let task = turns.light(std::future::poll_fn(|cx| {
            if polls.fetch_add(1, Ordering::SeqCst) == 1 {
                heavy();
            }
            cx.waker().wake_by_ref();
            Poll::<()>::Pending
        }));
        tokio::pin!(task);
        for _ in 0..2 {
            assert!(futures::poll!(task.as_mut()).is_pending());
            assert_eq!(polls.load(Ordering::SeqCst), 2);
        }
    }

    #[tokio::test]
    async fn nobody_waits_who_is_light_or_alone() {
        let turns = Turns::of(1);
        let only = turns.0.clone().unwrap().acquire_owned().await.unwrap();
        turns.light(async { yield_now().await }).await;
        Turns::default().heavy(async { yield_now().await }).await;
        let became = turns.light(async {
            heavy();
            light();
            yield_now().await;
        });
        became.await;
        let heavy = turns.heavy(async {});
        tokio::pin!(heavy);
        assert!(futures::poll!(heavy.as_mut()).is_pending());
        drop(only);
        heavy.await;
    }
}
