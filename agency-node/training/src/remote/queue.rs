//! First come, first served, where more threads ask than there are processes to answer.
//!
//! A lock alone lets a thread that asks again at once pass those that wait. Knows no process.

use std::sync::{Condvar, Mutex, PoisonError};

/// Lets a few in at a time.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// How many have come, and how many have left.
    counts: Mutex<(u64, u64)>,
    left: Condvar,
}

/// Whoever holds it is in.
pub(super) struct Turn<'a>(&'a Queue);

impl Queue {
    /// Waits until fewer than `places` of those who came earlier are still there.
    pub(super) fn enter(&self, places: usize) -> Turn<'_> {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let own = counts.0;
        counts.0 += 1;
        drop(self.left.wait_while(counts, |(_, left)| own >= *left + places as u64));
        Turn(self)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.counts.lock().unwrap_or_else(PoisonError::into_inner).1 += 1;
        self.0.left.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_asks_again_comes_after_those_who_wait() {
        let (queue, order) = (&Queue::default(), &Mutex::new(Vec::new()));
        let ask = |name: u64| {
            let _turn = queue.enter(2);
            order.lock().unwrap().push(name);
        };
        let [_stays, leaves] = [queue.enter(2), queue.enter(2)];
        std::thread::scope(|scope| {
            for name in 3..6 {
                scope.spawn(move || ask(name));
                while queue.counts.lock().unwrap().0 < name {
                    std::thread::yield_now();
                }
            }
            assert!(order.lock().unwrap().is_empty());
            drop(leaves);
            ask(6);
        });
        assert_eq!(*order.lock().unwrap(), [3, 4, 5, 6]);
    }
}
