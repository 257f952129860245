//! Limits how many tasks that transfer large bodies run at once. Each occupies a thread while it copies or hashes a
//! piece, and with hundreds of them in the runtime's queue, heartbeats and elections would be delayed. They queue here
//! instead, which leaves one thread for everything else.
//!
//! The tasks of a group first queue among themselves, so that a tenant with hundreds of them does not delay one with a few.
//! While a group has rivals, its light tasks leave one thread free in the same way.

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

/// The permits that the tasks of one tenant share.
#[derive(Clone, Debug)]
pub struct TaskGroup {
    heavy: Option<Arc<Semaphore>>,
    light: Option<Arc<Semaphore>>,
}

/// A task's scheduling state.
struct TaskSlot {
    turns: PollSemaphore,
    /// The permits of the heavy tasks of the task's group.
    group: Option<PollSemaphore>,
    /// One of those, while the task waits for one of `turns`.
    group_turn: Option<OwnedSemaphorePermit>,
    /// The permits of the light tasks of the task's group, if that has rivals.
    light_turns: Option<PollSemaphore>,
    /// One of those, during a poll.
    light_turn: Option<OwnedSemaphorePermit>,
    heavy: bool,
    has_long_polls: bool,
    /// Whether another thread has been woken for the coming poll.
    has_woken_thread: bool,
}

/// The permits for one poll of a heavy task.
type Turn = (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>);

impl TaskSlot {
    fn new(turns: PollSemaphore, heavy: bool) -> Self {
        Self {
            turns,
            group: None,
            group_turn: None,
            light_turns: None,
            light_turn: None,
            heavy,
            has_long_polls: false,
            has_woken_thread: false,
        }
    }

    /// Waits until the task may be polled. A light task gets no [`Turn`].
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<Option<Turn>> {
        // This thread may be the one that watches the sockets, and tokio's idle threads would sleep through a long
        // poll. A task that wakes itself also wakes one of them, which takes over the sockets.
        if self.light_turns.is_some() && (self.heavy || self.has_long_polls) && !self.has_woken_thread {
            self.has_woken_thread = true;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }

        let turn = if self.heavy { ready!(self.poll_heavy_turn(cx)) } else { None };
        if !self.heavy
            && let Some(turns) = &mut self.light_turns
        {
            self.light_turn = ready!(turns.poll_acquire(cx));
        }
        self.has_woken_thread = false;
        Poll::Ready(turn)
    }

    fn poll_heavy_turn(&mut self, cx: &mut Context<'_>) -> Poll<Option<Turn>> {
        if let Some(group) = &mut self.group
            && self.group_turn.is_none()
        {
            self.group_turn = ready!(group.poll_acquire(cx));
        }
        let turn = ready!(self.turns.poll_acquire(cx));
        Poll::Ready(turn.map(|turn| (turn, self.group_turn.take())))
    }

    /// Whether a task whose poll began without a [`Turn`] has to queue before it is polled again.
    fn lacks_turn(&self) -> bool {
        self.heavy || (self.light_turns.is_some() && self.light_turn.is_none())
    }
}

thread_local! {
    /// The state of the task that this thread is polling, if that task is scheduled here. It is boxed because
    /// every access moves it.
    static CURRENT_SLOT: Cell<Option<Box<TaskSlot>>> = const { Cell::new(None) };
}

impl Scheduler {
    /// Creates the permits for a runtime with this many threads.
    pub fn of(threads: usize) -> Self {
        Self { permits: Some(Arc::new(Semaphore::new(threads.saturating_sub(1).max(1)))), threads: Some(threads) }
    }

    /// The number of threads that run at once; `None` if there is no limit.
    pub fn threads(&self) -> Option<usize> {
        self.threads
    }

    /// Creates the permits of a group. They are as many as these, so a lone group loses nothing.
    pub fn group(&self) -> TaskGroup {
        let permits = || self.threads.and_then(|threads| Self::of(threads).permits);
        TaskGroup { heavy: permits(), light: permits() }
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
        let place = self.permits.clone().map(|permits| Box::new(TaskSlot::new(PollSemaphore::new(permits), heavy)));
        ScheduledTask { task, place, repoll: Repoll::new() }
    }
}

impl TaskGroup {
    /// Moves the current task to this group. If the group has rivals, each later poll needs a permit even while the task
    /// is light. Has no effect on a task that is not wrapped.
    pub fn join(self, has_rivals: bool) {
        with_slot(|slot| {
            slot.group = self.heavy.map(PollSemaphore::new);
            slot.light_turns = self.light.filter(|_| has_rivals).map(PollSemaphore::new);
            slot.has_long_polls = false;
        });
    }
}

/// Marks the current task as transferring a large body. Has no effect on a task that is not wrapped.
pub fn heavy() {
    with_slot(|slot| slot.heavy = true);
}

