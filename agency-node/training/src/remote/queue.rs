//! A first-in, first-out semaphore for threads that wait for a trainer process.
//!
//! With a plain lock, a thread that releases the lock and immediately requests it again could overtake waiting threads.

use std::sync::{Condvar, Mutex, PoisonError};

/// Admits a limited number of threads in order of arrival.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The total numbers of calls of `enter` (arrivals) and of dropped permits (departures).
    counts: Mutex<(u64, u64)>,
    released: Condvar,
}

/// A permit, which is released on drop.
pub(super) struct Permit<'a>(&'a Queue);

impl Queue {
    /// Waits until fewer than `capacity` of the threads that arrived earlier still hold or await a permit.
    pub(super) fn enter(&self, capacity: usize) -> Permit<'_> {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let ticket = counts.0;
        counts.0 += 1;
        drop(
            self.released
                .wait_while(counts, |(_, departures)| ticket >= *departures + capacity as u64),
        );
        Permit(self)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.counts.lock().unwrap_or_else(PoisonError::into_inner).1 += 1;
        self.0.released.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_that_enters_again_does_not_overtake_waiting_threads() {
        let (queue, order) = (&Queue::default(), &Mutex::new(Vec::new()));
        let enter_and_record = |caller: u64| {
            let _permit = queue.enter(2);
            order.lock().unwrap().push(caller);
        };
        let [_held_permit, released_permit] = [queue.enter(2), queue.enter(2)];
        std::thread::scope(|scope| {
            // Callers are numbered by arrival. The two permits above were arrivals 1 and 2.
            for caller in 3..6 {
                scope.spawn(move || enter_and_record(caller));
                while queue.counts.lock().unwrap().0 < caller {
                    std::thread::yield_now();
                }
            }
            assert!(order.lock().unwrap().is_empty());
            drop(released_permit);
            enter_and_record(6);
        });
        assert_eq!(*order.lock().unwrap(), [3, 4, 5, 6]);
    }
}
