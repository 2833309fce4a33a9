//! Tests of the metrics for numeric and count targets.

use super::*;
use crate::built_in::BuiltInTrainer;
use crate::scoring::quality::contribution;
use tributary_job::evaluation::{Bins, Quality, RECORD_NORM, SumProperties};
use tributary_job::family::Mlp;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, ModelSpec, Transform};

fn table(label: LabelSpec) -> (Dataset, BuiltInTrainer, Normalisation) {
    let feature = FeatureSpec::numeric("x", -1.0, 1.0, Transform::Identity);
    let spec = DataSpec::new(label, vec![feature]);
    let mut text = String::from("x,weight,visits,days\n");
    for i in 0..300_i32 {
        let x = f64::from((i * 37) % 200 - 100) / 100.0;
        let (weight, days) = (70.0 + 10.0 * x + f64::from(i % 7 - 3), 30 * (1 + i % 4));
        text += &format!("{x},{weight},{},{days}\n", (i * 13) % 5 * (1 + i % 4) / 2);
    }
    let data = Dataset::read_csv(text.as_bytes(), &spec).unwrap();
    let all_rows: Vec<u32> = (0..300).collect();
    let sums = data.statistics_contribution(&all_rows);
    let normalisation =
        Normalisation::from_sums(&sums, tributary_job::model::state::Noise::InSums(0.0));
    let trainer = BuiltInTrainer::from_spec(&ModelSpec::Mlp(Mlp { hidden: vec![] }), &spec);
    (data, trainer, normalisation)
}

/// Fits a linear model of one standardised feature by gradient descent.
fn fit_linear_model(
    data: &Dataset,
    trainer: &mut BuiltInTrainer,
    normalisation: &Normalisation,
) -> Vec<f32> {
    let all_rows: Vec<u32> = (0..300).collect();
    let (mut inputs, mut parameters) = (Vec::new(), vec![0.0, 0.0]);
    data.features(&all_rows, normalisation, &mut inputs);
    let labels = data.training_targets(&all_rows, normalisation);
    for _ in 0..400 {
        let rows = crate::Rows::new(&inputs, 1).unwrap();
        let sum = trainer.gradient_sum(&parameters, &crate::Batch::new(rows, &labels).unwrap());
        let parameter_gradients = parameters.iter_mut().zip(sum.unwrap());
        parameter_gradients.for_each(|(p, g)| *p -= (2.0 * g / 300.0) as f32);
    }
    parameters
}

#[test]
fn linear_fit_errors_are_in_the_original_label_unit() {
    let (data, mut trainer, normalisation) = table(LabelSpec::number("weight", 0.0, 150.0));
    let all_rows: Vec<u32> = (0..300).collect();
    let parameters = fit_linear_model(&data, &mut trainer, &normalisation);
    let found = evaluate(&mut trainer, &parameters, &data, &all_rows, &normalisation).unwrap();
    // The label noise, uniform on the integers from -3 to 3, has variance 4, and the signal `10 * x` has variance 33.
    // The mean squared error, which `log_loss` holds for a numeric label, is therefore 4, and R² is 33 / 37. The mean
    // absolute value of the seven noise values is 12 / 7.
    let errors = found.errors.unwrap();
    assert!((found.log_loss.unwrap() - 4.0).abs() < 0.1, "{found:?}");
    assert!((errors.absolute - 12.0 / 7.0).abs() < 0.05, "{found:?}");
    assert!((errors.explained.unwrap() - 0.89).abs() < 0.02, "{found:?}");
    assert_eq!((found.accuracy, found.auc), (None, None));
}

/// Without noise, an evaluation round matches a direct evaluation of the same records.
#[test]
fn noiseless_sums_match_direct_evaluation() {
    let mut visits = LabelSpec::count("visits", 40.0);
    let visits_without_exposure = visits.clone();
    visits.exposure = Some("days".into());
    // Each case is a label and whether it is a count.
    for (label, counts) in [
        (LabelSpec::number("weight", 0.0, 150.0), false),
        (visits_without_exposure, true),
        (visits, true),
    ] {
        let exposed = label.exposure.is_some();
        let (data, mut trainer, normalisation) = table(label);
        let all_rows: Vec<u32> = (0..300).collect();
        let parameters = fit_linear_model(&data, &mut trainer, &normalisation);
        let direct = evaluate(&mut trainer, &parameters, &data, &all_rows, &normalisation).unwrap();
        let (scale, bins) =
            (data.label_scale(&normalisation).unwrap(), Bins::Regression { counts, exposed });
        let units: Vec<&[u32]> = all_rows.chunks(1).collect();
        let mut sum = |units: &[&[u32]], min_divisor| {
            contribution(
                &mut trainer,
                &parameters,
                &data,
                units,
                &normalisation,
                (bins, 2),
                min_divisor,
            )
            .map(|sum| sum.into_values())
            .unwrap()
        };
        let quality =
            Quality::from_sum(&sum(&units, None), &SumProperties { bins, sigma: 0.0, weight: 1.0 });
        let (quality, errors) = (quality.unwrap(), direct.errors.unwrap());
        let round_errors = quality.misses.unwrap();
        let assert_near = |found: f64, expected: f64| {
            assert!(
                (found - expected).abs() < 0.02 * expected.abs().max(0.1),
                "{found} {expected}"
            );
        };
        assert_near(quality.records, 300.0);
        assert_near(quality.log_loss * scale.loss_normaliser(), direct.log_loss.unwrap());
        assert_near(round_errors.absolute.value * scale.deviation, errors.absolute);
        // The tolerance is wider with exposures, because the mean exposure is known only approximately.
        let explained_difference =
            round_errors.explained.unwrap().value - errors.explained.unwrap();
        assert!(
            explained_difference.abs() < if exposed { 0.01 } else { 0.001 },
            "{explained_difference}"
        );
        // Ten records of one person are clipped together or, with averaging, have a total weight of 1, which is split
        // over the first four values of the sum.
        let l2_norm = |sum: Vec<f64>| sum.iter().map(|v| v * v).sum::<f64>().sqrt();
        assert!(l2_norm(sum(&[&all_rows[..10]], None)) <= RECORD_NORM);
        assert!((sum(&[&all_rows[..10]], Some(1.0))[..4].iter().sum::<f64>() - 1.0).abs() < 1e-6);
    }
}
