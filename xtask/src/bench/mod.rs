//! `cargo xtask bench`: benchmarks the current commit on this machine, optionally against another system (a peer).
//!
//! It starts programs and reads their JSON lines, and uses none of their code. `benchmarks/README.md` explains which
//! figures are comparable.

mod build;
mod cell;
mod child;
mod figures;
mod load;
mod peers;
mod secagg;

use anyhow::Result;
use clap::{Args, Subcommand};

use crate::support::repo::Repo;

/// Options of `cargo xtask bench`.
#[derive(Debug, Args)]
pub struct BenchArgs {
    #[command(subcommand)]
    benchmark: Benchmark,
}

/// The benchmark to run.
#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Secure aggregation: masks, one node's computation, rounds over real connections.
    Secagg(secagg::SecaggArgs),
    /// The aggregator under load: many idle sessions, and a round of many agencies.
    Load(load::LoadArgs),
}

/// Runs a benchmark.
pub fn run(repo: &Repo, args: &BenchArgs) -> Result<()> {
    match &args.benchmark {
        Benchmark::Secagg(args) => secagg::run(repo, args),
        Benchmark::Load(args) => load::run(repo, args),
    }
}
