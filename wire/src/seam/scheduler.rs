//! Limits how many tasks that transfer large bodies run at once. Each occupies a thread while it copies or hashes a
//! piece, and with hundreds of them in the runtime's queue, heartbeats and elections would be delayed. They queue here
//! instead, which leaves one thread for everything else.
//!
//! The tasks of a group first queue among themselves, so that a tenant with hundreds of them does not delay one with a few.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use pin_project_lite::pin_project;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

use super::repoll::Repoll;

/// The permits that heavy tasks share. The default, which simulations use, imposes no limit.
#[derive(Clone, Debug, Default)]
pub struct Scheduler {
    permits: Option<Arc<Semaphore>>,
    threads: Option<usize>,
}

/// A task's scheduling state.
struct TaskSlot {
    turns: PollSemaphore,
    /// The permits of the task's group.
    group: Option<PollSemaphore>,
    /// One of those, while the task waits for one of `turns`.
    group_turn: Option<OwnedSemaphorePermit>,
    heavy: bool,
}

/// The permits for one poll.
type Turn = (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>);

impl TaskSlot {
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<Option<Turn>> {
        if let Some(group) = &mut self.group
            && self.group_turn.is_none()
        {
            self.group_turn = ready!(group.poll_acquire(cx));
        }
        let turn = ready!(self.turns.poll_acquire(cx));
        Poll::Ready(turn.map(|turn| (turn, self.group_turn.take())))
    }
}

thread_local! {
    /// The state of the task that this thread is polling, if that task is scheduled here.
    static CURRENT_SLOT: Cell<Option<TaskSlot>> = const { Cell::new(None) };
}

impl Scheduler {
    /// Creates the permits for a runtime with this many threads.
    pub fn of(threads: usize) -> Self {
        Self { permits: Some(Arc::new(Semaphore::new(threads.saturating_sub(1).max(1)))), threads: Some(threads) }
    }

    /// The runtime's number of threads; `None` if there is no limit.
    pub fn threads(&self) -> Option<usize> {
        self.threads
    }

    /// Creates the permits of a group. They are as many as these, so a lone group loses nothing.
    pub fn group(&self) -> Self {
        self.threads.map(Self::of).unwrap_or_default()
    }

    /// Moves the current task to this [group](Self::group). Has no effect on a task that is not wrapped.
    pub fn join(self) {
        let group = self.permits.map(PollSemaphore::new);
        CURRENT_SLOT.set(CURRENT_SLOT.take().map(|place| TaskSlot { group, ..place }));
    }

    /// Wraps a task that starts light. It needs a permit between calls to [`heavy`] and [`light`].
    pub fn light<F>(&self, task: F) -> ScheduledTask<F> {
        self.taking(task, false)
    }

    /// Wraps a task that starts heavy. It needs a permit until it calls [`light`].
    pub fn heavy<F>(&self, task: F) -> ScheduledTask<F> {
        self.taking(task, true)
    }

    fn taking<F>(&self, task: F, heavy: bool) -> ScheduledTask<F> {
        let turns = self.permits.clone().map(PollSemaphore::new);
        let place = turns.map(|turns| TaskSlot { turns, group: None, group_turn: None, heavy });
        ScheduledTask { task, place, repoll: Repoll::new() }
    }
}

/// Marks the current task as transferring a large body. Has no effect on a task that is not wrapped.
pub fn heavy() {
    stand(true);
}

/// Marks the current task as no longer transferring a large body.
pub fn light() {
    stand(false);
}

fn stand(heavy: bool) {
    CURRENT_SLOT.set(CURRENT_SLOT.take().map(|place| TaskSlot { heavy, ..place }));
}

fn is_heavy() -> bool {
    let place = CURRENT_SLOT.take();
    let heavy = place.as_ref().is_some_and(|place| place.heavy);
    CURRENT_SLOT.set(place);
    heavy
}

/// Whether another heavy task could run now, in addition to this one.
pub fn is_one_free() -> bool {
    let place = CURRENT_SLOT.take();
    // A task that has only just become heavy has not acquired its own permit yet.
    let free = place
        .as_ref()
        .is_none_or(|place| place.group.iter().chain([&place.turns]).all(|turns| turns.available_permits() > 1));
    CURRENT_SLOT.set(place);
    free
}

/// Wraps `task` as a heavy task that shares the current task's permits.
pub fn beside<F>(task: F) -> ScheduledTask<F> {
    let place = CURRENT_SLOT.take();
    let shared = place.as_ref().map(|place| TaskSlot {
        turns: place.turns.clone(),
        group: place.group.clone(),
        group_turn: None,
        heavy: true,
    });
    CURRENT_SLOT.set(place);
    ScheduledTask { task, place: shared, repoll: Repoll::new() }
}

pin_project! {
    /// A task that needs a permit for each poll while it is heavy.
    pub struct ScheduledTask<F> {
        #[pin]
        task: F,
        place: Option<TaskSlot>,
        repoll: Repoll,
    }
}

impl<F: Future> Future for ScheduledTask<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        // The permit is released after this poll. A future nested in another wrapped task uses that task's permit.
        let around = CURRENT_SLOT.take();
        let turn = match this.place {
            Some(place) if place.heavy && around.is_none() => ready!(place.poll_turn(cx)),
            _ => None,
        };
        let has_turn = turn.is_some() || around.is_some();
        CURRENT_SLOT.set(this.place.take());
        let _polled = PollGuard { own: this.place, around };
        this.repoll.poll(this.task, cx, || has_turn || !is_heavy())
    }
}

/// Restores the thread-local state after a poll, even if the task panics, because the thread polls another task next.
struct PollGuard<'a> {
    own: &'a mut Option<TaskSlot>,
    around: Option<TaskSlot>,
}

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        *self.own = CURRENT_SLOT.replace(self.around.take());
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

    #[test]
    fn a_group_of_many_tasks_does_not_delay_another_group() {
        let scheduler = Scheduler::of(2);
        let noisy = scheduler.group();
        let finished = &std::cell::RefCell::new(Vec::new());
        let may_finish = &Cell::new(false);
        let groups = [(0, noisy.clone()), (1, noisy.clone()), (2, noisy), (3, scheduler.group())];
        let tasks = groups.map(|(number, group)| {
            Box::pin(scheduler.heavy(async move {
                group.join();
                std::future::poll_fn(|_| if may_finish.get() { Poll::Ready(()) } else { Poll::Pending }).await;
                finished.borrow_mut().push(number);
            }))
        });
        let mut tasks = Vec::from(tasks);
        let mut cx = Context::from_waker(std::task::Waker::noop());
        let mut poll_all = || tasks.retain_mut(|task| task.as_mut().poll(&mut cx).is_pending());
        poll_all();

        // The tasks queue behind this permit, as they would behind a busy thread.
        let busy = scheduler.permits.clone().unwrap().try_acquire_owned().unwrap();
        may_finish.set(true);
        poll_all();
        drop(busy);

        poll_all();
        poll_all();
        assert_eq!(*finished.borrow(), [0, 3, 1, 2]);
    }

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
        let (turns, running) = (Scheduler::of(2), Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]));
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
        let (turns, polls) = (Scheduler::of(1), AtomicUsize::new(0));
        let _only = turns.permits.clone().unwrap().acquire_owned().await.unwrap();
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
        let turns = Scheduler::of(1);
        let only = turns.permits.clone().unwrap().acquire_owned().await.unwrap();
        turns.light(async { yield_now().await }).await;
        Scheduler::default().heavy(async { yield_now().await }).await;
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
