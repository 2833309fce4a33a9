//! Reads the count of privacy units from a training round's sum, and decides what a job does and says when it collapses.
//! The statistical test is in [`crate::model::recounts`].

mod labels;

use tributary_analysis_rounds::account::Fate;
use tributary_dp::Unit;

use super::Round;
use crate::model::recounts::{
    AcceptedCount, Collapse, CollapseTest, PooledMean, Recount, Recounts, TOLERATED_LOSS,
};
use crate::model::state::ModelState;
use crate::plan::Plan;
use crate::spec::JobSpec;

/// The number of a job's rounds that are discarded because they show a collapse. Later ones train the model, so that a job
/// can go on with fewer records.
const MAX_DISCARDED_ROUNDS: u32 = 3;

/// The statistics round's count of changed rows is added to that of unchanged rows from this many standard deviations on.
const MIN_CHANGE_DEVIATIONS: f64 = 5.0;

/// The margin of the one comparison with an evaluation's count, which chance exceeds in fewer than 1 of 1,000 jobs.
const EVALUATION_DEVIATIONS: f64 = 3.1;

/// Records the round's count in `next`, and returns whether the rest of the sum is to be applied. If not, `next` is
/// complete. Only the counts at the end of the round's sum are read, unless a stored job's sum is `unrotated`.
pub(crate) fn admit(round: &Round<'_>, unrotated: Option<&[f64]>, next: &mut ModelState) -> bool {
    let Round { plan, operation, state, sum, survivors, .. } = *round;
    let Some(planned) = &operation.recount else { return true };
    let counted = |from_end: usize| {
        let value = match unrotated {
            Some(values) => values.get(planned.index + planned.targets - from_end).copied(),
            None => {
                let after = usize::from(operation.count_scale().is_some());
                sum.iter().nth_back(after + from_end).map(|value| *value as f64)
            }
        };
        value.unwrap_or(0.0) / operation.scale()
    };
    if planned.targets > 0 {
        let per_label = planned.label_weight() * planned.clip_norm;
        let counts = Vec::from_iter((1..=planned.targets).rev().map(|at| counted(at) / per_label));
        labels::watch(round, &counts, operation.noise_in_units(survivors) / per_label, next);
    }
    let (rate, share) = (operation.sampling_rate(), 1.0 - operation.holdout);
    let test = plan.collapse_test();
    let first = first_count(round, test.split_variance).unwrap_or_default();
    let mut counts = state.read_recounts();
    // The variance of sampling depends on the number of units, which earlier rounds have estimated.
    let estimates =
        [counts.mean(), counts.mean().plus(first)].into_iter().filter_map(PooledMean::estimate);
    let bounds = estimates.map(|(mean, variance)| mean.max(0.0) + 2.0 * variance.sqrt());
    let units = bounds.reduce(f64::max).unwrap_or_else(|| planned.declared_total());
    let divisor = planned.weight * planned.clip_norm * rate * share;
    let noise = operation.noise_in_units(survivors) / divisor;
    let count = Recount {
        round: state.completed + 1,
        units: counted(0) / divisor,
        absent: planned.max_absent_units(survivors, units),
        variance: noise * noise + units * (1.0 - rate) / (rate * share),
    };
    let is_discarded = counts.add(count, &CollapseTest { first, ..test })
        && counts.collapses <= MAX_DISCARDED_ROUNDS;
    next.recounts = Some(counts.encode());
    if is_discarded {
        super::training::skip(plan, next);
    }
    !is_discarded
}

/// Returns the statistics round's count of used units. The row account's own total does not serve, because its arithmetic
/// need not give the same bits on every processor.
fn first_count(round: &Round<'_>, split_variance: f64) -> Option<PooledMean> {
    let (operation, counts) =
        round.plan.row_count_plan().filter(|_| !round.spec.has_lost_agencies())?;
    let (values, noise) = round.plan.decode_row_counts(round.state)?;
    let (mut units, mut variance) = (0.0, 0.0);
    for (outcome, value) in counts.outcomes.iter().zip(values) {
        let is_used = match round.spec.data.to_item(*outcome).fate {
            Fate::Used => true,
            Fate::Changed(_) => value > MIN_CHANGE_DEVIATIONS * noise,
            Fate::LeftOut(reason) => reason.keeps_record() && value > MIN_CHANGE_DEVIATIONS * noise,
        };
        if is_used {
            (units, variance) = (units + value, variance + noise * noise);
        }
    }
    // Records with the same key are held out together, so training may have far less than its planned share of them.
    if round.spec.data.record_key().is_some() {
        units /= 2.0;
    }
    let per_unit = split_variance + 1.0 / operation.sampling_rate() - 1.0;
    (variance > 0.0).then(|| PooledMean::new(units, variance + f64::max(units, 0.0) * per_unit))
}

impl ModelState {
    /// Returns the newest collapse of the number of usable records, if the job has had one.
    #[must_use]
    pub fn latest_collapse(&self) -> Option<Collapse> {
        self.read_recounts().latest
    }

    fn read_recounts(&self) -> Recounts {
        self.recounts.as_deref().and_then(Recounts::decode).unwrap_or_default()
    }
}

impl Collapse {
    /// Describes a collapse in a clause.
    #[must_use]
    pub fn describe(&self, spec: &JobSpec) -> String {
        let units = if spec.unit() == Unit::Person {
            "persons with usable records"
        } else {
            "usable records"
        };
        format!(
            "the noisy count of {units} at all agencies fell from about {:.0} to about {:.0}",
            self.expected,
            self.found.max(0.0)
        )
    }
}

impl Plan {
    /// Whether the number of usable records has collapsed again since a user accepted a lower one.
    #[must_use]
    pub fn has_lost_more(&self, state: &ModelState, accepted: AcceptedCount) -> bool {
        state.read_recounts().is_below(accepted, &self.collapse_test())
    }

    /// Returns the number of held-out units that the training rounds imply, if an evaluation has counted clearly fewer.
    /// `variance` is that of the noise in `found`.
    pub(crate) fn expects_more_held_out(
        &self,
        state: &ModelState,
        found: f64,
        variance: f64,
    ) -> Option<f64> {
        let share = self.main.holdout * self.evaluation()?.sampling_rate();
        let (total, total_variance) = state.read_recounts().mean().estimate()?;
        let expected = share * total;
        let variance =
            variance + share * share * total_variance + expected / (1.0 - self.main.holdout);
        ((1.0 - TOLERATED_LOSS) * expected - found > EVALUATION_DEVIATIONS * variance.sqrt())
            .then_some(expected)
    }

    fn collapse_test(&self) -> CollapseTest {
        let split_variance = self.main.holdout / (1.0 - self.main.holdout);
        CollapseTest {
            first: PooledMean::default(),
            training_rounds: self.schedule.training,
            split_variance,
        }
    }

    /// Returns the warning about records that disappeared during training.
    pub(super) fn collapse_warning(spec: &JobSpec, state: &ModelState) -> Option<String> {
        let counts = state.read_recounts();
        let latest = counts.latest?;
        let when = match counts.first_round {
            first if first == latest.round => format!("in round {first}"),
            first => format!("first in round {first} and last in round {}", latest.round),
        };
        Some(format!(
            "Records were missing or left out during training: {}, as seen {when}. This affected about {} of the training \
             rounds, of which the job discarded {}.",
            latest.describe(spec),
            counts.low_rounds,
            counts.collapses.min(MAX_DISCARDED_ROUNDS)
        ))
    }
}

#[cfg(test)]
mod tests;
