//! Loops over all parameters of a model, for the crates that development builds do not optimise.
//!
//! Inlining would compile a loop in its caller's crate, where it takes ten times as long.

/// Whether no value is NaN or infinite.
#[inline(never)]
#[must_use]
pub fn are_finite(values: &[f32]) -> bool {
    // Without an early exit, the loop is vectorised.
    values.iter().fold(true, |all, value| all & value.is_finite())
}

/// Returns `old - new` without rounding.
#[inline(never)]
#[must_use]
pub fn subtract(old: &[f32], new: &[f32]) -> Vec<f64> {
    old.iter().zip(new).map(|(old, new)| f64::from(*old) - f64::from(*new)).collect()
}

/// Adds `values` to `total`, element by element.
#[inline(never)]
pub fn add(total: &mut [i64], values: &[i64]) {
    total.iter_mut().zip(values).for_each(|(total, value)| *total += value);
}

/// Reads little-endian numbers.
#[inline(never)]
#[must_use]
pub fn read_floats(bytes: &[u8]) -> Vec<f32> {
    bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect()
}

/// Inverts [`read_floats`].
#[inline(never)]
#[must_use]
pub fn write_floats(values: &[f32]) -> Vec<u8> {
    Vec::from_iter(values.iter().map(|value| value.to_le_bytes())).into_flattened()
}
