//! Computes microbatches in parallel.
//!
//! libtorch's own threads split every operation and busy-wait between operations. Here each thread instead computes
//! whole microbatches, in order, and accumulates its own sum.

use crate::compute::settings;
use crate::private::gradient::MIN_UNITS;
use crate::subnormals::Flushing;

/// Memory per model parameter that each thread needs: a sum in f64, and the gradients of a few privacy units in f32.
const BYTES_PER_COORDINATE: usize = size_of::<f64>() + MIN_UNITS * size_of::<f32>();

/// Calls `work` for each index below `count`, with the state of the assigned thread, and returns the states in order.
/// `start` creates one state per thread, and `dimension` is the number of model parameters that a state accumulates,
/// which determines how many threads fit the memory limit. The assignment of indices to threads depends only on `count`
/// and the thread count.
pub(crate) fn fold<S: Send, E: Send>(
    dimension: usize,
    count: usize,
    start: impl Fn() -> S,
    work: impl Fn(&mut S, usize) -> Result<(), E> + Sync,
) -> Result<Vec<S>, E> {
    fold_with_threads(
        settings().threads_within_memory(BYTES_PER_COORDINATE * dimension),
        count,
        start,
        work,
    )
}

fn fold_with_threads<S: Send, E: Send>(
    threads: usize,
    count: usize,
    start: impl Fn() -> S,
    work: impl Fn(&mut S, usize) -> Result<(), E> + Sync,
) -> Result<Vec<S>, E> {
    let threads = threads.min(count).max(1);
    let run = |first: usize, mut state: S| {
        let _flushing = Flushing::start();
        for index in (first..count).step_by(threads) {
            work(&mut state, index)?;
        }
        Ok(state)
    };
    let run = &run;
    std::thread::scope(|scope| {
        let handles = (1..threads).map(|first| {
            let state = start();
            scope.spawn(move || {
                tch::set_num_threads(1);
                run(first, state)
            })
        });
        let handles: Vec<_> = handles.collect();
        let mut states = vec![run(0, start())?];
        for handle in handles {
            states.push(handle.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(states)
    })
}

/// Adds vectors of equal length in order. Returns an empty vector if there are none.
pub(crate) fn sum_vectors(parts: Vec<Vec<f64>>) -> Vec<f64> {
    let mut parts = parts.into_iter();
    let mut total = parts.next().unwrap_or_default();
    let others: Vec<Vec<f64>> = parts.collect();
    if others.is_empty() {
        return total;
    }
    let size = total.len().div_ceil(others.len() + 1).max(1);
    std::thread::scope(|scope| {
        for (index, total) in total.chunks_mut(size).enumerate() {
            let others = &others;
            scope.spawn(move || {
                for other in others {
                    let part = other.iter().skip(index * size);
                    total.iter_mut().zip(part).for_each(|(sum, v)| *sum += v);
                }
            });
        }
    });
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_index_is_processed_once_and_in_order() {
        for threads in [1, 2, 3, 8] {
            let push = |state: &mut Vec<usize>, index| {
                state.push(index);
                Ok::<_, ()>(())
            };
            let states = fold_with_threads(threads, 5, Vec::new, push).unwrap();
            assert_eq!(states.len(), threads.min(5));
            assert!(states.iter().all(|state| state.is_sorted()));
            let mut all = states.concat();
            all.sort_unstable();
            assert_eq!(all, [0, 1, 2, 3, 4]);
            assert_eq!(fold_with_threads(threads, 0, Vec::new, push).unwrap(), [[0usize; 0]]);
            let fail = |_: &mut (), index| if index == 4 { Err(index) } else { Ok(()) };
            assert_eq!(fold_with_threads(threads, 5, || (), fail), Err(4));
        }
    }

    #[test]
    fn every_thread_flushes_subnormal_numbers_while_it_computes() {
        let product = |a: f32, b: f32| {
            (tch::Tensor::from_slice(&[a]) * tch::Tensor::from_slice(&[b])).double_value(&[0])
        };
        // The first product has a subnormal result, and the second a subnormal operand.
        let are_zero = || [product(1e-20, 1e-20) == 0.0, product(1e-40, 1e20) == 0.0];
        let work = |found: &mut [bool; 2], _| {
            *found = are_zero();
            Ok::<_, ()>(())
        };
        assert_eq!(fold_with_threads(3, 3, || [false; 2], work).unwrap(), [[true; 2]; 3]);
        assert_eq!(are_zero(), [false; 2]);
    }

    #[test]
    fn guide_states_the_memory_per_extra_thread() {
        let guide = include_str!("../../../docs/reference/node/daemon.md");
        let guide = guide.split_whitespace().collect::<Vec<_>>().join(" ");
        let sentence = format!(
            "training threads beyond the first take {BYTES_PER_COORDINATE} bytes per parameter"
        );
        assert!(guide.contains(&sentence), "{sentence}");
    }

    #[test]
    fn sum_vectors_adds_elementwise() {
        let parts = |count: usize| (0..count).map(|i| vec![1.0, 2.0, i as f64]).collect::<Vec<_>>();
        assert_eq!(sum_vectors(parts(1)), [1.0, 2.0, 0.0]);
        assert_eq!(sum_vectors(parts(4)), [4.0, 8.0, 6.0]);
        assert_eq!(sum_vectors(parts(7)), [7.0, 14.0, 21.0]);
        assert!(sum_vectors(Vec::new()).is_empty());
    }
}
