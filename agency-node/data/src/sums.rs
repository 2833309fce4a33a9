//! Summation order and valid clip norms for a trainer's sums over the privacy units of a dataset.
//!
//! All trainers use this scheme, so that one rounding-error bound covers them all.

/// Maximum rows in a microbatch, which is summed before it is added to the total. Tensor libraries receive every
/// microbatch with exactly this many rows, padded with rows that contribute exact zeros, so that no kernel sees a shape
/// that depends on the sample size.
pub const MICROBATCH: usize = 256;

/// Maximum rows in one partial sum, a multiple of the microbatch size. A node then adds up the partial sums, so that
/// memory and the length of addition chains grow more slowly than the table.
pub const SUM_GROUP_ROWS: usize = 16 * MICROBATCH;

/// Returns how many rows a trainer receives at once, if the arrays of each have this many elements. The result is a power
/// of two, and no smaller than a network's default microbatch, so that the trainer adds no padding.
#[must_use]
pub fn rows_per_call(array_elements: usize) -> usize {
    const ELEMENTS_PER_CALL: usize = 1 << 24;
    1 << (ELEMENTS_PER_CALL / array_elements.max(1)).clamp(32, SUM_GROUP_ROWS).ilog2()
}

/// Maximum number of records in one call of a trainer.
pub const MAX_RECORDS: usize = 1 << 26;

/// The error for a clip norm outside the supported range.
#[derive(Debug, Clone, Copy, PartialEq, thiserror::Error)]
#[error("clip norm {found}: must lie between 1e-30 and 1e30")]
pub struct ClipNormError {
    /// The clip norm given.
    pub found: f64,
}

/// Accepts a clip norm within `1e-30..=1e30`, far from where f64 products of f32 values round to zero or
/// overflow.
///
/// # Errors
/// [`ClipNormError`].
pub fn check_clip_norm(clip_norm: f64) -> Result<(), ClipNormError> {
    if (1e-30..=1e30).contains(&clip_norm) {
        Ok(())
    } else {
        Err(ClipNormError { found: clip_norm })
    }
}
