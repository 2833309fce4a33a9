//! The proportional hazards family, for tabular time-to-event data. Trainers implement the computation.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Family, Memory, TrainedBy};
use crate::data::DataSpec;
use crate::family::layout::OutputLayer;
use crate::family::layout::{Initial, ParameterLayout};
use crate::validation::{SpecError, require};

/// Maximum number of time intervals.
pub const MAX_INTERVALS: usize = 256;

/// Proportional hazards (Cox 1972) for times to an event, in the piecewise-exponential form (Holford 1980; Friedman
/// 1982): the baseline hazard is constant within each interval, and one record's loss is a Poisson loss that depends on
/// that record alone. Its coefficients approximate those of Cox's partial likelihood, more closely with finer
/// intervals. Needs `data.label.duration`. Tensors: `coefficients.weight` `[1, features]`, log hazard ratios;
/// `baseline.log_hazard` `[intervals]`, log of the baseline's cumulative hazard over each interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Cox {
    /// Increasing end points of the time intervals, in the unit of the durations. The first interval starts at 0, and
    /// records are censored at the last end point.
    pub intervals: Vec<f64>,
}

impl Family for Cox {
    fn name(&self) -> &'static str {
        "cox"
    }

    fn validate(&self) -> Result<(), SpecError> {
        check_intervals(&self.intervals)
    }

    /// Checks that the data has a duration column.
    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        super::check_no_text(data, self.name(), "columns")?;
        let problem = "is missing: family \"cox\" needs the column with each record's follow-up time, in addition to the event \
         column";
        require(data.label.duration.is_some(), "data.label.duration", problem)
    }

    fn is_time_to_event(&self) -> bool {
        true
    }

    fn intervals(&self) -> &[f64] {
        &self.intervals
    }

    fn parameters(&self, inputs: u64, _: u64) -> Option<u64> {
        inputs.checked_add(self.intervals.len() as u64)
    }

    /// `coefficients.weight` `[1, inputs]` starts at zero, so all records have the same hazard. `baseline.log_hazard`
    /// `[intervals]` starts at -2, about one event per seven records in each interval, which keeps the first gradient
    /// steps small even with many intervals.
    fn layout(&self, inputs: usize, _: usize) -> ParameterLayout {
        let mut layout = ParameterLayout::empty();
        let intervals = vec![self.intervals.len()];
        layout.push("coefficients.weight".into(), vec![1, inputs], inputs, Initial::Constant(0.0));
        layout.push("baseline.log_hazard".into(), intervals, 1, Initial::Constant(-2.0));
        layout
    }

    fn output_layer(&self, data: &DataSpec) -> Option<OutputLayer> {
        let inputs = data.input_width();
        let baseline = inputs..inputs + self.intervals.len();
        Some(OutputLayer::Hazards { coefficients: 0..inputs, baseline })
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Cox(self)
    }

    /// The trainer processes one record at a time, so it needs no microbatch memory.
    fn memory(&self, _: &DataSpec) -> Memory {
        Memory::from_microbatch(0)
    }

    fn describe(&self, _: usize) -> String {
        format!(
            "proportional hazards over {} intervals: how much each feature raises or lowers the rate of \
             an event",
            self.intervals.len()
        )
    }
}

/// Checks that the interval end points are positive, finite and strictly increasing, also after conversion to `f32`.
pub(super) fn check_intervals(intervals: &[f64]) -> Result<(), SpecError> {
    let refuse = |problem: String| Err(SpecError::new("model.intervals", problem));
    if intervals.is_empty() || intervals.len() > MAX_INTERVALS {
        return refuse(format!(
            "has {} end points; the number must be between 1 and {MAX_INTERVALS}",
            intervals.len()
        ));
    }
    let mut previous_end = 0.0;
    for (number, end) in (1..).zip(intervals) {
        if !(*end > 0.0 && *end <= 1e30) {
            return refuse(format!(
                "end point {number} is {end}: must be above 0 and at most 1e30"
            ));
        }
        // Trainers compare durations with the end points in `f32`.
        if (*end as f32) <= (previous_end as f32) {
            return refuse(format!(
                "end point {number} is {end} after {previous_end}: end points must be strictly increasing"
            ));
        }
        previous_end = *end;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{FeatureSpec, LabelSpec, Transform};

    fn cox(intervals: &[f64]) -> Cox {
        Cox { intervals: intervals.to_vec() }
    }

    #[test]
    fn interval_ends_must_be_positive_and_increasing() {
        assert!(cox(&[1.0]).validate().is_ok());
        assert!(cox(&[0.5, 1.0, 12.0]).validate().is_ok());
        for (invalid, expected) in [
            (&[][..], "between 1 and 256"),
            (&[0.0, 1.0], "end point 1 is 0: must be above 0"),
            (&[1.0, f64::NAN], "end point 2 is NaN"),
            (&[1.0, f64::INFINITY], "end point 2 is inf"),
            (&[1.0, 3.0, 2.0], "end point 3 is 2 after 3"),
            (&[1.0, 1.0], "end points must be strictly increasing"),
            (&[1.0, 1.0 + 1e-12], "end points must be strictly increasing"),
        ] {
            let error = cox(invalid).validate().unwrap_err();
            assert_eq!(error.field, "model.intervals");
            assert!(error.problem.contains(expected), "{invalid:?}: {error}");
        }
        assert!(cox(&[1.0; 257]).validate().is_err());
    }

    #[test]
    fn durations_are_needed() {
        let features = vec![FeatureSpec::numeric("x", 0.0, 1.0, Transform::Identity)];
        let mut data = DataSpec::new(LabelSpec::binary("died", "1", "0"), features);
        let cox = cox(&[1.0]);
        assert_eq!(cox.validate_for(&data).unwrap_err().field, "data.label.duration");
        data.label.duration = Some("months".into());
        assert!(cox.validate_for(&data).is_ok());
    }

    #[test]
    fn layout_has_a_coefficient_per_feature_and_a_hazard_per_interval() {
        let cox = cox(&[1.0, 2.0, 5.0]);
        let layout = cox.layout(4, 1);
        assert_eq!(layout.total(), 7);
        assert_eq!(cox.parameters(4, 1), Some(7));
        assert_eq!(layout.tensors()[1].name, "baseline.log_hazard");
        assert_eq!(layout.initial_parameters(3), [0.0, 0.0, 0.0, 0.0, -2.0, -2.0, -2.0]);
    }
}
