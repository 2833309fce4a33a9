//! The limits of an array in a cell, and the columns that hold pictures. File readers, cards and jobs share them.

/// The column of a folder's pictures. Its arrays have the shape `[channels, height, width]`, and values from 0 to 255.
pub const PICTURE: &str = "picture";

/// Maximum number of elements in all arrays of one record. Below it, a node's policy limits the memory of a job.
pub const MAX_ARRAY_ELEMENTS: usize = 1 << 26;

/// Maximum number of an array's dimensions.
pub const MAX_ARRAY_DIMENSIONS: usize = 8;

/// Returns the number of elements in an array of this shape, which is 1 for the shape `[]`.
#[must_use]
pub fn count_elements(shape: &[u32]) -> usize {
    shape.iter().fold(1, |count, size| count.saturating_mul(*size as usize))
}

/// Returns the number in `p0`, `p1` and so on, the columns in which jobs up to release 0.6.0 read a folder's pictures.
#[must_use]
pub fn pixel_index(column: &str) -> Option<usize> {
    let digits = column.strip_prefix('p')?;
    digits.parse().ok().filter(|index: &usize| index.to_string() == digits)
}
