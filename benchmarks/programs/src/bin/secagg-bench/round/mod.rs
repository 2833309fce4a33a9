//! The `round` benchmark: secure aggregation between one aggregator process and one process per node, over mutual TLS
//! 1.3 on the loopback interface. The parent process creates keys and certificates, starts and monitors the other
//! processes, and prints what the aggregator measured; it takes no part in a round.

mod aggregator;
mod children;
mod hub;
mod model;
mod node;
mod plan;
mod runner;
mod session;
mod vectors;
mod watch;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

pub use aggregator::run as aggregator_process;
pub use node::run as node_process;

use crate::output;
use children::Children;
pub use plan::Plan;

/// Interval at which the child processes are polled.
const POLL: Duration = Duration::from_millis(20);

/// Options of a node's process.
#[derive(Args)]
pub struct NodeProcessArgs {
    /// The run's folder.
    #[arg(long)]
    dir: PathBuf,
    /// Index of the node.
    #[arg(long)]
    node: u16,
}

/// Options of the aggregator's process.
#[derive(Args)]
pub struct AggregatorProcessArgs {
    /// The run's folder.
    #[arg(long)]
    dir: PathBuf,
}

/// Runs the subcommand.
///
/// # Errors
/// If the run is interrupted or a process fails; the error quotes the end of the failed process's stderr. All child
/// processes are stopped.
pub fn run(args: Plan) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            measured = measure(args) => output::print_json(&measured?),
            interrupted = tokio::signal::ctrl_c() => {
                interrupted?;
                bail!("interrupted")
            }
            _ = terminate.recv() => bail!("terminated"),
        }
    })
}

async fn measure(args: Plan) -> Result<String> {
    let folder = tempfile::Builder::new().prefix("secagg-bench-").tempdir()?;
    let dir = folder.path();
    let plan = Plan { seed: plan::random_seed()?, ..args };
    let nodes = plan.size.nodes;
    eprintln!("round: {nodes} nodes, {} parameters; creating keys and certificates", plan.size.dim);
    plan.prepare(dir).context("cannot prepare the run")?;
    let mut children = Children::new(dir)?;
    children.start("aggregator", &["aggregator-process".into()])?;
    while plan::endpoint(dir).is_none() {
        children.poll_running()?;
        tokio::time::sleep(POLL).await;
    }
    for node in 0..nodes {
        let arguments = ["node-process".into(), "--node".into(), node.to_string()];
        children.start(&plan::node_name(node), &arguments)?;
    }
    eprintln!("round: {} processes started", u32::from(nodes) + 1);
    while children.poll_running()? {
        tokio::time::sleep(POLL).await;
    }
    children.output("aggregator")
}
