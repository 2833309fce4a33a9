//! Benchmarks of secure aggregation: mask kernels, one node's computation, rounds between processes over mutual TLS,
//! and rounds of many nodes in one process.
//!
//! Each measurement is one JSON line on standard output; progress and errors go to standard error. This program depends
//! on the protocol crates, the transport and the quantiser. It must not depend on the daemons, jobs, budgets or a
//! system that it is compared with.

mod federation;
mod kernel;
mod node_compute;
mod output;
mod round;
mod usage;
mod virtual_round;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Benchmarks secure aggregation and prints one JSON object per line.
#[derive(Parser)]
#[command(name = "secagg-bench")]
struct Arguments {
    #[command(subcommand)]
    benchmark: Benchmark,
}

#[derive(Subcommand)]
enum Benchmark {
    /// Time every masking kernel that this CPU supports, then run the `node` benchmark.
    Kernel(kernel::KernelArgs),
    /// Time how long one node takes to quantise, mask and hash its vector on one thread.
    Node(node_compute::NodeArgs),
    /// Time rounds between an aggregator process and one process per node, over mutual TLS on the loopback interface.
    Round(round::Plan),
    /// Time a round with many nodes inside this process, without a network.
    Virtual(virtual_round::VirtualArgs),
    /// Internal: a node process that `round` starts.
    #[command(hide = true)]
    NodeProcess(round::NodeProcessArgs),
    /// Internal: the aggregator process that `round` starts.
    #[command(hide = true)]
    AggregatorProcess(round::AggregatorProcessArgs),
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().benchmark {
        Benchmark::Kernel(args) => kernel::run(&args),
        Benchmark::Node(args) => node_compute::run(&args),
        Benchmark::Round(args) => round::run(args),
        Benchmark::Virtual(args) => virtual_round::run(&args),
        Benchmark::NodeProcess(args) => round::node_process(&args),
        Benchmark::AggregatorProcess(args) => round::aggregator_process(&args),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("secagg-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}
