//! Compares the parameters of models without copying them, because they may occupy gigabytes.

/// Returns whether two parameter vectors are bit-identical. Unlike with `==`, 0.0 differs from -0.0 and a NaN equals
/// itself.
#[must_use]
pub fn have_same_bits(first: &[f32], second: &[f32]) -> bool {
    first.len() == second.len() && first.iter().zip(second).all(|(a, b)| a.to_bits() == b.to_bits())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_and_lengths_are_compared() {
        assert!(have_same_bits(&[1.0, f32::NAN], &[1.0, f32::NAN]));
        assert!(!have_same_bits(&[1.0, 0.0], &[1.0, -0.0]));
        assert!(!have_same_bits(&[1.0], &[1.0, 2.0]));
    }
}
