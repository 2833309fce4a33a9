//! Tests loading, training and evaluation on a wide table of pixels.

use super::*;
use crate::built_in::BuiltInTrainer;
use crate::local::{LocalTraining, Optimiser, Source, train};
use tributary_job::ParameterLayout;
use tributary_job::family;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, ModelSpec};

/// Generates a CSV table of 28 x 28 images with one column per pixel, like MNIST. Each of the ten classes is a pattern
/// of noisy bars.
fn digits(count: usize) -> (String, DataSpec) {
    let mut text: String = (0..784).map(|i| format!("p{i},")).collect();
    text.push_str("label\n");
    let mut state = 1u64;
    for row in 0..count {
        let class = row % 10;
        for pixel in 0..784 {
            // The top seven bits of a linear congruential generator give noise from 0 to 127.
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let noise = (state >> 57) as usize;
            let bar = pixel / 28 / 3 == class || pixel % 28 / 3 == (class + 3) % 10;
            text += &format!("{},", if bar { 128 + noise } else { noise });
        }
        text += &format!("{class}\n");
    }
    let spec = DataSpec::new(
        LabelSpec::classes("label", (0..10).map(|i| i.to_string())),
        vec![FeatureSpec::Block { prefix: "p".into(), count: 784, min: 0.0, max: 255.0 }],
    );
    (text, spec)
}

#[test]
fn ten_class_logistic_model_learns_a_pixel_table() {
    let (text, spec) = digits(1500);
    let (data, skipped) = Dataset::read_tolerant(text.as_bytes(), &spec).unwrap();
    assert!(!skipped.any());
    // The pixels form one block feature. They do not count as numeric features, so no normalisation statistics are
    // computed for them.
    assert_eq!((data.len(), data.input_width(), data.numeric_count()), (1500, 784, 0));
    assert!(data.statistics_contribution(&[0, 1]).is_empty());
    let normalisation = Normalisation::identity(0);
    let mut inputs = Vec::new();
    data.features(&[0, 7], &normalisation, &mut inputs);
    assert!(inputs.len() == 2 * 784 && inputs.iter().all(|v| (0.0..=1.0).contains(v)));
    assert_eq!(data.labels(&[0, 7, 19]), [0.0, 7.0, 9.0]);
    let model = ModelSpec::Mlp(family::Mlp { hidden: vec![] });
    let mut trainer = BuiltInTrainer::new(&model, 784, 10);
    let initial = ParameterLayout::from_model(&model, 784, 10).initial_parameters(1);
    let rows: Vec<u32> = (0..1500).collect();
    let (training_rows, held_out) = rows.split_at(1000);
    let mut measure =
        |p: &[f32]| evaluate(&mut trainer, p, &data, held_out, &normalisation).unwrap();
    let before = measure(&initial);
    assert!(before.accuracy.unwrap() < 0.5 && before.auc.is_none());
    let settings = LocalTraining {
        epochs: 5,
        steps: None,
        batch_size: 256,
        optimiser: Optimiser::Sgd { learning_rate: 0.1, momentum: 0.5 },
        seed: 1,
        proximal: 0.0,
    };
    let source = [Source { dataset: &data, rows: training_rows }];
    let mut trainer = BuiltInTrainer::new(&model, 784, 10);
    let trained = train(&mut trainer, &source, &normalisation, initial, &settings).unwrap();
    let after = evaluate(&mut trainer, &trained, &data, held_out, &normalisation).unwrap();
    assert!(after.accuracy.unwrap() > 0.95, "{after:?}");
    assert!(after.log_loss.unwrap() < before.log_loss.unwrap() / 2.0);
}
