//! Divides the units of a sum among threads.

use std::num::NonZeroUsize;
use std::ops::Range;

/// Units that are computed together, so that their gradients and leaves stay in the processor's cache.
pub(super) const BLOCK: usize = 1 << 12;

/// The results of `compute` for consecutive ranges that cover `0..units`, in order; one result for no units. A single range is
/// computed on the calling thread.
pub(super) fn map_ranges<T: Send>(
    units: usize,
    threads: NonZeroUsize,
    compute: impl Fn(Range<usize>) -> T + Sync,
) -> Vec<T> {
    let part = units.div_ceil(threads.get()).max(1).next_multiple_of(BLOCK);
    if part >= units {
        return vec![compute(0..units)];
    }
    std::thread::scope(|scope| {
        let compute = &compute;
        let ranges = (0..units).step_by(part).map(|from| from..(from + part).min(units));
        let parts: Vec<_> = ranges.map(|range| scope.spawn(move || compute(range))).collect();
        let results = parts.into_iter().map(|part| part.join());
        results
            .map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// A range in pieces of at most [`BLOCK`].
pub(super) fn blocks(range: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    let end = range.end;
    range.step_by(BLOCK).map(move |start| start..(start + BLOCK).min(end))
}
