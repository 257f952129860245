//! The linearizability search of Wing and Gong, as improved by Lowe ("Testing for linearizability", 2017), over a
//! [`Model`]. It repeatedly takes an operation that no pending one precedes and that the model allows, until all known
//! outcomes are explained, and memoizes each dead-end pair of operations taken and state. Read-only operations are
//! taken as soon as they fit, which is safe. Changes with unknown outcome may be taken at any point after their start,
//! or never.

use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::Hash;

use crate::check::CheckResult;
use crate::history::NEVER;

/// Steps of the search per key after which the result is "undecided".
pub const STEPS: u64 = 3_000_000;

/// The sequential specification of a key.
pub(super) trait Model {
    type State: Clone + Debug + Default + Eq + Hash;
    /// The effect or observation of an operation.
    type Step;

    /// Whether the step is valid in this state.
    fn allows(&self, state: &Self::State, step: &Self::Step) -> bool;

    /// Applies the step to the state.
    fn change(&self, state: &mut Self::State, step: &Self::Step);

    /// Whether the step is read-only in every state.
    fn only_looks(step: &Self::Step) -> bool;

    /// Whether this step may depend on the preceding change, whose outcome is unknown and which no read observed.
    fn needs_unseen(&self, step: &Self::Step) -> bool;
}

pub(super) struct Item<'a, Step> {
    pub step: Step,
    pub start: u64,
    /// [`NEVER`] where its outcome is not known.
    pub end: u64,
    pub known: bool,
    /// Items with unknown outcome and the same class are interchangeable.
    pub any: Option<u8>,
    /// The record, for error messages.
    pub said: &'a dyn Debug,
}

/// The result of a search.
pub(super) enum Found {
    Order,
    None(String),
    GaveUp,
}

/// One key's operations.
pub(super) struct Search<'a, M: Model> {
    pub model: M,
    /// In order of start.
    items: Vec<Item<'a, M::Step>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Taken(Vec<u64>);

impl Taken {
    fn has(&self, at: usize) -> bool {
        self.0[at / 64] >> (at % 64) & 1 == 1
    }

    fn take(&mut self, at: usize) {
        self.0[at / 64] |= 1 << (at % 64);
    }
}

struct Frame<State> {
    taken: Taken,
    state: State,
    /// Operations with known outcome that have not been taken yet.
    left: usize,
    /// Candidates for the next step, tried from the end.
    options: Vec<usize>,
}

impl<'a, M: Model> Search<'a, M> {
    pub(super) fn new(model: M, mut items: Vec<Item<'a, M::Step>>) -> Self {
        items.sort_by_key(|item| (item.start, item.end));
        Self { model, items }
    }

    pub(super) fn run(&self, limit: u64) -> Found {
        let words = self.items.len().div_ceil(64).max(1);
        let mut first = Frame {
            taken: Taken(vec![0; words]),
            state: M::State::default(),
            left: self.items.iter().filter(|item| item.known).count(),
            options: Vec::new(),
        };
        self.settle(&mut first);
        if first.left == 0 {
            return Found::Order;
        }
        let mut tried: HashSet<(Taken, M::State, bool)> = HashSet::new();
        let mut nearest = (first.left, first.taken.clone(), first.state.clone());
        let mut stack = vec![first];
        let mut steps = 0;
        while let Some(top) = stack.last_mut() {
            let Some(at) = top.options.pop() else {
                stack.pop();
                continue;
            };
            steps += 1;
            if steps > limit {
                return Found::GaveUp;
            }
            let mut next =
                Frame { taken: top.taken.clone(), state: top.state.clone(), left: top.left, options: Vec::new() };
            self.take(&mut next, at);
            let settled = self.settle(&mut next);
            let unseen = !self.items[at].known && !settled;
            if unseen {
                next.options.retain(|&next| self.model.needs_unseen(&self.items[next].step));
            }
            if next.left == 0 {
                return Found::Order;
            }
            if next.left < nearest.0 {
                nearest = (next.left, next.taken.clone(), next.state.clone());
            }
            if tried.insert((next.taken.clone(), next.state.clone(), unseen)) {
                stack.push(next);
            }
        }
        Found::None(self.explain(&nearest.1, &nearest.2))
    }

