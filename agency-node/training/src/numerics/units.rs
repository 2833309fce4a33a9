//! Clip factors for the privacy units of a microbatch.
//!
//! This module is independent of the model's architecture and of how norms are computed.

use std::ops::Range;

use crate::batch::Batch;
use crate::numerics::clipping::Weighting;

/// The weight (clip factor) of each row of one microbatch.
#[derive(Debug, Clone, PartialEq)]
pub struct Weights {
    /// Weight of each row of the padded microbatch; a row with `None` (padding, or part of a unit with a non-finite
    /// gradient) must contribute exact zeros.
    pub rows: Vec<Option<f64>>,
    /// Number of units with a non-finite gradient.
    pub non_finite: usize,
    /// Number of units whose gradient is finite and was not clipped.
    pub unclipped: usize,
}

/// Computes the row weights of a microbatch. `squared_norms` holds each row's squared gradient norm, including padding
/// rows. `squared_sum` returns the squared norm of a multi-row unit's summed gradient.
///
/// # Errors
/// Returns any error from `squared_sum`.
pub fn weights<E>(
    batch: &Batch<'_>,
    weighting: Weighting,
    squared_norms: &[f64],
    mut squared_sum: impl FnMut(Range<usize>) -> Result<f64, E>,
) -> Result<Weights, E> {
    let mut out = Weights { rows: vec![None; squared_norms.len()], non_finite: 0, unclipped: 0 };
    for unit in batch.unit_ranges() {
        let norms = &squared_norms[unit.clone()];
        let factor = match norms {
            [one] => weighting.factor(*one),
            _ if norms.iter().any(|s| !s.is_finite()) => None,
            _ => weighting.factor_of_sum(squared_sum(unit.clone())?, norms),
        };
        out.non_finite += usize::from(factor.is_none());
        out.unclipped += usize::from(factor == Some(1.0));
        out.rows[unit].fill(factor);
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Rows;
    use crate::numerics::clipping::ClipNorm;

    #[test]
    fn rows_of_a_unit_share_one_weight_and_are_all_dropped_if_one_norm_is_not_finite() {
        let (values, labels) = ([0.0; 6], [0.0; 6]);
        let rows = Rows::new(&values, 1).unwrap();
        // The six records form four privacy units, of one, two, two and one records.
        let batch = Batch::with_units(rows, &labels, &[1, 2, 2, 1]).unwrap();
        let weighting = Weighting::Clip(ClipNorm::new(1.0).unwrap());
        // These are the squared gradient norms of six records and two padding rows.
        let norms = [0.25, 1.0, 1.0, f64::NAN, 1.0, 16.0, 7.0, f64::NAN];
        let mut requested_units = Vec::new();
        let found = weights(&batch, weighting, &norms, |unit| {
            requested_units.push(unit);
            Ok::<_, ()>(4.0)
        })
        .unwrap();
        assert_eq!(
            requested_units,
            std::slice::from_ref(&(1..3)),
            "the norm of the summed gradient is needed only for finite multi-row units"
        );
        assert_eq!(found.non_finite, 1);
        assert_eq!(found.rows[0], Some(1.0));
        assert_eq!(found.rows[1], found.rows[2]);
        assert!((found.rows[1].unwrap() - 0.5).abs() < 1e-8);
        assert_eq!(found.rows[3..5], [None, None]);
        assert!((found.rows[5].unwrap() - 0.25).abs() < 1e-8);
        assert_eq!(found.rows[6..], [None, None], "padding rows must have no weight");
        // An error from the callback is returned unchanged.
        assert_eq!(weights(&batch, weighting, &norms, |_| Err(9)), Err(9));
    }
}
