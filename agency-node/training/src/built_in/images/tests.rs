//! Tests of the image trainer: input validation and independence of the thread count.

use tributary_job::family::{Family as _, ImageShape};

use super::*;
use crate::batch::{Batch, MICROBATCH, Rows};

fn model(height: u32, width: u32, input_channels: u32, channels: &[u32], kernel: u32) -> Cnn {
    let image = ImageShape { height, width, channels: input_channels };
    Cnn { image, channels: channels.to_vec(), kernel, pool: 2, microbatch: 32 }
}

#[test]
fn mismatched_image_or_kernel_size_is_refused() {
    let error = image_trainer(&model(8, 8, 1, &[3], 3), 63, 1, NonZeroUsize::MIN).err().unwrap();
    assert_eq!(error, TrainerError::FeatureWidth { expected: 64, found: 63 });
    let error = image_trainer(&model(4, 4, 1, &[3], 5), 16, 1, NonZeroUsize::MIN)
        .err()
        .unwrap()
        .to_string();
    assert!(error.contains("does not fit into the 4 x 4 pixels"), "{error}");
}

#[test]
fn results_are_bit_identical_for_any_thread_count() {
    let model = model(9, 8, 1, &[5], 3);
    let parameters = model.layout(72, 3).initial_parameters(2);
    let rows = 5 * MICROBATCH + 3;
    let values: Vec<f32> = (0..rows * 72).map(|i| (i as f32 * 0.37).sin()).collect();
    let labels: Vec<f32> = (0..rows).map(|i| (i % 3) as f32).collect();
    let batch = Batch::new(Rows::new(&values, 72).unwrap(), &labels).unwrap();
    let results = |threads| {
        let threads = NonZeroUsize::new(threads).unwrap();
        let mut trainer = image_trainer(&model, 72, 3, threads).unwrap();
        let clipped = trainer.clipped_gradient_sum(&parameters, &batch, 0.1).unwrap();
        (clipped, trainer.predict(&parameters, batch.rows()).unwrap())
    };
    let single_threaded = results(1);
    assert!([2, 3, 64].iter().all(|threads| results(*threads) == single_threaded));
}
