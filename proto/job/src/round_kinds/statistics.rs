//! The statistics round, which sums the count, values and squares of each feature that is to be standardised, to derive
//! the normalisation. `u` denotes a feature value scaled to `[-1, 1]` by its public bounds. The round also counts rows:
//! see [`RowCountPlan`].

use tributary_dp::{ReleaseParameters, Unit};
use tributary_secagg::Lanes;

use super::outline::{PlanInputs, PlanResult};
use super::{Operation, OperationKind, Round, StateAccess};
use crate::model::state::{ModelState, Normalisation};
use crate::model::word_weights::TEXT_SQUARED_NORM;
use crate::plan::row_counts::RowCountPlan;
use crate::plan::{OperationPlan, Plan};
use crate::spec::JobSpec;

/// The most columns that a warning names. A table of pixels has thousands.
const MAX_NAMED_COLUMNS: usize = 10;

/// A low but plausible variance of `u` for well-chosen bounds: a standard deviation of 0.1 times the width of the
/// bounds, so `(0.1 * 2)^2`. The ratio of standard deviation to width is 0.29 for a uniform distribution, and 0.125 for
/// a normal one with bounds at four standard deviations. The warning about an unmeasurable variance blames the noise if
/// the noise floor (the smallest measurable variance) exceeds this constant, and otherwise blames wide bounds.
const MIN_TYPICAL_VARIANCE: f64 = 0.04;

/// The factor on the noise of a round that only counts rows. The default noise spends up to a tenth of the job's budget;
/// with this factor the round spends at most 5.5 %, which adds less than 3 % to the training noise.
const ACCOUNT_ONLY_NOISE: f64 = 1.35;

pub(super) struct Statistics;

impl OperationKind for Statistics {
    /// A record contributes (present, u, u^2) per feature, where `present` is 0 or 1 and |u| <= 1, so its norm is at
    /// most `sqrt(3 * features)`. A text of hashed words counts as one feature. Clipping or averaging keeps the contribution of a person or an agency within the same
    /// bound.
    fn plan(&self, job: &PlanInputs<'_>) -> Option<PlanResult> {
        let job = &PlanInputs { version: job.statistics_version, ..*job };
        let moments = job.spec.data.numeric_count() * 3;
        let texts = job.spec.data.words().count() as f64;
        let own_shape =
            (moments + job.spec.data.bucket_count(), moments as f64 + TEXT_SQUARED_NORM * texts);
        let forest_shape = job.forest_grower.map(|grower| grower.statistics_shape());
        let (dimension, squared_norm) = forest_shape.unwrap_or(own_shape);
        let (dimension, norm) =
            if job.is_continuation { (0, 0.0) } else { (dimension, squared_norm.sqrt()) };
        let mut noise = job.spec.privacy.statistics_noise_multiplier;
        let row_counts = RowCountPlan::new(job.spec, job.version, dimension, norm, job.records);
        let parameters = match &row_counts {
            None => job.wide_parameters(dimension, norm, noise),
            Some(counts) => {
                if dimension == 0 && counts.size_weight.is_none() {
                    noise *= ACCOUNT_ONLY_NOISE;
                }
                ReleaseParameters {
                    room: Some(counts.max_weight() * job.max_records as f64),
                    ..job.wide_parameters(dimension + counts.count_len(), counts.norm(), noise)
                }
            }
        };
        // For tree models, the statistics become part of the model, so held-out records are excluded.
        let holdout = job.forest_grower.and(job.spec.evaluation).map_or(0.0, |e| e.holdout);
        job.schedule.statistics.then(|| {
            let plan = job.plan_measurement(
                Operation::Statistics,
                job.adapt_to_cohort(parameters),
                job.max_attempts.into(),
                1.0,
            )?;
            Ok(OperationPlan { holdout, row_counts, ..plan })
        })
    }

    fn state_access(&self, plan: &Plan) -> StateAccess {
        if plan.forest_grower.is_some() || sets_biases(plan) {
            StateAccess::Whole
        } else {
            StateAccess::Outline
        }
    }

    fn apply(&self, round: &Round<'_>, next: &mut ModelState) {
        let operation = round.operation;
        next.row_counts = round.plan.row_counts_in(round.sum);
        let sum = operation.statistics_in(round.sum);
        if sum.is_empty() {
            next.completed += 1;
            return;
        }
        let counts: Vec<f64> = sum.iter().map(|v| *v as f64 / operation.scale()).collect();
        if let Some(grower) = &round.plan.forest_grower {
            let noise = operation.noise_in_units(round.survivors);
            let moments = grower.apply_statistics(&mut next.parameters, &counts, noise);
            let noise_model = operation.statistics_noise(round.survivors);
            next.normalisation = Normalisation::from_sums(moments, noise_model);
            next.completed += 1;
            return;
        }
        let noise = operation.statistics_noise(round.survivors);
        next.normalisation = Normalisation::from_statistics(&round.spec.data, &counts, noise);
        if sets_biases(round.plan) {
            round.plan.set_initial_biases(round.spec, next);
        }
        next.completed += 1;
    }
}

