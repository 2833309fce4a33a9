//! Scales an embedding to a fixed L2 norm, so that the same hyperparameters suit every encoder.
//!
//! The scaling reads one record only, and so costs no privacy. This module must not depend on the other sections.

use crate::validation::{SpecError, require};

/// The default L2 norm of an embedding. It is well above 1, the input of the bias, so that the bias takes little of a
/// clipped gradient.
pub const DEFAULT_EMBEDDING_NORM: f64 = 4.0;

/// Scales `values` to the L2 norm `norm`. A vector of zeros stays as it is, and one with a value that is not finite
/// keeps such a value.
pub fn scale_to_norm(values: &mut [f32], norm: f64) {
    // The squares of 32-bit floats neither overflow nor vanish in 64 bits.
    let found = values.iter().map(|value| f64::from(*value).powi(2)).sum::<f64>().sqrt();
    if found > 0.0 {
        let factor = norm / found;
        values.iter_mut().for_each(|value| *value = (f64::from(*value) * factor) as f32);
    }
}

/// Checks the norm in the setting `field`.
pub(crate) fn check_norm(field: &str, norm: f64) -> Result<(), SpecError> {
    require((0.01..=100.0).contains(&norm), field, "the norm must be between 0.01 and 100")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scaled(mut values: [f32; 2]) -> [f32; 2] {
        scale_to_norm(&mut values, 10.0);
        values
    }

    #[test]
    fn the_result_does_not_depend_on_the_scale() {
        for scale in [1.0, 0.5_f32.powi(120), 2.0_f32.powi(120)] {
            assert_eq!(scaled([3.0 * scale, -4.0 * scale]), [6.0, -8.0]);
        }
        assert_eq!(scaled([0.0; 2]), [0.0; 2]);
        assert!([f32::NAN, f32::INFINITY].iter().all(|bad| scaled([*bad, 1.0])[0].is_nan()));
    }
}
