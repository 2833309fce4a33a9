//! Scales numbers to model inputs by their public bounds, and inverts that scaling.

use super::{FeatureSpec, Transform};

/// The scale of a column of numbers.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Scale {
    min: f64,
    max: f64,
    transform: Transform,
    centred: bool,
    /// With transform t, `low` is `t(min)` and `width` is `t(max) - t(min)`.
    low: f64,
    width: f64,
}

impl Scale {
    /// Creates a scale that maps `[min, max]` to `[-1, 1]` if `centred`, and otherwise to `[0, 1]`. Returns `None`
    /// unless the transformed bounds have a positive, finite width.
    #[must_use]
    pub fn new((min, max): (f64, f64), transform: Transform, centred: bool) -> Option<Self> {
        let low = transformed(transform, min);
        let width = transformed(transform, max) - low;
        let fits = width.is_finite() && width > 0.0;
        fits.then_some(Self { min, max, transform, centred, low, width })
    }

    /// Returns a feature's scale; `None` for a category, a vector or an array, or if [`Self::new`] rejects the feature's bounds.
    #[must_use]
    pub fn from_feature(feature: &FeatureSpec) -> Option<Self> {
        match *feature {
            FeatureSpec::Numeric { min, max, transform, .. } => {
                Self::new((min, max), transform, true)
            }
            FeatureSpec::Block { min, max, .. } => {
                Self::new((min, max), Transform::Identity, false)
            }
            FeatureSpec::Category { .. }
            | FeatureSpec::Vector { .. }
            | FeatureSpec::Words { .. }
            | FeatureSpec::Array { .. } => None,
        }
    }

    /// Whether a number is within the bounds.
    #[inline]
    #[must_use]
    pub fn contains(&self, value: f64) -> bool {
        (self.min..=self.max).contains(&value)
    }

    /// Scales a value. With transform t and the clamped value x, the result is
    /// `v = (t(x) - t(min)) / (t(max) - t(min))`, or `2 v - 1` if centred. The result is clamped to `[0, 1]` or
    /// `[-1, 1]`, because rounding may push it out of that range.
    #[inline]
    #[must_use]
    pub fn apply(&self, value: f64) -> f32 {
        let t = transformed(self.transform, value.clamp(self.min, self.max));
        let v = (t - self.low) / self.width;
        if self.centred {
            (2.0 * v - 1.0).clamp(-1.0, 1.0) as f32
        } else {
            v.clamp(0.0, 1.0) as f32
        }
    }

    /// Returns the smallest value that scales to at least `input`, as an f32, the precision that other libraries use
    /// for feature values. Infinity if there is none.
    #[must_use]
    pub fn min_value_for(&self, input: f32) -> f32 {
        self.exact_min_value_for(input) as f32
    }

    /// As [`Self::min_value_for`], without rounding to 32 bits.
    #[must_use]
    pub fn exact_min_value_for(&self, input: f32) -> f64 {
        let reaches = |key: i64| self.apply(float_from_key(key)) >= input;
        let (mut low, mut high) = (key(f32::MIN.into()), key(f32::MAX.into()));
        if !reaches(high) {
            return f64::INFINITY;
        }
        while low < high {
            let middle = (i128::from(low) + i128::from(high)).div_euclid(2) as i64;
            if reaches(middle) { high = middle } else { low = middle + 1 }
        }
        float_from_key(low)
    }
}

fn transformed(transform: Transform, value: f64) -> f64 {
    match transform {
        Transform::Identity => value,
        Transform::Log1p => value.ln_1p(),
    }
}

/// Maps floats to integers, preserving their order.
fn key(value: f64) -> i64 {
    let bits = value.abs().to_bits() as i64;
    if value.is_sign_negative() { -bits } else { bits }
}

fn float_from_key(key: i64) -> f64 {
    let size = f64::from_bits(key.unsigned_abs());
    if key < 0 { -size } else { size }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A value of 0.7 that lies exactly on a tree's split threshold takes the same branch after the value and the
    /// threshold are rounded to f32.
    #[test]
    fn value_on_a_split_keeps_its_branch_in_f32() {
        let scale = Scale::new((0.0, 1.4), Transform::Identity, true).unwrap();
        let cell = 0.7;
        assert!(cell as f32 >= scale.min_value_for(scale.apply(cell)));
    }

    #[test]
    fn min_value_for_inverts_the_scaling() {
        for (bounds, transform) in [
            ((0.0, 100.0), Transform::Identity),
            ((-7.5, 2.0), Transform::Identity),
            ((0.0, 1e6), Transform::Log1p),
        ] {
            let scale = Scale::new(bounds, transform, true).unwrap();
            for input in [-0.99, -0.3, 0.0, 0.123_456_7, 0.9, 1.0] {
                let min_value = scale.min_value_for(input);
                // Rounding to f32 may have moved the result by one ulp.
                let (before, after) = (min_value.next_down().next_down(), min_value.next_up());
                assert!(scale.apply(after.into()) >= input, "{bounds:?} {input}: {min_value}");
                assert!(scale.apply(before.into()) < input, "{bounds:?} {input}: {min_value}");
            }
            // Every value scales to at least -1, and none scales to more than 1.
            assert_eq!(scale.min_value_for(-1.0), f32::MIN);
            assert_eq!(scale.min_value_for(1.5), f32::INFINITY);
        }
        assert!(Scale::new((3.0, 3.0), Transform::Identity, true).is_none());
    }
}
