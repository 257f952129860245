//! Batching without a timer: delays work with a fixed cost until no more requests join the batch.

use tokio::task::yield_now;

/// The maximum number of yields.
const YIELDS_MAX: usize = 16;

/// Yields to other ready tasks until one yield leaves `count` unchanged. On an idle machine that is a single yield of a
/// few microseconds. The busier the machine, the larger the batch.
pub async fn gather(count: impl Fn() -> usize) {
    let mut before = count();
    for _ in 0..YIELDS_MAX {
        yield_now().await;
        let now = count();
        if now == before {
            return;
        }
        before = now;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn it_ends_with_the_first_turn_in_which_nobody_joins() {
        let (count, looks) = (Cell::new(0), Cell::new(0));
        gather(|| {
            looks.set(looks.get() + 1);
            count.set((count.get() + 1).min(4));
            count.get()
        })
        .await;
        assert_eq!((count.get(), looks.get()), (4, 5));
    }

    #[tokio::test]
    async fn it_ends_although_somebody_always_joins() {
        let count = Cell::new(0);
        gather(|| count.replace(count.get() + 1)).await;
        assert_eq!(count.get(), YIELDS_MAX + 1);
    }
}
