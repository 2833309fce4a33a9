//! Times a LoRA training step on a pretrained decoder, with and without per-record clipping, and prints one JSON
//! object.
//!
//! ```sh
//! cargo run --release -p tributary-torch --example tune_step -- FOLDER [RECORDS [TOKENS [REPEATS]]]
//! ```
//!
//! FOLDER holds `config.json` and `model.safetensors`. Every linear layer has an adapter of rank 8, and two threads are
//! used. No parameters are updated. `benchmarks/training/tuning.py` compares this benchmark with PEFT and Opacus.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Instant;

use tributary_data::Assets;
use tributary_data::assets::file_sha256;
use tributary_job::family::pretrained::{DecoderNetwork, PublicFile, Resolved};
use tributary_job::family::{Family as _, LoraSpec, LoraTarget, Pretrained};
use tributary_torch::{PretrainedTrainer, with_threads};
use tributary_training::{Batch, Rows, Trainer as _};

const THREADS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(1);

type Failure = Box<dyn std::error::Error>;

fn main() -> Result<(), Failure> {
    with_threads(THREADS, measure)
}

fn measure() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let folder = PathBuf::from(
        arguments.next().ok_or("pass the base model's folder as the first argument")?,
    );
    let mut next_argument_or =
        |default: usize| arguments.next().and_then(|n| n.parse().ok()).unwrap_or(default);
    let (records, tokens, repeats) =
        (next_argument_or(8), next_argument_or(128), next_argument_or(5));
    let config = std::fs::read(folder.join("config.json"))?;
    let network = DecoderNetwork::from_config(&serde_json::from_slice(&config)?)?;
    let file = |name: &str| -> Result<PublicFile, Failure> {
        let path = folder.join(name);
        let (bytes, sha256) = (path.metadata()?.len(), file_sha256(&path)?);
        Ok(PublicFile { name: name.to_owned(), bytes, sha256 })
    };
    let files = vec![file("config.json")?, file("model.safetensors")?];
    let vocabulary = network.vocabulary as usize;
    let model = Pretrained {
        base: "base".into(),
        lora: LoraSpec { rank: 8, alpha: 16.0, targets: LoraTarget::ALL.to_vec(), layers: None },
        microbatch: None,
        resolved: Resolved { network, files, ..Resolved::default() },
    };
    // Each row has one extra token, which is the target of the last position.
    let width = tokens + 1;
    let mut trainer =
        PretrainedTrainer::from_pretrained(&model, width, vocabulary, &Assets::new(&folder))?;
    let parameters = model.layout(width, vocabulary).initial_parameters(1);
    // Arbitrary deterministic tokens.
    let token = |i: usize| ((i * i * 31 + 7 * i) % vocabulary) as f32;
    let values: Vec<f32> = (0..records * width).map(token).collect();
    let labels = vec![0.0; records];
    let rows = Rows::new(&values, width)?;
    // Each text is one privacy unit, as at a node.
    let rows_per_unit = vec![1; records];
    let (unit_batch, batch) =
        (Batch::with_units(rows, &labels, &rows_per_unit)?, Batch::new(rows, &labels)?);
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..repeats {
        let start = Instant::now();
        trainer.clipped_gradient_sum(&parameters, &unit_batch, 1.0)?;
        times[0].push(start.elapsed().as_secs_f64());
        let start = Instant::now();
        trainer.gradient_sum(&parameters, &batch)?;
        times[1].push(start.elapsed().as_secs_f64());
    }
    // Median tokens per second, with and without clipping.
    let [private, plain] = times.map(|mut durations| {
        durations.sort_by(f64::total_cmp);
        (records * tokens) as f64 / durations[durations.len() / 2]
    });
    // `VmHWM` is the process's peak resident memory, in KiB.
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let peak = peak.and_then(|text| text.trim().trim_end_matches(" kB").parse::<f64>().ok());
    println!(
        "{{\"bench\":\"tune_step\",\"parameters\":{},\"private_tokens_per_second\":{private:.1},\
         \"plain_tokens_per_second\":{plain:.1},\"peak_gib\":{:.2}}}",
        parameters.len(),
        peak.unwrap_or(0.0) / f64::from(1 << 20)
    );
    Ok(())
}
