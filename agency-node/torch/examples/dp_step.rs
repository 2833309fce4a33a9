//! Times one training step with and without per-record clipping, and prints one line of JSON per network.
//!
//! ```sh
//! cargo run --release -p tributary-torch --example dp_step [-- REPEATS [MODEL [MICROBATCH]]]
//! ```
//!
//! A private step runs the forward and backward passes and sums the clipped gradients of 256 rows, each of which is one
//! privacy unit. A non-private step runs only the two passes. Both kinds of step use two threads: the private step
//! gives each thread its own microbatches, and the non-private step uses libtorch's intra-op parallelism.
//! `cargo xtask bench dp` compares this benchmark with Opacus.

use std::num::NonZeroUsize;
use std::time::Instant;

use tch::{Device, Kind, Tensor};
use tributary_torch::private::{
    Network, Parameters, clipped_sum, models, plain_gradient, probe_independence,
};
use tributary_torch::{Inputs, with_threads};
use tributary_training::numerics::clipping::ClipNorm;

const BATCH: usize = 256;
const THREADS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(1);

type Failure = Box<dyn std::error::Error>;

fn main() -> Result<(), Failure> {
    with_threads(THREADS, measure_all)
}

fn measure_all() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let repeats = arguments.next().and_then(|n| n.parse().ok()).unwrap_or(15usize).max(7);
    let model_filter = arguments.next();
    let microbatch = arguments.next().and_then(|n| n.parse().ok());
    tch::manual_seed(1);
    let is_selected =
        |name: &str| model_filter.as_deref().is_none_or(|model_filter| model_filter == name);
    let random_integers = |upper_bound: i64, count: usize| {
        Vec::<i64>::try_from(Tensor::randint(
            upper_bound,
            [count as i64],
            (Kind::Int64, Device::Cpu),
        ))
    };
    let valid_rows = || Inputs::new(vec![false; BATCH]);
    let pixels = Tensor::randn([BATCH as i64 * 784], (Kind::Float, Device::Cpu));
    let images =
        valid_rows().with_floats(pixels.try_into()?, 784).with_labels(random_integers(10, BATCH)?);
    if is_selected("cnn") {
        let mut parameters = Parameters::new(Kind::Float, 1);
        let network = models::cnn(&mut parameters)?;
        measure("cnn", &network, &parameters, &images, microbatch.unwrap_or(128), repeats)?;
    }
    if is_selected("mlp") {
        let mut parameters = Parameters::new(Kind::Float, 1);
        let network = models::mlp(&mut parameters, &[784, 1024, 1024, 10])?;
        measure("mlp", &network, &parameters, &images, microbatch.unwrap_or(128), repeats)?;
    }
    if is_selected("embedding") {
        let mut parameters = Parameters::new(Kind::Float, 1);
        // The vocabulary has 10,000 tokens, and there are 10 classes. Each row is a text of 32 tokens.
        let network = models::embedding_classifier(&mut parameters, 10_000, 128, 512, 10)?;
        let inputs = valid_rows()
            .with_integers(random_integers(10_000, BATCH * 32)?, 32, 0)
            .with_labels(random_integers(10, BATCH)?);
        measure("embedding", &network, &parameters, &inputs, microbatch.unwrap_or(64), repeats)?;
    }
    Ok(())
}

fn measure(
    name: &str,
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &Inputs,
    microbatch: usize,
    repeats: usize,
) -> Result<(), Failure> {
    let clip_norm = ClipNorm::new(1.0)?;
    let tensors = inputs.tensors(0, BATCH, BATCH, Device::Cpu)?;
    tch::set_num_threads(1);
    let independence = probe_independence(network, parameters, &tensors, microbatch)?;
    let private_ms = step_times_ms(repeats, || {
        Ok(clipped_sum(network, parameters, inputs, clip_norm, microbatch)?.unclipped)
    })?;
    tch::set_num_threads(THREADS.get() as i32);
    let non_private_ms =
        step_times_ms(repeats, || Ok(plain_gradient(network, parameters, &tensors)?.len()))?;
    // The JSON keys must not be renamed. `independent_of_company` and `independent_of_place` report whether a row's
    // gradient is independent of the other rows and of its position in the microbatch.
    println!(
        "{{\"bench\":\"dp_step\",\"model\":\"{name}\",\"parameters\":{},\"batch\":{BATCH},\
         \"threads\":{THREADS},\"microbatch\":{microbatch},\"private_ms\":{},\"plain_ms\":{},\
         \"independent_of_company\":{},\"independent_of_place\":{}}}",
        parameters.dimension(),
        timing_summary_json(private_ms),
        timing_summary_json(non_private_ms),
        independence.of_other_rows,
        independence.of_position,
    );
    Ok(())
}

/// Runs two warm-up steps, and returns the duration of each further step in milliseconds.
fn step_times_ms(
    repeats: usize,
    mut step: impl FnMut() -> Result<usize, Failure>,
) -> Result<Vec<f64>, Failure> {
    let mut durations = Vec::with_capacity(repeats);
    for i in 0..repeats + 2 {
        let start = Instant::now();
        std::hint::black_box(step()?);
        if i >= 2 {
            durations.push(start.elapsed().as_secs_f64() * 1e3);
        }
    }
    Ok(durations)
}

fn timing_summary_json(mut times: Vec<f64>) -> String {
    times.sort_by(f64::total_cmp);
    let (n, median) = (times.len(), times[times.len() / 2]);
    format!(
        "{{\"median\":{median:.3},\"min\":{:.3},\"max\":{:.3},\"n\":{n}}}",
        times[0],
        times[n - 1]
    )
}
