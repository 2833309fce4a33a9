//! `cargo xtask bench secagg`: defines the benchmark's cells (single program invocations) and summarises their output.
//!
//! Each Flower cell runs right after the Tributary cell that it is compared with, so that both see the machine in the
//! same state.

use anyhow::{Result, bail};
use clap::Args;
use serde_json::{Value, json};

use super::build::Program;
use super::cell::{self, Cell};
use super::figures::{ByKey, matching_lines, ratio, ratios_by_key, time};
use super::peers::FLOWER;
use crate::support::repo::Repo;

/// Number of pairwise masks of a node in a cohort of ten.
const MASKS: u64 = 9;
/// Number of nodes in the rounds that are compared with Flower.
const NODES: u64 = 10;
/// Vector lengths at which Flower is also measured.
const COMPARED_DIMENSIONS: [u64; 2] = [1_000_000, 10_000_000];
/// Name of the timing field in the mask kernel's output.
const MASK_NS: &str = "ns_per_parameter_and_mask";

/// Options of `cargo xtask bench secagg`.
#[derive(Debug, Args)]
#[command(
    after_help = "Takes about 5 minutes after the build, with --peers about 10, with --quick \
        about one. Leave the machine idle meanwhile.\n\n\
        Results: target/bench/secagg.json. Logs of the programs: target/bench/logs.\n\n\
        Examples:\n  \
        cargo xtask bench secagg --quick\n  \
        cargo xtask bench secagg --peers\n  \
        cargo xtask bench secagg --peers --cells kernel,10x1e6"
)]
pub struct SecaggArgs {
    /// Also measure Flower, which pip installs into target/bench/venv.
    #[arg(long)]
    peers: bool,
    /// Run fewer and smaller measurements (cells).
    #[arg(long)]
    quick: bool,
    /// Run only these cells, separated by commas, such as `10x1e6` (10 nodes, 1e6 parameters). With --peers, their
    /// Flower counterparts also run. An unknown name causes an error that lists the valid names.
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    cells: Vec<String>,
    /// Number of timed rounds per cell, overriding each cell's default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: Option<u32>,
}

/// Measures and writes `secagg.json`.
pub fn run(repo: &Repo, args: &SecaggArgs) -> Result<()> {
    cell::run(repo, "secagg", &select(plan(args), &args.cells)?, |lines| {
        summarise(lines, args.peers)
    })
}

/// Returns a cell that measures Tributary's rounds over loopback network connections.
pub fn round(nodes: u64, dim: u64, rounds: u32) -> Cell {
    let arguments = format!("round --nodes {nodes} --dim {dim} --rounds {rounds}");
    Cell::new(cell_name(nodes, dim), Program::Secagg, arguments)
        .require_line(json!({"bench": "round", "nodes": nodes, "dim": dim}), "round_s")
}

/// Returns each Tributary cell with the Flower cells that it is compared with.
fn plan(args: &SecaggArgs) -> Vec<(Cell, Vec<Cell>)> {
    let rounds = |full, short| args.rounds.unwrap_or(if args.quick { short } else { full });
    let peer_cells = |cells: [Cell; 2]| if args.peers { cells.to_vec() } else { Vec::new() };
    let kernel = Cell::new("kernel", Program::Secagg, "kernel")
        .require_line(json!({"bench": "mask", "bits": 16}), MASK_NS)
        .require_line(json!({"bench": "mask", "bits": 32}), MASK_NS)
        .require_line(json!({"bench": "node"}), "total_s");
    let mut cells = vec![(kernel, peer_cells(COMPARED_DIMENSIONS.map(flower_node)))];
    for dim in COMPARED_DIMENSIONS.into_iter().take(if args.quick { 1 } else { 2 }) {
        let flower = [true, false].map(|secagg| flower_round(dim, secagg, rounds(3, 2)));
        cells.push((round(NODES, dim, rounds(5, 3)), peer_cells(flower)));
    }
    // These cells measure memory, for which one or two rounds suffice. Each is (nodes, parameters, rounds). The last
    // has the size of a small foundation model.
    let large = [(50, 10_000_000, 2), (100, 10_000_000, 1), (NODES, 100_000_000, 1)];
    for (nodes, dim, default_rounds) in large.into_iter().filter(|_| !args.quick) {
        cells.push((round(nodes, dim, rounds(default_rounds, 1)), Vec::new()));
    }
    // A vector of one parameter measures the fixed overhead of a round.
    cells.push((round(100, 1, rounds(5, 2)), Vec::new()));
    // The `virtual` benchmark runs the protocol with many nodes in one process.
    let (nodes, dim) = if args.quick { (200, 10_000) } else { (1000, 100_000) };
    let arguments = format!("virtual --nodes {nodes} --dim {dim} --dropout 0.05");
    let virtual_cell =
        Cell::new(format!("virtual-{}", cell_name(nodes, dim)), Program::Secagg, arguments);
    let exact = json!({"bench": "virtual", "nodes": nodes, "dim": dim, "exact": true});
    cells.push((virtual_cell.require_line(exact, "round_s"), Vec::new()));
    cells
}

/// Returns a cell that times one node's computation using Flower's functions.
fn flower_node(dim: u64) -> Cell {
    // The script's arguments are the vector length, the number of masks and the number of repeats.
    let name = format!("flower-node-{}", format_dimension(dim));
    Cell::new(name, Program::Script(&FLOWER, "flower_node.py"), format!("{dim} {MASKS} 5"))
        .require_line(json!({"bench": "flower_node", "d": dim}), "total_s")
}

