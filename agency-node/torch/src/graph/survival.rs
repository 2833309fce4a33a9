//! The survival loss of a network that outputs one log hazard per interval.
//!
//! The likelihood is that of [`tributary_training::survival::cox`], record by record.

use tch::{Kind, Tensor};
use tributary_training::survival::follow_up::Intervals;

use super::elementwise::apply_padded;
use crate::private::PerSampleError;

/// Returns each record's observed fraction of every interval, and its one-hot event indicator, both
/// `[rows, intervals]`.
pub(super) fn exposures_and_events(labels: &[f32], intervals: &Intervals) -> [Vec<f32>; 2] {
    let count = intervals.count();
    let value_count = labels.len() * count;
    let (mut exposures, mut events) = (Vec::with_capacity(value_count), vec![0.0; value_count]);
    for (row, label) in labels.iter().enumerate() {
        if let Some(follow_up) = intervals.follow_up(*label) {
            exposures.extend(follow_up.exposures().take(count).map(|share| share as f32));
            let event = follow_up.event.map(|event| row * count + event);
            if let Some(event) = event.and_then(|event| events.get_mut(event)) {
                *event = 1.0;
            }
        }
        exposures.resize((row + 1) * count, 0.0);
    }
    [exposures, events]
}

/// Returns the losses `[B]` of `B` rows, from log hazards, exposures and event indicators, each `[B, intervals]`.
pub(super) fn losses(
    log_hazards: &Tensor,
    exposures: &Tensor,
    events: &Tensor,
) -> Result<Tensor, PerSampleError> {
    // Mask unobserved intervals, so that even an infinite hazard there has no effect.
    let masked_log_hazards = |mask: &Tensor| log_hazards.f_where_scalarother(&mask.f_gt(0.0)?, 0.0);
    let expected_events =
        apply_padded(&masked_log_hazards(exposures)?, Tensor::f_exp)?.f_mul(exposures)?;
    let loss = expected_events.f_sub(&masked_log_hazards(events)?.f_mul(events)?)?;
    Ok(loss.f_sum_dim_intlist(1, false, None::<Kind>)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losses_match_the_reference_survival_likelihood() {
        let intervals = Intervals::new(&[1.0, 3.0, 4.0]).unwrap();
        // A label is the event time, or the negated censoring time.
        let labels = [0.5f32, -0.5, 2.5, -3.0, 9.0, -0.0, f32::NAN];
        let log_hazards = [0.3f32, -0.7, 1.1];
        let targets = exposures_and_events(&labels, &intervals)
            .map(|values| Tensor::from_slice(&values).view([labels.len() as i64, 3]));
        let log_hazards_per_row =
            Tensor::from_slice(&log_hazards).expand([labels.len() as i64, 3], false);
        let found =
            Vec::<f32>::try_from(losses(&log_hazards_per_row, &targets[0], &targets[1]).unwrap())
                .unwrap();
        for (label, found) in labels.iter().zip(found) {
            let mut reference = tributary_training::EventLosses::default();
            if label.is_finite() {
                intervals.add_loss(&log_hazards.map(f64::from), *label, &mut reference);
            }
            assert!(
                (f64::from(found) - reference.nats).abs() < 1e-6,
                "{label}: {found} {reference:?}"
            );
        }
    }
}
