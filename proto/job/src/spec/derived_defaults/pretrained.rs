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

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::family::graph::tests::DIGITS;
    use crate::spec::{ModelSpec, TrainingSpec};
    use crate::{ModelState, ParameterLayout};

    const PRIVATE: &str = "privacy = { mode = 'record', epsilon = 2.0, delta = 1e-6 }";

    /// Returns a job with a trained body, and a head whose weights have this rule.
    fn job(sections: &str, origin: &Value, head: &Value, has_constant_bias: bool) -> WrittenJob {
        // The sections are validated against the sample's network, so its last layer must be called `head` too.
        let mut file: toml::Table = DIGITS.replace("body.10", "head").parse().unwrap();
        file.retain(|key, _| !["training", "evaluation"].contains(&key));
        file.extend(sections.parse::<toml::Table>().unwrap());
        let mut written = WrittenJob::from_toml(&file.to_string()).unwrap();
        let tensors = json!([
            { "name": "body.weight", "shape": [16, 64], "initial": { "normal": 0.2 } },
            { "name": "head.weight", "shape": [10, 16], "initial": head },
            { "name": "head.bias", "shape": [10], "initial": { "fill": 0.0 } },
        ]);
        let trained = &["head.bias", "head.weight", "body.weight"][has_constant_bias.into()..];
        let file = json!({ "name": "t.safetensors", "bytes": 8, "sha256": "0".repeat(64) });
        let carried = json!({ "file": file, "origin": origin, "trained": trained });
        let network =
            json!({ "inputs": [], "steps": [], "tensors": tensors, "tensor_file": carried });
        written.model = ModelSpec::Graph(serde_json::from_value(network).unwrap());
        written
    }

    fn trained_job(sections: &str, origin: &Value) -> WrittenJob {
        job(sections, origin, &json!({ "normal": 0.3 }), false)
    }

    fn job_with_new_head(sections: &str) -> WrittenJob {
        job(sections, &json!("public"), &json!({ "uniform": 0.25 }), false)
    }

    fn steps(job: &WrittenJob) -> TrainingSpec {
        job.resolve(&[200; 5]).training
    }

    #[test]
    fn a_trained_network_gets_a_rate_that_falls_with_the_noise() {
        let usual = steps(&trained_job(PRIVATE, &json!("untrained"))).learning_rate;
        let mut continued = trained_job(PRIVATE, &Value::Null);
        assert_eq!(steps(&continued).learning_rate, usual);
        continued.from_round = Some(101);
        let from_job = trained_job(PRIVATE, &json!({ "job": "a".repeat(64) }));
        for job in [trained_job(PRIVATE, &json!("public")), from_job, continued] {
            let rates = [20, 200, 200_000].map(|records| job.resolve(&[records; 5]).training);
            assert!(rates.is_sorted_by(|few, many| few.learning_rate < many.learning_rate));
            for rate in rates {
                assert!(rate.learning_rate < 0.31 * usual);
                assert!(rate.final_learning_rate < Some(rate.learning_rate));
                assert_eq!(rate.pretrained_learning_rate, None);
            }
        }
        let stated = format!("{PRIVATE}\ntraining.learning_rate = 0.5");
        let stated = steps(&trained_job(&stated, &json!("public")));
        assert_eq!((stated.learning_rate, stated.pretrained_learning_rate), (0.5, None));
    }

    #[test]
    fn a_new_head_keeps_its_usual_rate() {
        // The head has 16 inputs.
        let (usual, low) = (0.05, steps(&trained_job(PRIVATE, &json!("public"))).learning_rate);
        let zero_bias = job(PRIVATE, &json!("public"), &json!({ "normal": 0.02 }), true);
        let named = format!("{PRIVATE}\ntraining.new_layers = ['head']");
        for job in [job_with_new_head(PRIVATE), zero_bias, trained_job(&named, &Value::Null)] {
            let (resolved, training) = (job.resolve(&[200; 5]), steps(&job));
            assert_eq!(
                (training.learning_rate, training.pretrained_learning_rate),
                (usual, Some(low))
            );
            assert!(training.is_new_layer("head.weight") && !training.is_new_layer("body.weight"));
            assert!(job.describe_defaults(&resolved).unwrap().contains("pretrained_learning_rate"));
            assert_eq!(job.complete_from(&resolved).training.pretrained_learning_rate, Some(low));
        }
        let slow = job_with_new_head(&format!("{PRIVATE}\ntraining.learning_rate = 1e-5"));
        assert_eq!(steps(&slow).pretrained_learning_rate, None);
    }

    #[test]
    fn each_tensor_steps_at_its_rate_in_any_chunk() {
        let job = job_with_new_head(PRIVATE).resolve(&[200; 5]);
        let (training, layout) = (&job.training, ParameterLayout::from_model(&job.model, 64, 10));
        for first in [0, 1000, 1100] {
            let mut state = ModelState::initial(&layout, 0, 0).with_optimiser(training.optimiser);
            state.parameters = vec![0.0; layout.total() - first];
            let pretrained = training.pretrained_ranges(&layout, first);
            state.apply_training(training, 0, std::iter::repeat(-1.0), (1.0, 1.0), &pretrained);
            for (index, moved) in (first..).zip(state.parameters) {
                let own = training.pretrained_learning_rate.filter(|_| index < 16 * 64);
                assert!(
                    (moved / own.unwrap_or(training.learning_rate) - 1.0).abs() < 1e-4,
                    "{index}"
                );
            }
        }
    }

    #[test]
    fn unknown_layers_and_other_models_are_refused() {
        for (job, line, expected) in [
            (DIGITS, "new_layers = ['tail']", "\"tail\" is not a trained tensor"),
            (DIGITS, "pretrained_learning_rate = 0.0", "must be positive"),
            (crate::plan::tests::JOB, "pretrained_learning_rate = 0.1", "only to a custom network"),
        ] {
            let text = job.replace("[training]", &format!("[training]\n{line}"));
            let error = WrittenJob::from_toml(&text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
