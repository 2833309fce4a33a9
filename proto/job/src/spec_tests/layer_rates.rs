//! Tests of the learning rates of a network's pretrained and new tensors.

use serde_json::{Value, json};

use crate::spec::*;
use crate::{ModelState, ParameterLayout};

const DIGITS: &str = include_str!("../../../job-spec/src/family/graph/samples/digits-cnn.toml");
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
    let network = json!({ "inputs": [], "steps": [], "tensors": tensors, "tensor_file": carried });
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
        assert_eq!((training.learning_rate, training.pretrained_learning_rate), (usual, Some(low)));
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
        state.apply_training(training, 0, std::iter::repeat(-1.0), 1.0, &pretrained);
        for (index, moved) in (first..).zip(state.parameters) {
            let own = training.pretrained_learning_rate.filter(|_| index < 16 * 64);
            assert!((moved / own.unwrap_or(training.learning_rate) - 1.0).abs() < 1e-4, "{index}");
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
