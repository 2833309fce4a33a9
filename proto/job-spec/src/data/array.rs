//! The rules for the shape and bounds of an array, which jobs and dataset cards share.
//!
//! This module must not depend on the other sections.

pub use tributary_value::array::{
    MAX_ARRAY_DIMENSIONS, MAX_ARRAY_ELEMENTS, PICTURE, count_elements,
};

use crate::validation::{SpecError, require};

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
