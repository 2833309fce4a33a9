//! Smaller default steps for the tensors of a custom network that start from trained values.
//!
//! Adam moves every weight by about its learning rate, even if the gradient is mostly noise. At the rate for random weights,
//! those moves add up to the size of the weights, and erase what they have learned. `docs/reference/results/networks.md` has
//! the trials.

use super::{DefaultSettings, JobSpec, WrittenJob, networks, round_to_two_digits};
use crate::family::graph::GraphTensor;
use crate::spec::OptimiserKind;

/// The largest fraction of the rate for random weights.
const MAX_FRACTION: f64 = 0.3;

/// The fraction if the noise on a round's mean gradient has the norm of one clipped gradient.
const FRACTION_AT_UNIT_NOISE: f64 = 0.25;

/// Chooses the default learning rate of a network with pretrained tensors. Without new layers it needs no second rate.
/// New layers get the rate that they would have on a frozen body.
pub(super) fn choose_rate(
    job: &JobSpec,
    written: &WrittenJob,
    records: u64,
    defaults: DefaultSettings,
) -> DefaultSettings {
    let Some(split) = Split::find(job, written) else { return defaults };
    let has_new_weights = split.new.iter().any(|tensor| tensor.fan_in().is_some());
    if split.new.is_empty() {
        defaults.with_rate(split.rate(job, records))
    } else if has_new_weights {
        defaults.with_rate(networks::graph_rate(split.new) as f32)
    } else {
        defaults
    }
}

/// Gives the pretrained tensors of a network with new layers their own rate, unless the job's rate is already as low.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob, records: u64) {
    let split = Split::find(job, written).filter(|split| !split.new.is_empty());
    let Some(split) = split else { return };
    let rate = split.rate(job, records);
    let new_layers = split.new.iter().map(|tensor| tensor.name.clone()).collect();
    if job.training.pretrained_learning_rate.is_some() || rate < job.training.learning_rate {
        job.training.pretrained_learning_rate.get_or_insert(rate);
        job.training.new_layers.get_or_insert(new_layers);
    }
}

/// A network that has pretrained tensors.
struct Split<'a> {
    pretrained: Vec<&'a GraphTensor>,
    new: Vec<&'a GraphTensor>,
}

impl<'a> Split<'a> {
    /// Returns `None` if the job has no pretrained tensors, or other steps than Adam's.
    fn find(job: &'a JobSpec, written: &WrittenJob) -> Option<Self> {
        let applies = written.has_usual_steps() && job.training.optimiser == OptimiserKind::Adam;
        let network = networks::whole_network(job).filter(|_| applies)?;
        let recognised = network.pretrained_tensors();
        let is_continued = job.from_job.is_some() || job.from_round.is_some();
        let (new, pretrained): (Vec<_>, Vec<_>) =
            network.tensors.iter().partition(|tensor| match job.training.new_layers {
                Some(_) => job.training.is_new_layer(&tensor.name),
                None => !is_continued && !recognised.contains(&*tensor.name),
            });
        (!pretrained.is_empty()).then_some(Self { pretrained, new })
    }

    /// Returns the first learning rate of the pretrained tensors. The changes of all layers add up in the output, and more
    /// noise leaves less to gain from each step.
    fn rate(&self, job: &JobSpec, records: u64) -> f32 {
        let depth = self.pretrained.iter().filter_map(|tensor| tensor.fan_in()).count();
        let mut fraction = MAX_FRACTION.min(1.0 / depth.max(1) as f64);
        if job.privacy.mode.is_private() {
            let noise = networks::gradient_noise(job, records);
            fraction = fraction.min(FRACTION_AT_UNIT_NOISE / noise.sqrt());
        }
        let usual = networks::graph_rate(self.pretrained.iter().chain(&self.new).copied());
        round_to_two_digits(fraction * usual) as f32
    }
}