/// Returns a cell that times rounds of Flower's simulation, with or without SecAgg+.
fn flower_round(dim: u64, secagg: bool, rounds: u32) -> Cell {
    let name =
        format!("flower-{}-{}", if secagg { "secagg" } else { "plain" }, cell_name(NODES, dim));
    let arguments = format!("{dim} {} {rounds}", u8::from(secagg));
    let line = json!({"bench": "flower_round", "nodes": NODES, "dim": dim, "secagg": secagg});
    Cell::new(name, Program::Script(&FLOWER, "flower_round.py"), arguments)
        .require_line(line, "round_s")
}

/// Returns the named cells and their Flower counterparts, or all cells if `names` is empty.
fn select(plan: Vec<(Cell, Vec<Cell>)>, names: &[String]) -> Result<Vec<Cell>> {
    let (mut all_names, mut chosen) = (Vec::new(), Vec::new());
    for (tributary, flower_cells) in plan {
        let selects_group = names.is_empty() || names.contains(&tributary.name);
        for cell in [tributary].into_iter().chain(flower_cells) {
            all_names.push(cell.name.clone());
            chosen.extend((selects_group || names.contains(&cell.name)).then_some(cell));
        }
    }
    if let Some(unknown) = names.iter().find(|name| !all_names.contains(name)) {
        bail!(
            "there is no cell `{unknown}` in this run; --cells accepts: {}",
            all_names.join(", ")
        );
    }
    Ok(chosen)
}

/// Builds the results. Time ratios are Flower's time divided by Tributary's. Memory is reported as peak resident bytes
/// divided by the model's size in float32.
fn summarise(lines: &[Value], peers: bool) -> Value {
    let seconds =
        |fields: Value| by_cohort(matching_lines(lines, &fields), |line| time(line, "round_s"));
    let round_seconds = seconds(json!({"bench": "round"}));
    // Per-parameter figures are meaningless for a vector of one parameter.
    let large =
        || matching_lines(lines, &json!({"bench": "round"})).filter(|line| line["dim"] != 1);
    let memory = |field: &str| {
        by_cohort(large(), |line| ratio(line[field].as_f64()?, line["model_bytes"].as_f64()?))
    };
    let is_flower =
        |line: &&Value| line["bench"] == "flower_node" || line["bench"] == "flower_round";
    let (flower, tributary): (Vec<_>, Vec<_>) = lines.iter().partition(is_flower);
    let mut file = json!({
        "mask_ns_per_parameter_u16": mask_ns(lines, 16),
        "mask_ns_per_parameter_u32": mask_ns(lines, 32),
        "round_seconds": round_seconds,
        "peak_rss_over_model": memory("peak_rss_bytes"),
        "node_peak_rss_over_model": memory("node_peak_rss_bytes"),
        "bytes_up_per_parameter": by_cohort(large(), |line| line["bytes_up_per_parameter"].as_f64()),
        "overhead_seconds_100_nodes": round_seconds.get(&cell_name(100, 1)),
        "virtual_round_seconds": seconds(json!({"bench": "virtual"})),
        "virtual": matching_lines(lines, &json!({"bench": "virtual"})).last(),
        "lines": tributary,
    });
    if peers {
        let rounds = |secagg| {
            ratios_by_key(
                &seconds(json!({"bench": "flower_round", "secagg": secagg})),
                &round_seconds,
            )
        };
        let nodes =
            ratios_by_key(&node_seconds(lines, "flower_node"), &node_seconds(lines, "node"));
        file["flower_node_ratio"] = json!(nodes.get("1e7"));
        file["flower_node_ratios"] = json!(nodes);
        file["flower_round_ratio"] = json!(rounds(true));
        file["flower_plain_ratio"] = json!(rounds(false));
        file["flower"] = json!(flower);
    }
    file
}

/// The fastest kernel's time at the largest dimension, in nanoseconds per parameter and mask. At smaller dimensions,
/// CPU caches would distort the result.
fn mask_ns(lines: &[Value], bits: u64) -> Option<f64> {
    let masks = || matching_lines(lines, &json!({"bench": "mask", "bits": bits}));
    let largest = masks().filter_map(|line| line["d"].as_u64()).max()?;
    let at_largest = masks().filter(|line| line["d"] == largest);
    at_largest.filter_map(|line| time(line, MASK_NS)).min_by(f64::total_cmp)
}

/// Returns a node's computation time with nine pairwise masks, by dimension. If several integer widths were measured,
/// the slowest is used.
fn node_seconds(lines: &[Value], bench: &str) -> ByKey {
    let mut seconds = ByKey::new();
    for line in matching_lines(lines, &json!({"bench": bench, "masks": MASKS})) {
        if let (Some(d), Some(total)) = (line["d"].as_u64(), time(line, "total_s")) {
            let slowest = seconds.entry(format_dimension(d)).or_insert(total);
            *slowest = slowest.max(total);
        }
    }
    seconds
}

/// Collects a metric by cell name, that is, by number of nodes and vector length.
fn by_cohort<'a>(
    lines: impl Iterator<Item = &'a Value>,
    metric: impl Fn(&Value) -> Option<f64>,
) -> ByKey {
    let entry = |line: &Value| {
        Some((cell_name(line["nodes"].as_u64()?, line["dim"].as_u64()?), metric(line)?))
    };
    lines.filter_map(entry).collect()
}

/// Formats a number of parameters: powers of ten from 10,000 upwards as `1e7`, and everything else in digits.
fn format_dimension(d: u64) -> String {
    match d.checked_ilog10() {
        Some(exponent) if exponent >= 4 && 10_u64.checked_pow(exponent) == Some(d) => {
            format!("1e{exponent}")
        }
        _ => d.to_string(),
    }
}

/// Returns the cell name for `nodes` nodes and `dim` parameters, such as `10x1e6`.
fn cell_name(nodes: u64, dim: u64) -> String {
    format!("{nodes}x{}", format_dimension(dim))
}

#[cfg(test)]
mod tests;