/// Marks the current task as no longer transferring a large body.
pub fn light() {
    with_slot(|slot| slot.heavy = false);
}

/// Announces that a poll of the current task can take milliseconds, until it next [joins](TaskGroup::join) a group.
pub fn expect_long_polls() {
    with_slot(|slot| slot.has_long_polls = true);
}

/// Lets another light task of the current task's group run, because this one is about to block without using the CPU.
pub fn end_light_turn() {
    with_slot(|slot| slot.light_turn = None);
}

/// `None` if the current task is not wrapped.
fn with_slot<T>(access: impl FnOnce(&mut TaskSlot) -> T) -> Option<T> {
    let mut slot = CURRENT_SLOT.take();
    let result = slot.as_deref_mut().map(access);
    CURRENT_SLOT.set(slot);
    result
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
    let shared = with_slot(|slot| TaskSlot {
        group: slot.group.clone(),
        light_turns: slot.light_turns.clone(),
        ..TaskSlot::new(slot.turns.clone(), true)
    });
    ScheduledTask { task, place: shared.map(Box::new), repoll: Repoll::new() }
}

pin_project! {
    /// A task that needs a permit for each poll while it is heavy, or while its group has rivals.
    pub struct ScheduledTask<F> {
        #[pin]
        task: F,
        place: Option<Box<TaskSlot>>,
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
            Some(place) if around.is_none() => ready!(place.poll_turn(cx)),
            _ => None,
        };
        let has_turn = turn.is_some() || around.is_some();
        CURRENT_SLOT.set(this.place.take());
        let _polled = PollGuard { own: this.place, around };
        this.repoll.poll(this.task, cx, || has_turn || with_slot(|slot| slot.lacks_turn()) != Some(true))
    }
}

/// Restores the thread-local state after a poll, even if the task panics, because the thread polls another task next.
struct PollGuard<'a> {
    own: &'a mut Option<Box<TaskSlot>>,
    around: Option<Box<TaskSlot>>,
}

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        *self.own = CURRENT_SLOT.replace(self.around.take());
        if let Some(slot) = self.own.as_mut() {
            slot.light_turn = None;
        }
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
                group.join(false);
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

    /// A light task that joins `group`, and then calls `each_poll` in every poll.
    fn member(group: &TaskGroup, has_rivals: bool, each_poll: impl Fn()) -> Pin<Box<impl Future<Output = ()>>> {
        let group = group.clone();
        let mut task = Box::pin(Scheduler::of(2).light(async move {
            group.join(has_rivals);
            std::future::poll_fn(|_| {
                each_poll();
                Poll::<()>::Pending
            })
            .await;
        }));
        poll_once(&mut task);
        task
    }

    fn poll_once(task: &mut Pin<Box<impl Future<Output = ()>>>) {
        assert!(task.as_mut().poll(&mut Context::from_waker(std::task::Waker::noop())).is_pending());
    }

    #[test]
    fn light_tasks_queue_only_behind_their_own_group_and_only_if_it_has_rivals() {
        let noisy = Scheduler::of(2).group();
        let quiet = Scheduler::of(2).group();
        let polled = &std::cell::RefCell::new(Vec::new());
        let members = [("noisy", &noisy, true), ("lone", &noisy, false), ("quiet", &quiet, true)];
        let mut tasks =
            members.map(|(name, group, rivals)| member(group, rivals, move || polled.borrow_mut().push(name)));
        polled.take();

        let busy = noisy.light.clone().unwrap().try_acquire_owned().unwrap();
        tasks.iter_mut().for_each(poll_once);
        assert_eq!(polled.take(), ["lone", "quiet"]);

        drop(busy);
        tasks.iter_mut().for_each(poll_once);
        assert_eq!(polled.take(), ["noisy", "lone", "quiet"]);
        assert_eq!(noisy.light.as_ref().unwrap().available_permits(), 1);
    }

    #[test]
    fn a_light_task_gives_up_its_turn_before_it_blocks() {
        let group = Scheduler::of(2).group();
        let free = || group.light.as_ref().unwrap().available_permits();
        let before_and_after = Cell::new([0; 2]);
        let mut task = member(&group, true, || {
            let before = free();
            end_light_turn();
            before_and_after.set([before, free()]);
        });

        poll_once(&mut task);
        assert_eq!(before_and_after.get(), [0, 1]);
    }

    #[test]
    fn with_rivals_each_long_poll_first_returns_to_the_runtime() {
        for (has_rivals, expected) in [(false, [2, 3, 4, 5]), (true, [1, 2, 2, 3])] {
            let polls = Cell::new(0);
            let group = Scheduler::of(2).group();
            let mut task = member(&group, has_rivals, || {
                expect_long_polls();
                polls.set(polls.get() + 1);
            });

            let counts = [(); 4].map(|()| {
                poll_once(&mut task);
                polls.get()
            });
            assert_eq!(counts, expected);
        }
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
