//! `cargo xtask chaos --steps N`: a seeded random sequence of events in the life of a real federation.
//!
//! Agencies join, pin and replace keys, leave, return, refresh their tables, change stewards, spend their budgets,
//! crash, lose their disks and restore them. After every step the harness checks the budget ledgers, runs a query, and compares its outcome with
//! its own model of the federation and with `doctor`. It uses only the programs' command lines.
//! The module `jobs` keeps a training job running in such a federation.

mod agency;
mod checks;
mod client;
mod federation;
mod jobs;
mod ledger;
mod model;
mod relay;
mod steps;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use serde::Serialize;
use tributary_installer::files;

use self::agency::Purpose;
use self::federation::Federation;
use super::draw::ChaosRng;

pub(super) use self::jobs::refreshes::run as run_refreshes;
pub(super) use self::jobs::{JobsArgs, run as run_jobs};

/// The number of agencies at the start.
const FOUNDERS: usize = 6;

/// The contents of `summary.json`.
#[derive(Debug, Default, Serialize)]
struct Summary {
    seed: u64,
    /// The steps that were completed without a violation.
    steps: u32,
    /// The number of steps of each kind.
    kinds: BTreeMap<&'static str, u32>,
    /// The checking queries that were answered.
    answered: u32,
    /// The answered queries that left out an agency of the federation.
    answered_by_some: u32,
    /// The checking queries that rightly got no answer.
    too_few_agencies: u32,
    /// The checking queries that an agency refused because its budget was spent.
    budget_refusals: u32,
    /// The requests that a data steward approved.
    approvals: u32,
    /// The analyses that finished although a process was killed after they began.
    resumed_analyses: u32,
    /// The first violation, which ends the run.
    violation: Option<String>,
}

/// Runs `steps` steps with the programs in `programs`, and writes the logs and the summary into `out`.
pub(super) fn run(programs: &Path, out: &Path, seed: u64, steps: u32) -> Result<()> {
    let (work, mut rng) = (out.join("federation"), ChaosRng::new(seed));
    let mut summary = Summary { seed, ..Summary::default() };
    let result =
        Federation::found(programs, &work, &out.join("logs"), Purpose::Queries, FOUNDERS, &mut rng)
            .and_then(|federation| live(federation, &mut rng, steps, &mut summary));
    summary.violation = result.as_ref().err().map(|error| format!("{error:#}"));
    files::write(&out.join("summary.json"), serde_json::to_string_pretty(&summary)? + "\n")?;
    result.with_context(|| {
        format!(
            "step {} failed. The data directories are kept in {}",
            summary.steps + 1,
            work.display()
        )
    })?;
    println!(
        "\n  {steps} steps without a violation: {} queries were answered, and {} had too few agencies",
        summary.answered, summary.too_few_agencies
    );
    files::remove_folder(&work)
}

fn live(
    mut federation: Federation,
    rng: &mut ChaosRng,
    steps: u32,
    summary: &mut Summary,
) -> Result<()> {
    for number in 1..=steps {
        let step = steps::draw(&federation, rng);
        println!("  {number:>4}  {step}");
        step.perform(&mut federation, rng, summary)?;
        checks::after_step(&mut federation, step, rng, summary)?;
        *summary.kinds.entry(step.kind.name()).or_default() += 1;
        summary.steps = number;
    }
    federation.check_ledgers()
}
