//! Tests of the metrics for numeric and count targets.

use super::*;
use crate::reference::ReferenceTrainer;
use crate::scoring::quality::contribution;
use tributary_job::evaluation::{Bins, Quality, RECORD_NORM, SumProperties};
use tributary_job::family::Mlp;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, ModelSpec, Transform};

fn table(label: LabelSpec) -> (Dataset, ReferenceTrainer, Normalisation) {
    let feature = FeatureSpec::numeric("x", -1.0, 1.0, Transform::Identity);
    let spec = DataSpec::new(label, vec![feature]);
    let mut text = String::from("x,weight,visits,days\n");
    for i in 0..300_i32 {
        let x = f64::from((i * 37) % 200 - 100) / 100.0;
        let (weight, days) = (70.0 + 10.0 * x + f64::from(i % 7 - 3), 30 * (1 + i % 4));
        text += &format!("{x},{weight},{},{days}\n", (i * 13) % 5 * (1 + i % 4) / 2);
    }
    let data = Dataset::read_csv(text.as_bytes(), &spec).unwrap();
    let all: Vec<u32> = (0..300).collect();
    let sums = data.statistics_contribution(&all);
    let norm = Normalisation::from_sums(&sums, tributary_job::model::state::Noise::InSums(0.0));
    let trainer = ReferenceTrainer::from_spec(&ModelSpec::Mlp(Mlp { hidden: vec![] }), &spec);
    (data, trainer, norm)
}

/// Fits a linear model of one standardised feature by gradient descent.
fn fitted(data: &Dataset, trainer: &mut ReferenceTrainer, norm: &Normalisation) -> Vec<f32> {
    let all: Vec<u32> = (0..300).collect();
    let (mut inputs, mut parameters) = (Vec::new(), vec![0.0, 0.0]);
    data.features(&all, norm, &mut inputs);
    let labels = data.training_targets(&all, norm);
    for _ in 0..400 {
        let rows = crate::Rows::new(&inputs, 1).unwrap();
        let sum = trainer.gradient_sum(&parameters, &crate::Batch::new(rows, &labels).unwrap());
        let moved = parameters.iter_mut().zip(sum.unwrap());
        moved.for_each(|(p, g)| *p -= (2.0 * g / 300.0) as f32);
    }
    parameters
}

#[test]
fn linear_fit_errors_are_in_the_original_label_unit() {
    let (data, mut trainer, norm) = table(LabelSpec::number("weight", 0.0, 150.0));
    let all: Vec<u32> = (0..300).collect();
    let parameters = fitted(&data, &mut trainer, &norm);
    let found = evaluate(&mut trainer, &parameters, &data, &all, &norm).unwrap();
    // Noise of -3 to 3 has a variance of 4; 10 x has one of 33.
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
    let counted = visits.clone();
    visits.exposure = Some("days".into());
    for (label, counts) in
        [(LabelSpec::number("weight", 0.0, 150.0), false), (counted, true), (visits, true)]
    {
        let exposed = label.exposure.is_some();
        let (data, mut trainer, norm) = table(label);
        let all: Vec<u32> = (0..300).collect();
        let parameters = fitted(&data, &mut trainer, &norm);
        let direct = evaluate(&mut trainer, &parameters, &data, &all, &norm).unwrap();
        let (scale, bins) =
            (data.label_scale(&norm).unwrap(), Bins::Regression { counts, exposed });
        let units: Vec<&[u32]> = all.chunks(1).collect();
        let mut sum = |units: &[&[u32]], average_per_unit| {
            contribution(
                &mut trainer,
                &parameters,
                &data,
                units,
                &norm,
                (bins, 2),
                average_per_unit,
            )
            .unwrap()
        };
        let quality = Quality::from_sum(
            &sum(&units, false),
            &SumProperties { bins, sigma: 0.0, weight: 1.0 },
        );
        let (quality, errors) = (quality.unwrap(), direct.errors.unwrap());
        let misses = quality.misses.unwrap();
        let near = |found: f64, wanted: f64| {
            assert!((found - wanted).abs() < 0.02 * wanted.abs().max(0.1), "{found} {wanted}");
        };
        near(quality.records, 300.0);
        near(quality.log_loss * scale.loss_normaliser(), direct.log_loss.unwrap());
        near(misses.absolute.value * scale.deviation, errors.absolute);
        // With exposures, their mean is known only approximately.
        let explained = misses.explained.unwrap().value - errors.explained.unwrap();
        assert!(explained.abs() < if exposed { 0.01 } else { 0.001 }, "{explained}");
        // Ten records of one person are clipped together, or count once.
        let length = |sum: Vec<f64>| sum.iter().map(|v| v * v).sum::<f64>().sqrt();
        assert!(length(sum(&[&all[..10]], false)) <= RECORD_NORM);
        assert!((sum(&[&all[..10]], true)[..4].iter().sum::<f64>() - 1.0).abs() < 1e-6);
    }
}
