//! Times the same batches in-process and through the `tributary-trainer` child process, and prints a JSON object with
//! the seconds per step in-process (`inside_s`) and in the child process (`program_s`), and their ratio.
//!
//! ```sh
//! cargo run --release -p tributary-torch --example process_overhead
//! ```
//!
//! A step sums the clipped gradients of 4096 rows on one thread, and each row is one privacy unit. Each timing is the
//! fastest of three calls. Build the trainer first (`cargo build --release -p tributary-torch`). This is only a
//! benchmark.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tributary_job::ParameterLayout;
use tributary_job::family::{Cnn, ImageShape, ModelSpec};
use tributary_torch::ImageTrainer;
use tributary_training::remote::{ProcessPool, Program, RemoteTrainer};
use tributary_training::{Batch, Compute, Rows, Trainer, TrainerError};

const ROWS: usize = 4096;

fn main() -> Result<(), TrainerError> {
    let image = ImageShape { height: 28, width: 28, channels: 1 };
    let model = Cnn { image, channels: vec![8], kernel: 3, pool: 2, microbatch: 128 };
    let process = Arc::new(ProcessPool::new(Program {
        library: tributary_training::remote::Library::Libtorch,
        path: None,
        compute: Compute::default(),
        assets: None,
        timeout: Duration::from_secs(600),
    }));
    // The model has 28 * 28 = 784 inputs and 10 classes.
    let mut in_process = ImageTrainer::new(&model, 784, 10)?;
    let model = ModelSpec::Cnn(model);
    let mut program = RemoteTrainer::open(process, &model, 784, 10)?;
    let in_process = fastest_step_seconds(&mut in_process, &model, 784, 10)?;
    let program = fastest_step_seconds(&mut program, &model, 784, 10)?;
    println!(
        "{{\"model\":\"{model:?}\",\"rows\":{ROWS},\"inside_s\":{in_process:.5},\"program_s\":{program:.5},\"ratio\":{:.3}}}",
        program / in_process
    );
    Ok(())
}

/// The fastest of three steps, after one warm-up step.
fn fastest_step_seconds(
    trainer: &mut dyn Trainer,
    model: &ModelSpec,
    inputs: usize,
    outputs: usize,
) -> Result<f64, TrainerError> {
    let parameters = ParameterLayout::from_model(model, inputs, outputs).initial_parameters(1);
    // Deterministic pseudorandom pixel values; the two constants are arbitrary primes.
    let value = |i: usize| ((i * 7919 % 10_007) as f32 / 10_007.0).powi(2);
    let values: Vec<f32> = (0..ROWS * inputs).map(value).collect();
    let labels: Vec<f32> = (0..ROWS).map(|i| (i % outputs.max(2)) as f32).collect();
    let batch = Batch::new(Rows::new(&values, inputs)?, &labels)?;
    let mut fastest = f64::INFINITY;
    for call in 0..4 {
        let start = Instant::now();
        std::hint::black_box(trainer.clipped_gradient_sum(&parameters, &batch, 1.0)?);
        if call > 0 {
            fastest = fastest.min(start.elapsed().as_secs_f64());
        }
    }
    Ok(fastest)
}