    fn take(&self, frame: &mut Frame<M::State>, at: usize) {
        let item = &self.items[at];
        frame.taken.take(at);
        frame.left -= usize::from(item.known);
        self.model.change(&mut frame.state, &item.step);
    }

    /// Takes all read-only operations that fit, and lists the changes that may come next. Those with unknown outcome
    /// are tried last, and only one of each class. Returns whether a read-only operation was taken.
    fn settle(&self, frame: &mut Frame<M::State>) -> bool {
        let mut settled = false;
        loop {
            let bound = self.bound(&frame.taken);
            let (mut moved, mut classes) = (false, 0_u8);
            frame.options.clear();
            for (at, item) in self.items.iter().enumerate() {
                if item.start > bound {
                    break;
                }
                if frame.taken.has(at) || !self.model.allows(&frame.state, &item.step) {
                    continue;
                }
                if M::only_looks(&item.step) {
                    self.take(frame, at);
                    moved = true;
                    continue;
                }
                let class = item.any.map_or(0, |class| 1 << class);
                if classes & class == 0 {
                    classes |= class;
                    frame.options.push(at);
                }
            }
            settled |= moved;
            if !moved {
                break;
            }
        }
        frame.options.sort_by_key(|&at| (self.items[at].known, std::cmp::Reverse(self.items[at].end)));
        settled
    }

    /// The earliest end of the operations not yet taken. No operation that starts later can precede it.
    fn bound(&self, taken: &Taken) -> u64 {
        let mut bound = NEVER;
        for (at, item) in self.items.iter().enumerate() {
            if item.start > bound {
                break;
            }
            if !taken.has(at) {
                bound = bound.min(item.end);
            }
        }
        bound
    }

    fn explain(&self, taken: &Taken, state: &M::State) -> String {
        let open = self.items.iter().enumerate().filter(|(at, _)| !taken.has(*at)).take(6);
        let open: Vec<String> = open.map(|(_, item)| format!("[{:?}]", item.said)).collect();
        format!("no valid order exists; with the key at {state:?} none of these can be next: {}", open.join(" "))
    }
}

/// The result over all keys.
pub(super) fn result<'k>(found: impl Iterator<Item = (&'k str, usize, Result<Found, String>)>) -> CheckResult {
    let (mut checked, mut doubts, mut violations) = (0, Vec::new(), Vec::new());
    for (key, operations, found) in found {
        checked += 1;
        match found {
            Ok(Found::Order) => {}
            Ok(Found::None(why)) | Err(why) => violations.push(format!("{key}: {why}")),
            Ok(Found::GaveUp) => doubts.push(format!("{key}: no result on {operations} operations: too many orders")),
        }
    }
    CheckResult::of(checked, doubts, violations)
}

#[cfg(test)]
pub(super) mod brute {
    //! A brute-force search over every order of every subset that contains all known outcomes.
    use super::*;

    /// Whether a valid order exists.
    pub fn finds<M: Model>(model: &M, items: &[Item<'_, M::Step>]) -> bool {
        extend(model, items, &mut Vec::new(), &M::State::default())
    }

    fn extend<M: Model>(model: &M, items: &[Item<'_, M::Step>], taken: &mut Vec<usize>, state: &M::State) -> bool {
        let open: Vec<usize> = (0..items.len()).filter(|at| !taken.contains(at)).collect();
        if open.iter().all(|&at| !items[at].known) {
            return true;
        }
        open.iter().any(|&at| {
            let item = &items[at];
            if open.iter().any(|&other| items[other].end < item.start) || !model.allows(state, &item.step) {
                return false;
            }
            let mut next = state.clone();
            model.change(&mut next, &item.step);
            taken.push(at);
            let found = extend(model, items, taken, &next);
            taken.pop();
            found
        })
    }
}
