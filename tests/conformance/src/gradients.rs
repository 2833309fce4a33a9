//! Checks the correctness of gradients, clipping and predictions.

use super::SuiteConfig;
use super::fixtures::{cases, distance, norm};
use super::oracle;

/// Compares up to 1,000 evenly spaced gradient coordinates with finite differences of an f64 loss.
pub(super) fn match_finite_differences(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let records = case.random_records(4, 2.0, 1);
        let parameters: Vec<f64> = case.parameters.iter().map(|v| f64::from(*v)).collect();
        let stride = parameters.len().div_ceil(1000);
        for i in 0..records.len() {
            let found = case.unclipped_sum(&records.select([i]));
            let coordinates = (0..parameters.len()).step_by(stride);
            let (row, label) = (records.row(i), records.label(i));
            for (at, expected) in
                oracle::gradient(&case.oracle_model(), &parameters, row, label, coordinates)
            {
                assert!(
                    (found[at] - expected).abs() <= 2e-5 * (1.0 + expected.abs()),
                    "gradient coordinate {at}: {} but finite differences give {expected}",
                    found[at]
                );
            }
        }
    }
}

/// Compares the clipped sum of a batch that spans two microbatches with that of a naive per-record loop. The gradients
/// of about half of the records exceed the clip norm.
pub(super) fn clipped_sum_is_the_sum_of_clipped_gradients(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let records = case.random_records(300, 2.0, 2);
        let gradients: Vec<Vec<f64>> =
            (0..records.len()).map(|i| case.unclipped_sum(&records.select([i]))).collect();
        let mut norms: Vec<f64> = gradients.iter().map(|g| norm(g)).collect();
        norms.sort_by(f64::total_cmp);
        let clip = norms[norms.len() / 2];
        let mut expected = vec![0.0; case.parameters.len()];
        let mut expected_unclipped = expected.clone();
        for gradient in &gradients {
            let factor = (clip / norm(gradient)).min(1.0);
            for ((clipped_total, unclipped_total), g) in
                expected.iter_mut().zip(&mut expected_unclipped).zip(gradient)
            {
                *clipped_total += factor * g;
                *unclipped_total += g;
            }
        }
        let found = case.clipped_sum(&records, clip);
        assert!(
            distance(&found, &expected) <= 1e-6 * norm(&expected),
            "the clipped sum must match the naive loop"
        );
        assert!(
            distance(&found, &expected_unclipped) > 1e-3 * norm(&expected_unclipped),
            "clipping must change the sum"
        );
        let found = case.unclipped_sum(&records);
        // A separate code path for unclipped sums may use an ordinary f32 backward pass.
        let tolerance = if config.single_path { 1e-9 } else { 1e-6 };
        assert!(
            distance(&found, &expected_unclipped) <= tolerance * norm(&expected_unclipped),
            "the unclipped sum must match the naive loop"
        );
    }
}

/// Checks, over more than one microbatch, that predicted probabilities match those of the f64 oracle. A model whose
/// targets are values of its input row, rather than a label, must match the oracle's mean squared errors.
pub(super) fn prediction_is_the_forward_pass(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let records = case.random_records(270, 3.0, 3);
        let parameters: Vec<f64> = case.parameters.iter().map(|v| f64::from(*v)).collect();
        let found = case.predict(&records);
        assert_eq!(case.trainer.outputs(), case.outputs);
        assert_eq!(
            found.len(),
            records.len() * case.prediction_width(),
            "one probability per row and class"
        );
        for (i, row) in found.chunks_exact(case.prediction_width()).enumerate() {
            let expected = oracle::probabilities(&case.oracle_model(), &parameters, records.row(i));
            for (p, expected) in row.iter().zip(expected) {
                let error = (f64::from(*p) - expected).abs();
                assert!(
                    error < 1e-5 * expected.max(1.0),
                    "row {i}: predicted {p}, expected {expected}"
                );
            }
        }
    }
}
