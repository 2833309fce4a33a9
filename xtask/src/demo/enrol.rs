//! Sets up and starts the demo's federation: an aggregator, and a token, key, policy and dataset for each agency.

use anyhow::{Result, bail};
use tributary_launcher::Federation;

use super::DemoContext;

/// Policy edit that lets a node accept jobs without a steward's approval, because the demo runs unattended.
const APPROVAL: (&str, &str) = ("required = true", "required = false");

/// Shortens the wait for a node that a round needs. The demo may kill a node just after the others have paid for the
/// round, and restarts it only some rounds later, so the default would stop the job for five minutes.
const SHORT_WAIT: (&str, &str) = ("resume_seconds = 300", "resume_seconds = 10");

/// Sets up the aggregator, enrols every agency and starts the aggregator and the nodes.
pub fn run(context: &DemoContext<'_>) -> Result<Federation> {
    let (out, job, trainer) = (context.out, context.job, context.args.trainer.name());
    let mut federation =
        Federation::launch(context.programs, out.root(), &out.logs(), trainer, &[SHORT_WAIT])?;
    println!("  the aggregator listens on {}", federation.aggregator.url());
    // Lower the example policy's minimum number of survivors if the job has a lower one.
    let floor = format!("min_survivors = {}", job.survivor_floor.min(5));
    for agency in &job.agencies {
        let table = context.data.join(agency).join("train.csv");
        if !table.is_file() {
            bail!("no data for agency {agency}: {} is missing", table.display());
        }
        federation.enrol(agency, |node| {
            node.write_policy(&[("min_survivors = 5", &floor), APPROVAL])?;
            node.add_dataset(&job.dataset, &table, &[])
        })?;
    }
    federation.serve_nodes()?;
    println!(
        "  {} agencies enrolled with one-time tokens, each with its own key, certificate and \
         data: {}",
        federation.nodes.len(),
        job.agencies.join(" ")
    );
    Ok(federation)
}
