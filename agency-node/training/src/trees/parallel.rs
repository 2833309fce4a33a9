//! Divides the privacy units of a sum among threads.

use std::num::NonZeroUsize;
use std::ops::Range;

/// Number of privacy units that are computed together, so that their gradients and leaves stay in the processor's
/// cache.
pub(super) const UNITS_PER_BLOCK: usize = 1 << 12;

/// Splits `0..units` into consecutive ranges, runs `compute` on them in parallel, and returns the results in order. If
/// `units` is 0, there is one empty range. If there is only one range, it is computed on the calling thread.
pub(super) fn map_ranges<T: Send>(
    units: usize,
    threads: NonZeroUsize,
    compute: impl Fn(Range<usize>) -> T + Sync,
) -> Vec<T> {
    let units_per_thread = units.div_ceil(threads.get()).max(1).next_multiple_of(UNITS_PER_BLOCK);
    if units_per_thread >= units {
        return vec![compute(0..units)];
    }
    std::thread::scope(|scope| {
        let compute = &compute;
        let ranges = (0..units)
            .step_by(units_per_thread)
            .map(|from| from..(from + units_per_thread).min(units));
        let parts: Vec<_> = ranges.map(|range| scope.spawn(move || compute(range))).collect();
        let results = parts.into_iter().map(|part| part.join());
        results
            .map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Splits a range into subranges of at most [`UNITS_PER_BLOCK`] privacy units.
pub(super) fn blocks(range: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    let end = range.end;
    range.step_by(UNITS_PER_BLOCK).map(move |start| start..(start + UNITS_PER_BLOCK).min(end))
}
