//! `cargo xtask bench dp`: compares the noise samplers with opendp's, and a private training step with Opacus's.

use anyhow::Result;
use clap::Args;
use serde_json::{Value, json};

use super::build::Program;
use super::cell::{self, Cell};
use super::figures::{ratios_by_key, times};
use super::peers::OPACUS;
use crate::support::repo::Repo;

/// Noise scales at which the samplers are timed.
const SIGMAS: [&str; 4] = ["10", "100", "1000", "100000"];
/// The networks that both Tributary and Opacus train.
const MODELS: [&str; 3] = ["cnn", "mlp", "embedding"];

/// The metrics, as (key in `dp.json`, `bench` value of the output lines to read, field to read from those lines).
/// `plain` is a training step without differential privacy. `ghost` and `hooks` are Opacus's modes for ghost clipping
/// and for per-sample gradients.
const METRICS: [(&str, &str, &str); 8] = [
    ("discrete_gaussian_ns", "discrete_gaussian", "ns"),
    ("opendp_ns", "opendp", "ns"),
    ("opendp_measurement_ns", "opendp_measurement", "ns"),
    ("dp_step_ms", "dp_step", "private_ms"),
    ("plain_step_ms", "dp_step", "plain_ms"),
    ("opacus_ghost_ms", "opacus_step", "ghost_ms"),
    ("opacus_hooks_ms", "opacus_step", "hooks_ms"),
    ("opacus_plain_ms", "opacus_step", "plain_ms"),
];

/// Options of `cargo xtask bench dp`.
#[derive(Debug, Args)]
#[command(
    after_help = "Takes about three minutes after the build, and five more with --peers. Leave the machine idle meanwhile.\n\n\
        Results: target/bench/dp.json. Logs of the programs: target/bench/logs.\n\n\
        Examples:\n  \
        cargo xtask bench dp --quick\n  \
        cargo xtask bench dp --peers"
)]
pub struct DpArgs {
    /// Also time opendp's complete Gaussian mechanism (its measurement API) and Opacus's training steps. The first run
    /// downloads Opacus and PyTorch from PyPI (several gigabytes).
    #[arg(long)]
    peers: bool,
    /// Shorten the benchmark by using fewer noise samples and repetitions when timing the samplers.
    #[arg(long)]
    quick: bool,
}

/// Runs the benchmarks and writes the results to `dp.json`.
pub fn run(repo: &Repo, args: &DpArgs) -> Result<()> {
    cell::run(repo, "dp", &cells(args), |lines| summarise(lines, args.quick))
}

fn cells(args: &DpArgs) -> Vec<Cell> {
    let options = [args.quick.then_some("--quick"), args.peers.then_some("--measurement")];
    let options: Vec<_> = options.into_iter().flatten().collect();
    let mut samplers = Cell::new("dp-samplers", Program::Samplers, options.join(" "));
    for sigma in SIGMAS {
        for bench in ["discrete_gaussian", "opendp"] {
            samplers = samplers.require_line(json!({"bench": bench, "sigma": sigma}), "ns");
        }
    }
    let tributary_steps = training_step_cell("dp_step", Program::Torch("dp_step"));
    if !args.peers {
        return vec![samplers, tributary_steps];
    }
    let samplers = samplers.require_line(json!({"bench": "opendp_measurement"}), "ns");
    vec![
        samplers,
        tributary_steps,
        training_step_cell("opacus_step", Program::Script(&OPACUS, "opacus_peer.py")),
    ]
}

/// Returns a benchmark cell (one program invocation) that times the training steps of every network.
fn training_step_cell(bench: &str, program: Program) -> Cell {
    let mut cell = Cell::new(bench, program, "");
    for (.., field) in METRICS.into_iter().filter(|(_, source_bench, _)| *source_bench == bench) {
        for model in MODELS {
            cell = cell.require_line(json!({"bench": bench, "model": model}), field);
        }
    }
    cell
}

