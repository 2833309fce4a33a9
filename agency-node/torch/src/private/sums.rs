//! Accumulates gradients over privacy units in one flat f64 vector, with the trainable parameters in order.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{ParameterId, Parameters};

/// A flat gradient sum, with the index range of each trainable parameter tensor.
#[derive(Debug)]
pub(crate) struct Sums {
    values: Vec<f64>,
    ranges: BTreeMap<ParameterId, Range<usize>>,
}

impl Sums {
    pub(crate) fn zeros(parameters: &Parameters) -> Self {
        let mut end = 0;
        let mut next_range = |(id, _, value): (ParameterId, &str, &tch::Tensor)| {
            let start = end;
            end += value.numel();
            (id, start..end)
        };
        let ranges = parameters.trainable().map(&mut next_range).collect();
        Self { values: vec![0.0; end], ranges }
    }

    /// Returns a parameter's slice, which is empty if the parameter is frozen.
    pub(crate) fn slice_mut(&mut self, id: ParameterId) -> &mut [f64] {
        let range = self.ranges.get(&id).cloned().unwrap_or_default();
        self.values.get_mut(range).unwrap_or_default()
    }

    pub(crate) fn into_flat(self) -> Vec<f64> {
        self.values
    }
}
