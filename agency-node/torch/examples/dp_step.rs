//! Times one training step, private and not, and prints one JSON object a line for each network.
//!
//! ```sh
//! cargo run --release -p tributary-torch --example dp_step [-- REPEATS [MODEL]]
//! ```
//!
//! A private step is forward, backward and the sum of clipped gradients over 256 rows, each row a
//! unit; the non-private step is forward and backward. Two threads: each with microbatches of its own in a
//! private step, both in every operation of libtorch in the non-private step. `cargo xtask bench dp` runs this
//! beside Opacus. It is a benchmark only.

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
    let only = arguments.next();
    let microbatch = arguments.next().and_then(|n| n.parse().ok());
    tch::manual_seed(1);
    let wanted = |name: &str| only.as_deref().is_none_or(|only| only == name);
    let random_integers = |below: i64, count: usize| {
        Vec::<i64>::try_from(Tensor::randint(below, [count as i64], (Kind::Int64, Device::Cpu)))
    };
    let rows = || Inputs::new(vec![false; BATCH]);
    let pixels = Tensor::randn([BATCH as i64 * 784], (Kind::Float, Device::Cpu));
    let images =
        rows().with_floats(pixels.try_into()?, 784).with_labels(random_integers(10, BATCH)?);
    if wanted("cnn") {
        let mut parameters = Parameters::new(Kind::Float, 1);
        let network = models::cnn(&mut parameters)?;
        measure("cnn", &network, &parameters, &images, microbatch.unwrap_or(128), repeats)?;
    }
    if wanted("mlp") {
        let mut parameters = Parameters::new(Kind::Float, 1);
        let network = models::mlp(&mut parameters, &[784, 1024, 1024, 10])?;
        measure("mlp", &network, &parameters, &images, microbatch.unwrap_or(128), repeats)?;
    }
    if wanted("embedding") {
        let mut parameters = Parameters::new(Kind::Float, 1);
        let network = models::embedding_classifier(&mut parameters, 10_000, 128, 512, 10)?;
        let inputs = rows()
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
    let found = probe_independence(network, parameters, &tensors, microbatch)?;
    let private = times(repeats, || {
        Ok(clipped_sum(network, parameters, inputs, clip_norm, microbatch)?.unclipped)
    })?;
    tch::set_num_threads(THREADS.get() as i32);
    let plain = times(repeats, || Ok(plain_gradient(network, parameters, &tensors)?.len()))?;
    println!(
        "{{\"bench\":\"dp_step\",\"model\":\"{name}\",\"parameters\":{},\"batch\":{BATCH},\
         \"threads\":{THREADS},\"microbatch\":{microbatch},\"private_ms\":{},\"plain_ms\":{},\
         \"independent_of_company\":{},\"independent_of_place\":{}}}",
        parameters.dimension(),
        statistics(private),
        statistics(plain),
        found.of_other_rows,
        found.of_position,
    );
    Ok(())
}

/// Milliseconds of each repeat, after two warm-up steps.
fn times(
    repeats: usize,
    mut step: impl FnMut() -> Result<usize, Failure>,
) -> Result<Vec<f64>, Failure> {
    let mut all = Vec::with_capacity(repeats);
    for i in 0..repeats + 2 {
        let start = Instant::now();
        std::hint::black_box(step()?);
        if i >= 2 {
            all.push(start.elapsed().as_secs_f64() * 1e3);
        }
    }
    Ok(all)
}

fn statistics(mut times: Vec<f64>) -> String {
    times.sort_by(f64::total_cmp);
    let (n, middle) = (times.len(), times[times.len() / 2]);
    format!(
        "{{\"median\":{middle:.3},\"min\":{:.3},\"max\":{:.3},\"n\":{n}}}",
        times[0],
        times[n - 1]
    )
}
