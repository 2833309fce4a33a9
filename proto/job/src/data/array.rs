//! The rules for the shape and bounds of an array, which jobs and dataset cards share.
//!
//! This module must not depend on the other sections.

use crate::validation::{SpecError, require};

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

/// Checks the shape and the bounds of an array, which a job or a dataset card describes in `field`.
pub fn check_array(field: &str, shape: &[u32], min: f64, max: f64) -> Result<(), SpecError> {
    let problem = format!("shape may have at most {MAX_ARRAY_DIMENSIONS} dimensions");
    require(shape.len() <= MAX_ARRAY_DIMENSIONS, field, problem)?;
    let problem = format!(
        "shape must have between 1 and {MAX_ARRAY_ELEMENTS} elements: crop, resample or tile larger arrays"
    );
    require((1..=MAX_ARRAY_ELEMENTS).contains(&count_elements(shape)), field, problem)?;
    // Models read the elements as 32-bit floats.
    let (min, max) = (min as f32, max as f32);
    let is_range = min.is_finite() && max.is_finite() && min < max;
    require(is_range, field, "needs bounds with min < max, both finite as 32-bit floats")
}