/// Summarises the output as medians: nanoseconds per sample by sigma, and milliseconds per step by network.
fn summarise(lines: &[Value], quick: bool) -> Value {
    let sampler = |bench| times(lines, bench, "sigma", "ns");
    let ratio = ratios_by_key(&sampler("opendp"), &sampler("discrete_gaussian"));
    let (steps, samples): (Vec<_>, Vec<_>) =
        lines.iter().partition(|line| line["model"].is_string());
    let mut file =
        json!({"quick": quick, "opendp_ratio": ratio, "lines": samples, "training_lines": steps});
    for (key, bench, field) in METRICS {
        let medians = times(lines, bench, if field == "ns" { "sigma" } else { "model" }, field);
        file[key] = json!((!medians.is_empty()).then_some(medians));
    }
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = r#"
{"bench":"discrete_gaussian","sigma":"10","samples":9,"ns":{"median":2.5,"min":2.0,"max":3.0,"n":5}}
{"bench":"discrete_gaussian","sigma":"100","samples":9,"ns":{"median":2.5}}
{"bench":"discrete_gaussian","sigma":"1000","samples":9,"ns":{"median":4.0}}
{"bench":"discrete_gaussian","sigma":"100000","samples":9,"ns":{"median":8.0}}
{"bench":"opendp","sigma":"10","samples":9,"ns":{"median":7000.0}}
{"bench":"opendp","sigma":"100","samples":9,"ns":{"median":7100.0}}
{"bench":"opendp","sigma":"1000","samples":9,"ns":{"median":7200.0}}
{"bench":"opendp","sigma":"100000","samples":9,"ns":{"median":8000.0}}
"#;

    /// Returns one output line of `bench` per network, each with the JSON fields in `times`.
    fn networks(bench: &str, times: &str) -> String {
        let line = |model| format!("{{\"bench\":\"{bench}\",\"model\":\"{model}\",{times}}}\n");
        MODELS.map(line).concat()
    }

    #[test]
    fn medians_are_collected_by_sigma_and_by_network() {
        let cells = cells(&DpArgs { peers: true, quick: true });
        assert_eq!(cells[0].arguments, "--quick --measurement");
        let outputs = [
            format!(r#"{OUTPUT}{{"bench":"opendp_measurement","sigma":"10","ns":9000.0}}"#),
            networks("dp_step", r#""private_ms":{"median":20.5},"plain_ms":{"median":9}"#),
            networks("opacus_step", r#""ghost_ms":{"median":41},"hooks_ms":9e2,"plain_ms":8"#),
        ];
        let lines =
            cells.iter().zip(outputs).flat_map(|(cell, output)| cell.read(&output).unwrap());
        let file = summarise(&lines.collect::<Vec<_>>(), true);
        for (key, subkey, expected) in [
            ("discrete_gaussian_ns", "100000", 8.0),
            ("opendp_ns", "1000", 7200.0),
            ("opendp_ratio", "1000", 1800.0),
            ("opendp_measurement_ns", "10", 9000.0),
            ("dp_step_ms", "mlp", 20.5),
            ("opacus_ghost_ms", "embedding", 41.0),
            ("opacus_hooks_ms", "cnn", 900.0),
        ] {
            assert_eq!(file[key][subkey], expected, "{key}");
        }
        assert_eq!(
            ["lines", "training_lines"].map(|key| file[key].as_array().unwrap().len()),
            [9, 6]
        );
    }

    #[test]
    fn missing_required_timing_is_an_error() {
        let [without_peers, with_peers] =
            [false, true].map(|peers| cells(&DpArgs { peers, quick: false }));
        assert!(
            summarise(&without_peers[0].read(OUTPUT).unwrap(), false)["opacus_ghost_ms"].is_null()
        );
        assert!(with_peers[0].read(OUTPUT).unwrap_err().to_string().contains("measurement"));
        for missing in ["\"opendp\"", "\"1000\""] {
            let error = without_peers[0].read(&OUTPUT.replace(missing, "\"x\"")).unwrap_err();
            assert!(error.to_string().contains(missing), "{error}");
        }
        let steps = networks("dp_step", r#""private_ms":1,"plain_ms":1"#).replace("mlp", "x");
        assert!(without_peers[1].read(&steps).unwrap_err().to_string().contains("mlp"));
    }
}
