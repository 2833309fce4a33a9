//! `cargo xtask bench load`: the aggregator's resource usage with many idle sessions, and in a round of many agencies
//! over mutual TLS. Memory is as reported by the operating system.

use anyhow::Result;
use clap::Args;
use serde_json::{Value, json};

use super::build::Program;
use super::cell::{self, Cell};
use super::figures::matching_lines;
use super::secagg;
use crate::support::repo::Repo;

/// Options of `cargo xtask bench load`.
#[derive(Debug, Args)]
#[command(after_help = "Results: target/bench/load.json. Logs: target/bench/logs.")]
pub struct LoadArgs {
    /// Number of idle sessions.
    #[arg(long, default_value_t = 500, value_name = "N")]
    idle: u32,
    /// Seconds for which the idle sessions stay open.
    #[arg(long, default_value_t = 30, value_name = "S")]
    hold: u32,
    /// Number of agencies in the measured secure aggregation round. With 0, no round is run.
    #[arg(long, default_value_t = 100, value_name = "N")]
    agencies: u32,
    /// Number of model parameters in the round.
    #[arg(long, default_value_t = 1_000_000, value_name = "N")]
    parameters: u32,
}

/// Runs the benchmarks and writes the results to `load.json`.
pub fn run(repo: &Repo, args: &LoadArgs) -> Result<()> {
    let idle = Cell::new(
        "load-idle",
        Program::Load,
        format!("--nodes {} --hold {}", args.idle, args.hold),
    );
    // A cell is one run of a benchmark program.
    let mut cells = vec![idle.require_line(json!({"bench": "idle"}), "connect_s")];
    if args.agencies > 0 {
        cells.push(secagg::round(args.agencies.into(), args.parameters.into(), 1));
    }
    cell::run(repo, "load", &cells, summarise)
}

fn summarise(lines: &[Value]) -> Value {
    let line = |bench: &str| {
        matching_lines(lines, &json!({"bench": bench})).next().unwrap_or(&Value::Null)
    };
    let (idle, round) = (line("idle"), line("round"));
    let mib = |bytes: &Value| bytes.as_f64().map(|bytes| bytes / f64::from(1 << 20));
    json!({
        "idle_mib": {"before": mib(&idle["rss_bytes_before"]), "with sessions": mib(&idle["rss_bytes_after"])},
        "idle_seconds": {"to connect": idle["connect_s"], "of processor time": idle["cpu_s_holding"]},
        "round_peak_mib": mib(&round["peak_rss_bytes"]),
        "idle": idle,
        "round": round,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_has_idle_results_and_null_for_a_skipped_round() {
        let file = summarise(&[json!({"bench": "idle", "nodes": 5, "rss_bytes_after": 3 << 20})]);
        assert_eq!(
            (&file["idle"]["nodes"], &file["idle_mib"]["with sessions"]),
            (&json!(5), &json!(3.0))
        );
        assert!(file["round"].is_null());
    }
}
