//! Checks that a trainer's built-in gradient descent agrees with its gradients.

use tributary_training::batch::{Batch, Rows};
use tributary_training::trainer::{Batches, TrainerError};

use super::SuiteConfig;
use super::fixtures::cases;

/// Small consecutive batches, of which the last is partial.
struct SmallBatches<'a> {
    values: std::slice::Chunks<'a, f32>,
    labels: std::slice::Chunks<'a, f32>,
    width: usize,
}

impl Batches for SmallBatches<'_> {
    fn max_rows(&self) -> usize {
        7
    }

    fn next(&mut self) -> Result<Option<Batch<'_>>, TrainerError> {
        let Some((values, labels)) = self.values.next().zip(self.labels.next()) else {
            return Ok(None);
        };
        Batch::new(Rows::new(values, self.width)?, labels).map(Some)
    }
}

/// Compares four descent steps with steps along the mean of `Trainer::gradient_sum`.
pub(super) fn matches_gradient_steps(config: &SuiteConfig<'_>) {
    const LEARNING_RATE: f32 = 0.05;
    for mut case in cases(config) {
        // The 26 records form three batches of 7 and one batch of 5, and each batch is one step.
        let records = case.random_records(26, 1.0, 8);
        let small_batches = || SmallBatches {
            values: records.values.chunks(7 * records.width),
            labels: records.labels.chunks(7 * records.label_width),
            width: records.width,
        };
        let mut found = case.parameters.clone();
        if !case
            .trainer
            .try_local_sgd(&mut found, LEARNING_RATE, &mut small_batches())
            .expect("local SGD should succeed")
        {
            assert_eq!(
                found, case.parameters,
                "a trainer without local SGD must leave the parameters unchanged"
            );
            continue;
        }
        let (mut expected, mut batches) = (case.parameters.clone(), small_batches());
        while let Some(batch) = batches.next().expect("the batch should be valid") {
            let sum = case
                .trainer
                .gradient_sum(&expected, &batch)
                .expect("the gradient should be finite");
            for (value, sum) in expected.iter_mut().zip(&sum) {
                *value -= LEARNING_RATE * (sum / batch.len() as f64) as f32;
            }
        }
        assert!(found != case.parameters, "local SGD must change the parameters");
        for (found, expected) in found.iter().zip(&expected) {
            assert!(
                (found - expected).abs() < 2e-5,
                "local SGD gave {found}, but steps along the gradients gave {expected}"
            );
        }
    }
}
