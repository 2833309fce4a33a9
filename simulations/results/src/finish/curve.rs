//! Selects the model states of a run that are evaluated for its learning curve.

use tributary_job::Plan;
use tributary_job::family::Encoder;
use tributary_job::spec::ModelSpec;

/// Approximate number of points on the learning curve.
const POINTS: u32 = 25;
/// Early training rounds that are also evaluated, because most learning happens there.
const EARLY_ROUNDS: [u32; 5] = [1, 2, 3, 5, 8];
/// Number of learning curve points for a pretrained model, as `[text generation, classification]`. There are few
/// because each evaluation costs as much as several training rounds.
const PRETRAINED_POINTS: [u32; 2] = [4, 10];
/// The same for a custom network. The second half of the curve still has enough points for the test of a trend.
const NETWORK_POINTS: u32 = 14;

/// The evaluation schedule of a learning curve.
#[derive(Debug, Clone, Copy)]
pub(super) struct CurveSchedule {
    /// The number of points that replaces `POINTS` for a model that is slow to evaluate.
    reduced_points: Option<u32>,
}

impl CurveSchedule {
    pub(super) fn for_model(model: &ModelSpec) -> Self {
        let [generation_points, classification_points] = PRETRAINED_POINTS;
        let reduced_points = match model {
            _ if model.tunes_language_model() => Some(generation_points),
            ModelSpec::Encoder(Encoder { base: Some(_), .. }) | ModelSpec::Transformers(_) => {
                Some(classification_points)
            }
            ModelSpec::Graph(_) => Some(NETWORK_POINTS),
            _ => None,
        };
        Self { reduced_points }
    }

    /// Returns whether the state after `completed` rounds is a point of the curve.
    pub(super) fn includes(self, plan: &Plan, completed: u32) -> bool {
        let kind = |round| plan.operation(round).map(|planned| planned.operation);
        let has_new_model = match completed.checked_sub(1) {
            // Personalised tensors are available only for the final state.
            _ if plan.personal.is_some() => false,
            // The initial state can be evaluated only if no other round precedes training.
            None => kind(0).is_some_and(|kind| kind.is_training()),
            // Evaluation and fairness rounds do not change the model.
            Some(previous_round) => !kind(previous_round)
                .is_some_and(|kind| kind.is_evaluation() || kind.compares_groups()),
        };
        let (trained_rounds, planned_rounds) =
            (plan.schedule.training_rounds_in(completed), plan.schedule.training);
        let is_early = self.reduced_points.is_none() && EARLY_ROUNDS.contains(&trained_rounds);
        let interval = planned_rounds.div_ceil(self.reduced_points.unwrap_or(POINTS)).max(1);
        has_new_model
            && (trained_rounds.is_multiple_of(interval)
                || is_early
                || trained_rounds == planned_rounds)
    }
}
