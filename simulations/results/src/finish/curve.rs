//! Which states of a run are points of its learning curve.

use tributary_job::Plan;
use tributary_job::family::Encoder;
use tributary_job::spec::ModelSpec;

/// Points of the learning curve, about.
const POINTS: u32 = 25;
/// Training rounds that are measured besides: most is learned early.
const EARLY: [u32; 5] = [1, 2, 3, 5, 8];
/// Points on a pretrained model, whose every measurement costs as much as rounds of training: where it writes, and where it
/// tells labels.
const FEW_POINTS: [u32; 2] = [4, 10];

/// How often a model is measured.
#[derive(Debug, Clone, Copy)]
pub(super) struct Points {
    /// Their number, where measuring takes long.
    few: Option<u32>,
}

impl Points {
    pub(super) fn of(model: &ModelSpec) -> Self {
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

    /// Whether the state after so many rounds is one.
    pub(super) fn has(self, plan: &Plan, completed: u32) -> bool {
        let kind = |round| plan.operation(round).map(|planned| planned.operation);
        let is_new = match completed.checked_sub(1) {
            // Of tensors that stay at the agencies only the last are known.
            _ if plan.personal.is_some() => false,
            // Where nothing comes before training the first state can be measured.
            None => kind(0).is_some_and(|kind| kind.trains()),
            // Measuring a model leaves it as it was.
            Some(before) => {
                !kind(before).is_some_and(|kind| kind.measures() || kind.compares_groups())
            }
        };
        let (trained, training) = (plan.schedule.trained_in(completed), plan.schedule.training);
        let is_early = self.few.is_none() && EARLY.contains(&trained);
        let every = training.div_ceil(self.few.unwrap_or(POINTS)).max(1);
        is_new && (trained.is_multiple_of(every) || is_early || trained == training)
    }
}
