//! Runs the suite on the trainers that are written in Rust. `tributary-torch` runs it on the trainer programs.

use std::num::NonZeroUsize;

use tributary_job::family::{Cnn, Cox, ImageShape};
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Transform};
use tributary_training::built_in::image_trainer;
use tributary_training::{BuiltInTrainer, CoxTrainer};

use super::*;

#[test]
fn passes_the_conformance_suite() {
    suite(&|model, inputs, outputs| Box::new(BuiltInTrainer::new(model, inputs, outputs)));
}

#[test]
fn passes_the_conformance_suite_for_every_label_kind() {
    let mut weighted = LabelSpec::binary("y", "1", "0");
    weighted.class_weights = [("1".to_owned(), 4.0)].into();
    for (label, label_kind) in [
        // Class weights are scaled to a maximum of 1, so negative records have the weight 1/4.
        (weighted, LabelKind::Weighted(0.25)),
        (LabelSpec::number("y", 0.0, 1.0), LabelKind::Number),
        (LabelSpec::count("y", 9.0), LabelKind::Count),
    ] {
        let make = |model: &ModelSpec, inputs, _| -> Box<dyn Trainer> {
            let feature =
                |index| FeatureSpec::numeric(format!("x{index}"), 0.0, 1.0, Transform::default());
            let data = DataSpec::new(label.clone(), (0..inputs).map(feature).collect());
            Box::new(BuiltInTrainer::from_spec(model, &data))
        };
        suite_for_labels(&make, label_kind);
    }
}

#[test]
fn image_trainer_passes_the_conformance_suite() {
    let model = |height, width, input_channels, channels: &[u32], kernel| {
        let image = ImageShape { height, width, channels: input_channels };
        Cnn { image, channels: channels.to_vec(), kernel, pool: 2, microbatch: 32 }
    };
    // Each case is (model, values per image, logits).
    let models = [
        (model(6, 6, 2, &[4], 3), 72, 3),
        (model(8, 7, 1, &[3], 3), 56, 1),
        (model(10, 9, 1, &[3, 2], 2), 90, 2),
        (model(12, 12, 1, &[18, 5], 3), 144, 2),
    ];
    let models = models.map(|(model, inputs, outputs)| (ModelSpec::Cnn(model), inputs, outputs));
    let make = |model: &ModelSpec, inputs, outputs| {
        let ModelSpec::Cnn(model) = model else { panic!("expected a convolutional network") };
        image_trainer(model, inputs, outputs, NonZeroUsize::MIN).unwrap()
    };
    let count = if is_full_test_run() { models.len() } else { 1 };
    suite_for_models(&make, &models[..count]);
}

#[test]
fn cox_trainer_passes_the_conformance_suite() {
    suite_for_models(
        &|model, inputs, _| match model {
            ModelSpec::Cox(model) => Box::new(CoxTrainer::new(model, inputs).unwrap()),
            other => panic!("{other:?}"),
        },
        &[(&[0.5, 1.0, 4.0][..], 6), (&[2.0], 3)].map(|(intervals, inputs)| {
            (ModelSpec::Cox(Cox { intervals: intervals.to_vec() }), inputs, 1)
        }),
    );
}