fn sets_biases(plan: &Plan) -> bool {
    plan.row_count_plan().is_some_and(|(_, counts)| counts.sets_biases)
}

impl OperationPlan {
    /// Returns a statistics round's sum without its counts of rows.
    fn statistics_in<'a>(&self, sum: &'a [i64]) -> &'a [i64] {
        self.row_counts.as_ref().and_then(|counts| sum.get(..counts.statistics_len)).unwrap_or(sum)
    }

    /// Returns warnings about standardised columns whose variance is not measurable, because of noise or of bounds that
    /// are too wide. Empty for rounds that standardise nothing.
    pub(crate) fn variance_warnings(
        &self,
        spec: &JobSpec,
        sum: &Lanes,
        survivors: usize,
    ) -> Vec<String> {
        if self.operation != Operation::Statistics || spec.model.family().forest().is_some() {
            return Vec::new();
        }
        let values = self.from_lanes(sum);
        let moments = self.statistics_in(&values).iter().take(3 * spec.data.numeric_count());
        let values: Vec<f64> = moments.map(|v| *v as f64 / self.scale()).collect();
        let below_noise =
            Normalisation::features_below_noise(&values, self.statistics_noise(survivors));
        // In the sum, a standardised label comes after the features. It gets its own warning.
        let (total, standardised_label_count) =
            (spec.data.numeric_count(), spec.data.label.standardised().count());
        let features = total.saturating_sub(standardised_label_count);
        let columns: Vec<&str> = spec.data.standardised().take(features).collect();
        let names = |by_noise: bool| {
            let affected =
                below_noise.iter().filter(|(_, floor)| (*floor > MIN_TYPICAL_VARIANCE) == by_noise);
            let names: Vec<&str> =
                affected.filter_map(|(at, _)| columns.get(*at).copied()).collect();
            let (named, rest) = names.split_at(names.len().min(MAX_NAMED_COLUMNS));
            let rest = if rest.is_empty() {
                String::new()
            } else {
                format!(" and {} more columns", rest.len())
            };
            (!named.is_empty()).then(|| named.join(", ") + &rest)
        };
        let units = match self.unit {
            Unit::Record => "records",
            Unit::Person => "people",
            Unit::Silo => "agencies",
        };
        let noise_warning = names(true).map(|names| {
            format!(
                "noise dominates the estimated variance of {names}, so standardisation may scale these columns down \
                 too much: use more {units}, narrower bounds or a lower privacy.statistics_noise_multiplier, or set \
                 scaling = \"unit\" to scale by the bounds alone"
            )
        });
        let wide_bounds_warning = names(false).map(|names| {
            format!(
                "the values of {names} lie so close together within their bounds that their variance cannot be \
                 measured, so standardisation may scale these columns down too much: narrow the bounds, or leave out \
                 a constant column"
            )
        });
        let label = below_noise.iter().any(|(at, _)| *at == features).then(|| {
            format!(
                "the variance of {} cannot be measured, because it is too small relative to its bounds, so the model \
                 learns more slowly: narrow the bounds of the label, or use more {units}",
                spec.data.label.column
            )
        });
        noise_warning.into_iter().chain(wide_bounds_warning).chain(label).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;
    use crate::plan::tests::JOB;
    use crate::version::Version;

    /// The warnings for five agencies with `records` records each, half at `u` and half at `-u`.
    fn warnings(records: u64, u: f64) -> Vec<String> {
        let spec = JobSpec::from_toml(JOB).unwrap();
        let plan =
            Plan::derive(&spec, &[records; 5], Version::new(9).unwrap().into(), false, [0; 32])
                .unwrap();
        let operation = plan.for_operation(Operation::Statistics).unwrap();
        let total = 5.0 * records as f64;
        let sum = [total, 0.0, total * u * u].map(|value| (value * operation.scale()) as i64);
        operation.variance_warnings(&spec, &operation.to_lanes(&sum), 5)
    }

    #[test]
    fn variance_warning_distinguishes_noise_from_wide_bounds() {
        let noisy = warnings(100, 0.3).join(" ");
        assert!(noisy.starts_with("noise dominates the estimated variance of x,"), "{noisy}");
        assert!(noisy.contains("more records") && !noisy.contains("close together"), "{noisy}");
        assert!(warnings(100_000, 0.3).is_empty());
        let narrow = warnings(100_000, 0.001).join(" ");
        assert!(narrow.starts_with("the values of x lie so close together"), "{narrow}");
    }
}
