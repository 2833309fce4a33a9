//! The `tributary node fairness` command, which shows which of this agency's records contribute to a model's fairness
//! gap between groups of people.
//!
//! The report is only for the data steward. It is computed locally from the registered table and the published sums,
//! and is neither stored nor sent.

mod report;

use anyhow::{Context, bail, ensure};
use clap::Subcommand;
use tributary_arguments::Output;
use tributary_engine::{RecordInfluence, score_records};
use tributary_job::fairness::{Attribution, Verdict};
use tributary_job::{Job, ModelState};

use self::report::Report;
use super::{DataDirArg, lineage, model};
use crate::budget_ledger::BudgetLedger;
use crate::commands::support::names::{JobArgument, or_job_name};
use crate::data_dir::DataDir;
use crate::datasets::categories;
use crate::datasets::categories::effects::{CategoryEffect, RecordEffect};
use crate::datasets::version::VersionTracker;
use crate::engine::AgencyModel;

/// Show which of this agency's records widen a model's fairness gap between groups of people.
#[derive(Debug, Subcommand)]
pub enum Fairness {
    /// Show which kinds of this agency's records contribute to a gap between groups. The report stays at this agency:
    /// nothing is sent.
    ///
    /// A job whose model failed the fairness gate (the job's limits on differences between groups) may estimate how the
    /// gap would change without each agency's records. This command breaks down the estimate for this agency by columns
    /// that you choose. It reads the registered table's current contents.
    #[command(mut_arg("job", or_job_name))]
    Records {
        #[command(flatten)]
        dir: DataDirArg,
        #[command(flatten)]
        job: JobArgument,
        /// Columns to group by, under the names that jobs use. This job need not have used them. A numeric column with
        /// many distinct values is grouped into quantile bins.
        #[arg(long, value_name = "COLUMN,..", value_delimiter = ',', required = true)]
        by: Vec<String>,
        /// Also list, by line number, the N records whose removal would shrink the gap most.
        #[arg(long, value_name = "N", default_value_t = 0)]
        top: usize,
        #[command(flatten)]
        recall: model::held::RecallOption,
        #[command(flatten)]
        output: Output,
    },
}

impl Fairness {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self::Records { dir, job, by: group_columns, top, recall, output } = self;
        let dir = dir.open()?;
        let held = model::held::find(&dir, &dir.storage_unchecked().await?, job.as_str()).await?;
        recall.check(held.listed.as_ref())?;
        let report = build_report(&dir, job.as_str(), &group_columns, top).await?;
        if output.is_json() {
            println!("{}", serde_json::to_string_pretty(&report)?)
        } else {
            print!("{report}")
        }
        Ok(())
    }
}

async fn build_report(
    dir: &DataDir,
    job: &str,
    group_columns: &[String],
    top: usize,
) -> anyhow::Result<Report> {
    let storage = dir.storage_unchecked().await?;
    let (row, AgencyModel { job, state, .. }) = model::held::load(dir, &storage, job).await?;
    let estimate = attribution(&job, &state)?;
    let spec = job.spec();
    let datasets = storage.datasets().await?;
    let registered = datasets.iter().find(|row| row.name == spec.dataset);
    let registered = registered.with_context(|| {
        format!("dataset {}, which the job used, is no longer registered here", spec.dataset)
    })?;
    let periods = BudgetLedger::replay(&storage.ledger_entries().await?)?.past_period_filter(&job);
    let table = registered
        .records()
        .map_err(anyhow::Error::msg)?
        .for_job(periods.as_ref(), &storage.salt().await?)?;
    let (data, categories, line_numbers) = categories::load(&table, &spec.data, group_columns)
        .with_context(|| registered.path.clone())?;
    let agency = dir.config()?.agency;
    let gap_change = estimate.agencies.iter().find(|agency_effect| agency_effect.agency == agency);
    let gap_change = gap_change.and_then(|agency_effect| agency_effect.change);
    let scores = score_records(&job, &state, &data).map_err(anyhow::Error::msg)?;
    let effects = record_effects((&job, &state), &scores, gap_change.is_some())?;
    let trained_version = lineage::last_dataset_version(&storage, &row.hash).await?;
    let current_version = VersionTracker::for_dataset(registered, &storage.salt().await?).current();
    Ok(Report {
        job: row.hash,
        name: spec.name.clone(),
        change: gap_change,
        records: scores.len() as u64,
        has_changed: trained_version
            .is_some_and(|trained_version| current_version != Ok(trained_version)),
        kinds: CategoryEffect::aggregate(&categories, &effects),
        singles: RecordEffect::top(top, &categories, &effects, &line_numbers),
        columns: group_columns.to_vec(),
        gap: estimate.into(),
    })
}

/// Returns the job's attribution: the estimated change of the fairness gap without each agency's records.
///
/// # Errors
/// Fails with the reason if the job's model state at this node has no attribution.
fn attribution(job: &Job, state: &ModelState) -> anyhow::Result<Attribution> {
    let (name, plan) = (&job.spec().name, job.plan());
    let fairness = job.spec().fairness.as_ref();
    let fairness = fairness.with_context(|| format!("job {name} defines no fairness groups"))?;
    ensure!(
        fairness.attribution,
        "job {name} defines fairness groups but does not attribute gaps to agencies: `attribution` is not set in \
         its section [fairness]"
    );
    if let Some(estimate) = job.attribution(state) {
        return Ok(estimate);
    }
    match job.fairness(state).map(|fairness_report| fairness_report.verdict) {
        Some(Verdict::Pass) => {
            bail!(
                "the model of job {name} has passed its fairness gate: there is no gap to explain"
            )
        }
        Some(_) if plan.is_ended_by_fairness_verdict(state) => {
            bail!(
                "job {name} has found no two groups that differ significantly: there is no gap to explain"
            )
        }
        Some(_) if state.completed >= plan.rounds => {
            bail!("the attribution of job {name} cannot be distinguished from noise")
        }
        _ => bail!(
            "{} of {} rounds of job {name} are certified at this node, but attribution needs the job's final rounds",
            state.completed,
            plan.rounds
        ),
    }
}

/// Returns each record's index with its share of the agency's effect on the gap. `is_included` states whether the
/// attribution includes this agency's records.
fn record_effects(
    (job, state): (&Job, &ModelState),
    scores: &[RecordInfluence],
    is_included: bool,
) -> anyhow::Result<Vec<(u32, f64)>> {
    let mean_and_weight = job
        .mean_score(state)
        .context("no agency's effect on the gap can be distinguished from noise")?;
    let (mean, mut total_weight) = mean_and_weight;
    // The attribution round is the one whose sum contains per-agency values.
    let attribution_plan =
        job.plan().releases().find(|attribution_plan| attribution_plan.operation.is_by_agency());
    let sampling_rate =
        attribution_plan.map_or(1.0, |attribution_plan| attribution_plan.sampling_rate());
    let own_weight = sampling_rate * scores.iter().map(|influence| influence.weight).sum::<f64>();
    if !is_included {
        total_weight += own_weight;
    }
    // A record's effect is its weighted deviation from the mean score, divided by the other agencies' share of the
    // total weight.
    let others_fraction = 1.0 - own_weight / total_weight;
    ensure!(others_fraction > 0.0, "there are no records of other agencies to compare with");
    let record_effect = |influence: &RecordInfluence| {
        (influence.row, influence.weight * (influence.score - mean) / others_fraction)
    };
    Ok(scores.iter().map(record_effect).collect())
}

#[cfg(test)]
mod tests;
