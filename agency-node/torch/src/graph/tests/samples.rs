//! Compares every operation (step) of custom networks with PyTorch results that `tests/graphs.py` recorded.

use serde_json::Value;
use tributary_data::Assets;
use tributary_job::family::ModelSpec;
use tributary_job::family::graph::Graph;
use tributary_training::{Batch, Rows, Trainer};

use super::{GraphTrainer, clipped_sum_of_rows, distance, norm};

/// A test network with its input rows, and the outputs and gradients that PyTorch computed for each row.
struct Sample {
    name: String,
    model: Graph,
    outputs: usize,
    parameters: Vec<f32>,
    rows: Vec<Vec<f32>>,
    labels: Vec<f32>,
    expected_outputs: Vec<Vec<f64>>,
    gradients: Vec<Vec<f64>>,
}

fn samples() -> Vec<Sample> {
    let all: Vec<Value> = serde_json::from_str(include_str!("../../../tests/graphs.json")).unwrap();
    let sample = |mut value: Value| {
        let ModelSpec::Graph(model) = serde_json::from_value(value["model"].take()).unwrap() else {
            panic!("{value}");
        };
        let name = value["name"].as_str().unwrap().to_owned();
        let mut take = |part: &str| value[part].take();
        Sample {
            name,
            model,
            outputs: serde_json::from_value(take("outputs")).unwrap(),
            parameters: serde_json::from_value(take("parameters")).unwrap(),
            rows: serde_json::from_value(take("rows")).unwrap(),
            labels: serde_json::from_value(take("labels")).unwrap(),
            expected_outputs: serde_json::from_value(take("answers")).unwrap(),
            gradients: serde_json::from_value(take("gradients")).unwrap(),
        }
    };
    all.into_iter().map(sample).collect()
}

impl Sample {
    fn trainer(&self) -> GraphTrainer {
        let result =
            GraphTrainer::new(&self.model, self.rows[0].len(), self.outputs, &Assets::none());
        result.unwrap_or_else(|error| panic!("{}: {error}", self.name))
    }

    /// Returns probabilities, or each row's mean squared error for a regression network.
    fn predictions(&self, trainer: &mut GraphTrainer, rows: Rows<'_>) -> Vec<f64> {
        if self.model.target.is_none() {
            let probabilities = trainer.predict(&self.parameters, rows).unwrap();
            return probabilities.into_iter().map(f64::from).collect();
        }
        // Regression reuses the language-model interface: `tokens` counts a row's target values, and `nats` is the sum
        // of their squared errors.
        let losses = trainer.window_losses(&self.parameters, rows).unwrap();
        assert!(losses.iter().all(|loss| loss.tokens as usize == trainer.window_tokens()));
        losses.iter().map(|loss| loss.nats / loss.tokens as f64).collect()
    }
}

#[test]
fn there_is_a_sample_for_every_step() {
    let samples = samples();
    let steps = samples.iter().flat_map(|sample| &sample.model.steps);
    let covered_steps: std::collections::BTreeSet<&str> = steps.map(|step| step.name()).collect();
    // The samples cover every step type except dropout, random, gather and argsort, which have their own tests.
    assert_eq!(covered_steps.len(), 22, "{covered_steps:?}");
}

#[test]
fn outputs_and_gradients_match_pytorch() {
    for sample in samples() {
        let (name, parameters) = (&sample.name, &sample.parameters);
        let mut trainer = sample.trainer();
        let width = sample.rows[0].len();
        let all = sample.rows.concat();
        let found = sample.predictions(&mut trainer, Rows::new(&all, width).unwrap());
        let expected = sample.expected_outputs.concat();
        assert!(distance(&found, &expected) < 2e-5, "{name}: {found:?} {expected:?}");
        let assert_close = |found: &[f64], expected: &[f64], case: &str| {
            let error = distance(found, expected);
            assert!(error < 5e-5 * norm(expected) + 1e-6, "{name}, {case}: off by {error}");
        };
        let rows = sample.rows.iter().zip(&sample.labels).zip(&sample.gradients);
        for ((row, label), expected) in rows {
            let label = [*label];
            let batch = Batch::new(Rows::new(row, width).unwrap(), &label).unwrap();
            assert_close(
                &trainer.gradient_sum(parameters, &batch).unwrap(),
                expected,
                "unclipped gradient",
            );
            assert_close(
                &clipped_sum_of_rows(&mut trainer, parameters, row, &label, 1e9).0,
                expected,
                "per-record gradient",
            );
        }
        // Choose a clip norm that clips some gradients but not all.
        let mut norms: Vec<f64> = sample.gradients.iter().map(|gradient| norm(gradient)).collect();
        norms.sort_by(f64::total_cmp);
        let clip = norms[1].max(1e-3);
        let mut expected = vec![0.0; parameters.len()];
        for gradient in &sample.gradients {
            let factor = (clip / norm(gradient)).min(1.0);
            expected.iter_mut().zip(gradient).for_each(|(sum, v)| *sum += factor * v);
        }
        assert_close(
            &clipped_sum_of_rows(&mut trainer, parameters, &all, &sample.labels, clip).0,
            &expected,
            "clipped sum",
        );
    }
}

