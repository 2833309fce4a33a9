//! Tests of the libtorch image trainer: conformance, input validation and learning.

use tributary_data::Assets;
use tributary_job::family::{ImageShape, ModelSpec};
use tributary_training::Trainer;

use super::*;

fn model(height: u32, width: u32, input_channels: u32, channels: &[u32], kernel: u32) -> Cnn {
    let image = ImageShape { height, width, channels: input_channels };
    Cnn { image, channels: channels.to_vec(), kernel, pool: 2, microbatch: 32 }
}

#[test]
fn passes_the_conformance_suite() {
    let models = [
        (model(6, 6, 2, &[4], 3), 72, 3),
        (model(8, 7, 1, &[3], 3), 56, 1),
        (model(10, 9, 1, &[3, 2], 2), 90, 2),
    ]
    .map(|(model, inputs, outputs)| (ModelSpec::Cnn(model), inputs, outputs));
    // `cargo xtask test --all` runs the remaining models.
    let count = if std::env::var_os("TRIBUTARY_ALL").is_some() { models.len() } else { 1 };
    tributary_conformance::suite_with_separate_unit_path(
        &|model, inputs, outputs| crate::trainer(model, inputs, outputs, &Assets::none()).unwrap(),
        &models[..count],
    );
}

#[test]
fn mismatched_image_or_kernel_size_is_refused() {
    let error = ImageTrainer::new(&model(8, 8, 1, &[3], 3), 63, 1).unwrap_err();
    assert_eq!(error, TrainerError::FeatureWidth { expected: 64, found: 63 });
    let error = ImageTrainer::new(&model(4, 4, 1, &[3], 5), 16, 1).unwrap_err().to_string();
    assert!(error.contains("does not fit into the 4 x 4 pixels"), "{error}");
}

/// Training with clipped gradients learns whether a red square is on the left or on the right. Pixels are row major
/// with interleaved channels, as in an image folder dataset.
#[test]
fn a_square_on_the_left_or_on_the_right_is_learned() {
    let image = |i: usize| {
        let (top, left_edge) =
            (i / 2 % 5, if i.is_multiple_of(2) { i / 10 % 2 } else { 4 + i / 10 % 2 });
        (0..64).flat_map(move |point| {
            let (y, x) = (point / 8, point % 8);
            let inside = (left_edge..left_edge + 3).contains(&x) && (top..top + 3).contains(&y);
            let colour = if inside { [220, 30, 20] } else { [20, 30 + 5 * (x + y), 90] };
            colour.map(|v| v as f32 / 255.0)
        })
    };
    let values: Vec<f32> = (0..48).flat_map(image).collect();
    let labels: Vec<f32> = (0..48).map(|i| (i % 2) as f32).collect();
    let model = model(8, 8, 3, &[4], 3);
    let mut trainer = ImageTrainer::new(&model, 192, 1).unwrap();
    let mut parameters = model.layout(192, 1).initial_parameters(3);
    let rows = Rows::new(&values, 192).unwrap();
    // Clip per record, and then per privacy unit, with 12 units of 4 images each.
    for units in [None, Some(vec![4u32; 12])] {
        let batch = match &units {
            None => Batch::new(rows, &labels).unwrap(),
            Some(units) => Batch::with_units(rows, &labels, units).unwrap(),
        };
        for _ in 0..150 {
            let sum = trainer.clipped_gradient_sum(&parameters, &batch, 0.5).unwrap().sum;
            parameters.iter_mut().zip(&sum).for_each(|(p, g)| *p -= 0.02 * *g as f32);
        }
        let found = trainer.predict(&parameters, rows).unwrap();
        let correct = found.iter().zip(&labels).filter(|(p, y)| (**p > 0.5) == (**y > 0.5));
        assert_eq!(correct.count(), 48);
    }
}
