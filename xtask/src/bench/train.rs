//! `cargo xtask bench train`: decoder training throughput in tokens per second, with and without privacy, compared with
//! PyTorch and Opacus.

use anyhow::Result;
use clap::Args;
use serde_json::{Value, json};

use super::build::Program;
use super::cell::{self, Cell};
use super::figures::times;
use super::peers::OPACUS;
use crate::support::repo::Repo;

/// The decoders, named by parameter count, that both Tributary and the compared systems train.
const MODELS: [&str; 2] = ["1m", "25m"];

/// Options of `cargo xtask bench train`.
#[derive(Debug, Args)]
#[command(
    after_help = "Takes about two minutes after the build, and five more with --peers. Leave the machine \
        idle meanwhile.\n\n\
        Results: target/bench/train.json, maps by model: `tokens_per_second` without privacy,\n\
        `private_tokens_per_second` with per-sequence gradient clipping, and with --peers\n\
        `pytorch_tokens_per_second`, `opacus_tokens_per_second` (ghost clipping) and\n\
        `opacus_hooks_tokens_per_second` (Opacus's default mode)."
)]
pub struct TrainArgs {
    /// Also measure PyTorch and Opacus. The first run downloads them from PyPI (several gigabytes).
    #[arg(long)]
    peers: bool,
    /// Number of timed steps per measurement.
    #[arg(long, value_name = "N", default_value_t = 7, value_parser = clap::value_parser!(u32).range(3..=100))]
    repeats: u32,
    /// Measure only this decoder model: `1m` or `25m`, named by parameter count in millions.
    #[arg(long, value_name = "MODEL", value_parser = MODELS)]
    model: Option<String>,
}

/// Measures and writes `train.json`.
pub fn run(repo: &Repo, args: &TrainArgs) -> Result<()> {
    let arguments = format!("{} {}", args.repeats, args.model.as_deref().unwrap_or_default());
    let cell = |name: &str, program, field| {
        Cell::new(name, program, &arguments).require_line(json!({"bench": name}), field)
    };
    let mut cells = vec![cell("lm_step", Program::Torch("lm_step"), "private_tokens_per_second")];
    if args.peers {
        cells.push(cell(
            "lm_peer",
            Program::Script(&OPACUS, "lm_peer.py"),
            "pytorch_tokens_per_second",
        ));
    }
    cell::run(repo, "train", &cells, summarise)
}

/// The metrics, as (key in `train.json`, `bench` value of the output lines to read, field to read from those lines).
const METRICS: [(&str, &str, &str); 5] = [
    ("tokens_per_second", "lm_step", "plain_tokens_per_second"),
    ("private_tokens_per_second", "lm_step", "private_tokens_per_second"),
    ("pytorch_tokens_per_second", "lm_peer", "pytorch_tokens_per_second"),
    ("opacus_tokens_per_second", "lm_peer", "opacus_tokens_per_second"),
    ("opacus_hooks_tokens_per_second", "lm_peer", "opacus_hooks_tokens_per_second"),
];

/// Collects the measurements into maps keyed by model.
fn summarise(lines: &[Value]) -> Value {
    let mut file = json!({"lines": lines});
    for (key, bench, field) in METRICS {
        let by_model = times(lines, bench, "model", field);
        file[key] = json!((!by_model.is_empty()).then_some(by_model));
    }
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_become_maps_by_model() {
        let file = summarise(&[
            json!({"bench": "lm_step", "model": "1m", "plain_tokens_per_second": 9.0}),
            json!({"bench": "lm_peer", "model": "1m", "opacus_tokens_per_second": 1.5}),
        ]);
        assert_eq!(file["tokens_per_second"], json!({"1m": 9.0}));
        assert_eq!(file["opacus_tokens_per_second"]["1m"], 1.5);
        assert!(file["pytorch_tokens_per_second"].is_null());
    }
}
