//! `dp-bench [--quick] [--measurement]` times Tributary's and opendp's discrete Gaussian samplers on one core, and
//! prints nanoseconds per sample as JSON lines. `--measurement` also times opendp's complete measurement API.
//!
//! This program neither compares nor stores the results.

use std::hint::black_box;
use std::process::ExitCode;
use std::time::Instant;

use serde_json::json;
use tributary_dp::{DiscreteGaussian, SecretRng};
use tributary_dp_oracle::{measurement, samples};

/// The sigmas at which both samplers are measured.
const SIGMAS: [f64; 6] = [3.0, 10.0, 100.0, 1000.0, 1e4, 1e5];

/// The size of a benchmark run.
struct Effort {
    /// Samples per repetition from Tributary's sampler: a model-sized vector.
    tributary_samples: usize,
    /// Samples per repetition from opendp's sampler.
    opendp_samples: usize,
    /// Number of timed repetitions after one warm-up.
    repeats: usize,
}

const FULL: Effort = Effort { tributary_samples: 4_000_000, opendp_samples: 20_000, repeats: 9 };
const QUICK: Effort = Effort { tributary_samples: 1_000_000, opendp_samples: 4_000, repeats: 5 };

fn main() -> ExitCode {
    let (mut effort, mut with_measurement) = (FULL, false);
    for argument in std::env::args().skip(1) {
        match argument.as_str() {
            "--quick" => effort = QUICK,
            "--measurement" => with_measurement = true,
            other => {
                eprintln!("unknown argument {other}; usage: dp-bench [--quick] [--measurement]");
                return ExitCode::from(2);
            }
        }
    }
    match measure(&effort, with_measurement) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Times both samplers at every sigma. With `with_measurement`, also times opendp's complete measurement API.
fn measure(effort: &Effort, with_measurement: bool) -> Result<(), String> {
    let mut rng = SecretRng::from_os().map_err(|e| e.to_string())?;
    let mut values = vec![0_i64; effort.tributary_samples];
    for sigma in SIGMAS {
        let sampler = DiscreteGaussian::new(sigma).map_err(|e| e.to_string())?;
        let times = timed(effort.repeats, effort.tributary_samples, || {
            sampler.add_noise(black_box(&mut values), &mut rng);
            Ok(())
        })?;
        print("discrete_gaussian", sigma, effort.tributary_samples, &times);
    }
    for sigma in SIGMAS {
        let times = timed(effort.repeats, effort.opendp_samples, || {
            black_box(samples(sigma, effort.opendp_samples)).map(drop).map_err(|e| e.to_string())
        })?;
        print("opendp", sigma, effort.opendp_samples, &times);
    }
    let zeros = vec![0_i64; effort.opendp_samples];
    for sigma in SIGMAS.into_iter().filter(|_| with_measurement) {
        let release = measurement(sigma).map_err(|e| e.to_string())?;
        let times = timed(effort.repeats, effort.opendp_samples, || {
            black_box(release.invoke(&zeros)).map(drop).map_err(|e| e.to_string())
        })?;
        print("opendp_measurement", sigma, effort.opendp_samples, &times);
    }
    Ok(())
}

/// Runs the closure once to warm up, and then `repeats` more times. Returns the nanoseconds per sample of each timed
/// run, in ascending order.
fn timed(
    repeats: usize,
    samples: usize,
    mut once: impl FnMut() -> Result<(), String>,
) -> Result<Vec<f64>, String> {
    once()?;
    let mut times = Vec::with_capacity(repeats);
    for _ in 0..repeats {
        let start = Instant::now();
        once()?;
        times.push(start.elapsed().as_secs_f64() * 1e9 / samples as f64);
    }
    times.sort_by(f64::total_cmp);
    Ok(times)
}

fn print(bench: &str, sigma: f64, samples: usize, times: &[f64]) {
    let rounded = |ns: Option<&f64>| (ns.copied().unwrap_or_default() * 1000.0).round() / 1000.0;
    let ns = json!({
        "median": rounded(times.get(times.len() / 2)),
        "min": rounded(times.first()),
        "max": rounded(times.last()),
        "n": times.len(),
    });
    println!(
        "{}",
        json!({"bench": bench, "sigma": sigma.to_string(), "samples": samples, "ns": ns})
    );
}
