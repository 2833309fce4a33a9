//! Accounts for gradient clipping in a record's influence on the model.
//!
//! Without hidden layers, a record's gradient is `(p - y) x`, where p is the prediction, y the label, and x the inputs
//! followed by a 1 for the bias. A clipped gradient's norm stays equal to the clip norm under small changes of the
//! model, so that record adds no curvature to the loss. All parties must derive the same bound on influence scores, so
//! this module uses only `+ - * / sqrt`, which round identically on every platform.

use tributary_dp::Unit;

use super::constants::{CLIPPED_SCORE_FACTOR, MAX_SCORE};
use super::inputs::AttributionInputs;
use crate::spec::JobSpec;
use crate::version::Version;

/// How training clips the records of a job.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Clipping {
    /// The clip norm at the end of training, which all parties derive from the plan and the model state.
    pub(super) norm: f64,
    /// Number of feature columns, before one-hot encoding.
    pub(super) features: usize,
}

impl Clipping {
    /// Returns `None` if the job's attribution ignores clipping.
    pub(super) fn from_inputs(spec: &JobSpec, inputs: &AttributionInputs<'_>) -> Option<Self> {
        let (norm, features) = (inputs.clip_norm, spec.data.features.len());
        accounts_for_clipping(spec, inputs.unit, inputs.version).then_some(Self { norm, features })
    }

    /// Returns the factor by which clipping scales a record's gradient; 1 if it is not clipped. `error` is the residual
    /// `p - y`, and `length` the norm of x with its trailing 1.
    pub(super) fn clip_factor(&self, error: f64, length: f64) -> f64 {
        (self.norm / (error.abs() * length)).min(1.0)
    }

    /// Returns the bound on a record's influence score, as a multiple of the root mean square score. Each feature adds
    /// about 1 to the squared norm of a record's inputs: a standardised number adds 1 on average, and a one-hot
    /// category exactly 1.
    pub(super) fn max_score(&self) -> f64 {
        let typical_norm = (1.0 + self.features as f64).sqrt();
        MAX_SCORE.min(CLIPPED_SCORE_FACTOR * self.norm / typical_norm)
    }
}

/// Whether attribution accounts for clipping. The manifest version must support it, and clipping must be computable
/// from one record: no hidden layers, and no joint clipping of a person's records.
pub(crate) fn accounts_for_clipping(spec: &JobSpec, unit: Unit, version: Version) -> bool {
    let layer = spec.model.family().last_layer(spec.data.input_width());
    let is_record_level_linear = layer.is_some_and(|layer| layer.is_whole) && unit == Unit::Record;
    is_record_level_linear && version.attribution_accounts_for_clipping()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Job;
    use crate::Manifest;
    use crate::fairness::tests::text;
    use crate::plan::tests::{job, manifest};

    #[test]
    fn clip_factor_scales_only_gradients_above_the_clip_norm() {
        let clipping = Clipping { norm: 1.0, features: 6 };
        // The gradients have the norms 2, 2, 0.5 and 0.
        for (error, length, expected) in
            [(0.8, 2.5, 0.5), (-0.8, 2.5, 0.5), (0.2, 2.5, 1.0), (0.0, 2.5, 1.0)]
        {
            let found = clipping.clip_factor(error, length);
            assert!((found - expected).abs() < 1e-12, "{error} {length}: {found}");
        }
    }

    #[test]
    fn score_bound_grows_with_the_clip_norm_up_to_max_score() {
        // The bound is `2 * norm / sqrt(1 + features)`. In the last case that is 2.27, which is capped at `MAX_SCORE`.
        for (norm, features, expected_bound) in [(1.0, 3, 1.0), (0.5, 3, 0.5), (3.0, 6, 1.5)] {
            assert_eq!(
                Clipping { norm, features }.max_score(),
                expected_bound,
                "{norm} {features}"
            );
        }
    }

    #[test]
    fn clipping_is_modelled_only_for_record_level_linear_models() {
        let linear = text("attribution = true\n")
            .replace("epsilon = 2.0", "noise_multiplier = 1.0")
            .replace("hidden = [4]", "hidden = []");
        let adaptive = linear.replace("clip_norm = 1.0", "clip_norm = 1.0\nadaptive_clip = {}");
        let persons = linear
            .replace("mode = \"record\"", "mode = \"person\"")
            .replace("[data]\n", "[data]\nperson_column = \"who\"\n");
        let clipping_for = |job: &Job, factor: Option<f64>| {
            let state = crate::ModelState {
                clip_factor: factor,
                kept_sums: Some(vec![Vec::new()]),
                ..job.initial_state()
            };
            Clipping::from_inputs(job.spec(), &job.plan().attribution_inputs(&state).unwrap())
        };
        assert_eq!(clipping_for(&job(&linear), None), Some(Clipping { norm: 1.0, features: 2 }));
        assert_eq!(
            clipping_for(&job(&adaptive), Some(0.5)),
            Some(Clipping { norm: 0.5, features: 2 })
        );
        let needs_clip_norm = [&linear, &adaptive].map(|text| job(text).attributes_by_clip_norm());
        assert_eq!(needs_clip_norm, [false, true]);
        for other in [text("attribution = true\n"), persons] {
            assert_eq!(clipping_for(&job(&other), None), None, "{other}");
        }
        // Attribution accounts for clipping only from manifest version 8 on.
        let version_7_job = Job::new(Manifest { version: 7, ..manifest(&linear) }).unwrap();
        assert_eq!(clipping_for(&version_7_job, None), None);
    }
}
