//! A parallel map whose results keep the order of the items, regardless of scheduling.

use std::num::NonZeroUsize;
use std::sync::{Mutex, PoisonError, mpsc};

/// Returns the number of available cores.
pub fn cores() -> NonZeroUsize {
    std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN)
}

/// Applies `work` to the items on `threads` threads. After each item, `done` is called with the number of completed
/// items.
pub fn map<I: Send, T: Send>(
    threads: NonZeroUsize,
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> T + Sync,
    done: impl FnMut(usize),
) -> Vec<T> {
    map_with(&mut vec![(); threads.get()], items, |(), item| work(item), done)
}

/// Like [`map`], with one thread per element of `workers`, which `work` receives as that thread's mutable state. There
/// must be at least one worker. If there is only one worker or one item, `work` runs on the caller's thread.
pub(crate) fn map_with<W: Send, I: Send, T: Send>(
    workers: &mut [W],
    items: impl IntoIterator<Item = I>,
    work: impl Fn(&mut W, I) -> T + Sync,
    mut done: impl FnMut(usize),
) -> Vec<T> {
    let items: Vec<(usize, I)> = items.into_iter().enumerate().collect();
    let (threads, mut results) = (workers.len().min(items.len()), Vec::new());
    let mut record_result = |result: (usize, T)| {
        results.push(result);
        done(results.len());
    };
    if let [worker] = &mut workers[..threads] {
        items.into_iter().for_each(|(index, item)| record_result((index, work(worker, item))));
    } else {
        let queue = Mutex::new(items.into_iter());
        let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
        let (sender, receiver) = mpsc::channel();
        std::thread::scope(|scope| {
            for worker in &mut workers[..threads] {
                let (next, work, sender) = (&next, &work, sender.clone());
                scope.spawn(move || {
                    while let Some((index, item)) = next() {
                        // The receiver outlives all workers, so sending cannot fail.
                        let _ = sender.send((index, work(worker, item)));
                    }
                });
            }
            drop(sender);
            receiver.into_iter().for_each(record_result);
        });
    }
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn each_item_is_worked_on_once_and_results_keep_their_order() {
        for (threads, count) in [(1, 5), (3, 0), (3, 1), (3, 200), (8, 2)] {
            let (mut workers, mut progress) = (vec![0; threads], Vec::new());
            let work = |taken: &mut usize, item: usize| {
                *taken += 1;
                std::thread::yield_now();
                item + 1
            };
            let results = map_with(&mut workers, 0..count, work, |done| progress.push(done));
            assert_eq!(results, (1..=count).collect::<Vec<_>>());
            assert_eq!((progress, workers.iter().sum::<usize>()), (results, count));
        }
    }

    #[test]
    fn threads_work_at_the_same_time() {
        let (threads, barrier) = (NonZeroUsize::new(3).unwrap(), Barrier::new(3));
        assert_eq!(map(threads, 0..3, |_| barrier.wait(), |_| ()).len(), 3);
    }
}
