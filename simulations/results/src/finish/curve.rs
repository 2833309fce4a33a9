//! Selects the states of a run that are evaluated for its learning curve.

use tributary_job::Plan;
use tributary_job::family::Encoder;
use tributary_job::spec::ModelSpec;

/// Approximate number of points on the learning curve.
const POINTS: u32 = 25;
/// Early training rounds that are also evaluated, because most learning happens there.
const EARLY: [u32; 5] = [1, 2, 3, 5, 8];
/// Points for a pretrained model, for text generation and for classification. Each evaluation costs as much as several
/// training rounds.
const FEW_POINTS: [u32; 2] = [4, 10];

/// The evaluation schedule of a learning curve.
#[derive(Debug, Clone, Copy)]
pub(super) struct CurveSchedule {
    /// The reduced number of points, if evaluation is slow.
    few: Option<u32>,
}

impl CurveSchedule {
    pub(super) fn for_model(model: &ModelSpec) -> Self {
        let [writing, labels] = FEW_POINTS;
        let few = match model {
            _ if model.tunes_language_model() => Some(writing),
            ModelSpec::Encoder(Encoder { base: Some(_), .. }) | ModelSpec::Transformers(_) => {
                Some(labels)
            }
            _ => None,
        };
        Self { few }
    }

    /// Returns whether the state after `completed` rounds is a point of the curve.
    pub(super) fn includes(self, plan: &Plan, completed: u32) -> bool {
        let kind = |round| plan.operation(round).map(|planned| planned.operation);
        let is_new = match completed.checked_sub(1) {
            // Personalised tensors are available only for the final state.
            _ if plan.personal.is_some() => false,
            // Where nothing comes before training the first state can be measured.
            None => kind(0).is_some_and(|kind| kind.is_training()),
            // Evaluation rounds do not change the model.
            Some(before) => {
                !kind(before).is_some_and(|kind| kind.is_evaluation() || kind.compares_groups())
            }
        };
        let (trained, training) = (plan.schedule.trained_in(completed), plan.schedule.training);
        let is_early = self.few.is_none() && EARLY.contains(&trained);
        let every = training.div_ceil(self.few.unwrap_or(POINTS)).max(1);
        is_new && (trained.is_multiple_of(every) || is_early || trained == training)
    }
}