#[test]
fn persons_that_share_passes_match_pytorch() {
    let mut sharing = 0;
    for mut sample in samples() {
        sample.model.microbatch = 32;
        let (mut trainer, values) = (sample.trainer(), sample.rows.concat());
        let (first, others) = (&sample.gradients[0], &sample.gradients[1..]);
        let second: Vec<f64> =
            (0..first.len()).map(|at| others.iter().map(|row| row[at]).sum()).collect();
        let clip = (norm(&second) / 2.0).max(1e-3);
        let [a, b] = [first, &second].map(|gradient| (clip / norm(gradient)).min(1.0));
        let expected: Vec<f64> = first.iter().zip(&second).map(|(x, y)| a * x + b * y).collect();
        let (rows, lengths) = (Rows::new(&values, sample.rows[0].len()), [1, others.len() as u32]);
        let batch = Batch::with_units(rows.unwrap(), &sample.labels, &lengths).unwrap();
        for is_simulated in [false, true] {
            trainer.allow_batching(is_simulated);
            let found = trainer.clipped_gradient_sum(&sample.parameters, &batch, clip).unwrap();
            let error = distance(&found.sum, &expected);
            assert!(error < 2e-4 * clip + 1e-6, "{}: off by {error}", sample.name);
        }
        sharing += usize::from(trainer.core.row_factors.get().is_some_and(Option::is_some));
    }
    assert!(2 * sharing > samples().len(), "{sharing}");
}

#[test]
fn batching_changes_only_the_rounding() {
    for sample in samples() {
        let (mut trainer, rows) = (sample.trainer(), sample.rows.concat());
        let [before, batched, after] = [false, true, false].map(|allowed| {
            trainer.allow_batching(allowed);
            clipped_sum_of_rows(&mut trainer, &sample.parameters, &rows, &sample.labels, 0.5).0
        });
        assert!(distance(&batched, &before) < 5e-5 * norm(&before), "{}", sample.name);
        assert_eq!(before, after, "{}", sample.name);
    }
}

/// For every type of network operation, a record's gradient must be bit-identical whatever the other records in its
/// microbatch are, even if they overflow. The others are padding, so the sum is that one gradient.
#[test]
fn every_step_keeps_rows_independent() {
    const WIDTH: u32 = 7;
    for mut sample in samples() {
        sample.model.microbatch = WIDTH;
        let with_gradient =
            sample.gradients.iter().position(|gradient| norm(gradient) > 1e-6).unwrap();
        sample.rows.rotate_left(with_gradient);
        sample.labels.rotate_left(with_gradient);
        let (mut trainer, record) = (sample.trainer(), &sample.rows[0]);
        for position in 0..WIDTH {
            let mut among = |others: usize, scale: f32| {
                let neighbours = sample.rows.iter().cycle().skip(1).take(others).flatten();
                let values: Vec<f32> =
                    record.iter().copied().chain(neighbours.map(|v| v * scale)).collect();
                let labels: Vec<f32> =
                    sample.labels.iter().copied().cycle().take(1 + others).collect();
                let draws: Vec<u32> = (position..).take(1 + others).collect();
                let batch = Batch::new(Rows::new(&values, record.len()).unwrap(), &labels).unwrap();
                let batch = batch.with_draws(&draws, others).unwrap();
                trainer.clipped_gradient_sum(&sample.parameters, &batch, 1e-3).unwrap()
            };
            let alone = among(0, 1.0);
            assert!(norm(&alone.sum) > 0.0, "{}", sample.name);
            for scale in [1.0, 1e6, 1e38] {
                assert!(
                    among(WIDTH as usize - 1, scale) == alone,
                    "{} at {position}, {scale}",
                    sample.name
                );
            }
        }
    }
}
