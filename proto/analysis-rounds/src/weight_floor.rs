//! The lower limit on the weights of rows, which keeps their products away from subnormal numbers.
//!
//! Processors are many times slower on such numbers, so a derived weight could otherwise make chosen rows slow. A raised
//! weight stays within its bounds, so no sensitivity changes.

use crate::Context;

/// The smallest positive weight, as a fraction of the upper bound and therefore at least that fraction of the mean. Its
/// fourth power is a normal number, and noise hides far larger weights.
const MIN_RELATIVE_WEIGHT: f64 = 1e-50;

/// The smallest positive weight that an analysis uses.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct WeightFloor(f64);

impl WeightFloor {
    /// Returns the floor of a weight column with this upper bound. Only noisy analyses of manifest version 14 and later
    /// have one.
    pub fn new(upper_bound: f64, context: &Context) -> Self {
        let applies = context.methods.floors_weights() && !context.is_exact;
        Self(if applies { MIN_RELATIVE_WEIGHT * upper_bound } else { 0.0 })
    }

    /// Raises a positive weight to the floor.
    #[inline]
    pub fn raise(self, weight: f64) -> f64 {
        if weight > 0.0 { weight.max(self.0) } else { weight }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Methods;

    #[test]
    fn only_tiny_positive_weights_of_noisy_analyses_change() {
        let raised = |methods, is_exact| {
            let (variables, agencies) = Default::default();
            let context =
                Context { variables, agencies, records_per_person: None, is_exact, methods };
            [0.0, 1e-125, 0.5].map(|weight| WeightFloor::new(1.0, &context).raise(weight))
        };
        assert_eq!(raised(Methods::Version14, false), [0.0, 1e-50, 0.5]);
        assert_eq!(raised(Methods::Version14, true), [0.0, 1e-125, 0.5]);
        assert_eq!(raised(Methods::default(), false), [0.0, 1e-125, 0.5]);
    }
}
