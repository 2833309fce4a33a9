//! Checks the handling of padding, record order, empty batches and wrong shapes, and that calls are pure.

use tributary_training::batch::{MICROBATCH, Rows};
use tributary_training::trainer::TrainerError;

use super::SuiteConfig;
use super::fixtures::{cases, distance, norm};

/// For batch sizes around a full microbatch, the batch's clipped gradient sum equals the sum of the records'
/// individually computed clipped gradients, for any order of the records.
pub(super) fn padding_and_order_are_harmless(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let records = case.random_records(MICROBATCH + 1, 2.0, 20);
        let clip = 0.4;
        let record_gradients: Vec<Vec<f64>> =
            (0..records.len()).map(|i| case.clipped_sum(&records.select([i]), clip)).collect();
        for count in [1, 2, MICROBATCH - 1, MICROBATCH, MICROBATCH + 1] {
            let mut expected = vec![0.0; case.parameters.len()];
            for record_gradient in &record_gradients[..count] {
                expected.iter_mut().zip(record_gradient).for_each(|(e, s)| *e += s);
            }
            for ordered_records in [records.select(0..count), records.select((0..count).rev())] {
                let found = case.clipped_sum(&ordered_records, clip);
                let error = distance(&found, &expected);
                assert!(error <= 1e-12 * (1.0 + norm(&expected)), "{count} records: {error}");
            }
        }
    }
}

/// An empty batch gives a gradient sum whose elements are all exactly zero, and no predictions.
pub(super) fn an_empty_batch_is_exact_zeros(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let empty = case.random_records(0, 1.0, 0);
        assert!(case.clipped_sum(&empty, 1.0).iter().all(|v| *v == 0.0));
        assert_eq!(case.clipped_sum(&empty, 1.0).len(), case.parameters.len());
        assert!(case.unclipped_sum(&empty).iter().all(|v| *v == 0.0));
        assert!(case.predict(&empty).is_empty());
    }
}

/// Parameters or features of the wrong length, and invalid clip norms, must return errors.
pub(super) fn wrong_shapes_are_refused(config: &SuiteConfig<'_>) {
    for mut case in cases(config) {
        let records = case.random_records(5, 1.0, 30);
        let too_wide = case.random_with_width(5, case.inputs + 1, 1.0, 31);
        let (trainer, parameters) = (&mut case.trainer, &case.parameters);
        let longer: Vec<f32> = parameters.iter().copied().chain([0.0]).collect();
        for wrong_parameters in [&parameters[1..], &longer[..], &[]] {
            let batch = records.batch();
            let is_expected_error = |e| matches!(e, TrainerError::ParameterLength { .. });
            assert!(
                trainer
                    .clipped_gradient_sum(wrong_parameters, &batch, 1.0)
                    .is_err_and(is_expected_error)
            );
            assert!(trainer.gradient_sum(wrong_parameters, &batch).is_err_and(is_expected_error));
            assert!(trainer.predict(wrong_parameters, batch.rows()).is_err_and(is_expected_error));
        }
        let is_expected_error = |e| matches!(e, TrainerError::FeatureWidth { .. });
        assert!(
            trainer
                .clipped_gradient_sum(parameters, &too_wide.batch(), 1.0)
                .is_err_and(is_expected_error)
        );
        assert!(trainer.gradient_sum(parameters, &too_wide.batch()).is_err_and(is_expected_error));
        assert!(trainer.predict(parameters, too_wide.batch().rows()).is_err_and(is_expected_error));
        let empty = Rows::new(&[], case.inputs + 1).expect("no rows");
        assert!(trainer.predict(parameters, empty).is_err_and(is_expected_error));
        for clip in [0.0, -1.0, f64::NAN, f64::INFINITY] {
            let is_expected_error = |e| matches!(e, TrainerError::ClipNorm { .. });
            let sum = trainer.clipped_gradient_sum(parameters, &records.batch(), clip);
            assert!(sum.is_err_and(is_expected_error), "clip norm {clip}");
        }
    }
}

/// A call's result is bit-identical regardless of earlier calls and of the trainer instance.
pub(super) fn calls_are_pure(config: &SuiteConfig<'_>) {
    for (mut case, mut other) in cases(config).into_iter().zip(cases(config)) {
        let records = case.random_records(300, 2.0, 40);
        let first =
            (case.clipped_sum(&records, 0.3), case.unclipped_sum(&records), case.predict(&records));
        let nan_records = case.constant_records(9, f32::NAN);
        case.clipped_sum(&nan_records, 2.0);
        let original = case.parameters.clone();
        case.parameters.iter_mut().for_each(|p| *p *= -2.0);
        assert_ne!(
            case.predict(&records),
            first.2,
            "different parameters must give different predictions"
        );
        case.parameters = original;
        for case in [&mut case, &mut other] {
            assert_eq!(case.clipped_sum(&records, 0.3), first.0);
            assert_eq!(case.unclipped_sum(&records), first.1);
            assert_eq!(case.predict(&records), first.2);
        }
    }
}
