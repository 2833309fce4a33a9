//! The `tributary node budget plan` command, which forecasts whether a job fits a dataset's remaining privacy budget.
//!
//! The command only reads the budget ledger. It derives a job's plan in the same way as for a job that the aggregator
//! offers. Deriving a plan needs no cryptographic keys.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use serde::Serialize;
use tributary_arguments::Output;
use tributary_daemon::process::ErrorCode;
use tributary_dp::{Part, SampledNoise, subsampled_gaussian};
use tributary_job::{Operation, Plan, WrittenJob};

use crate::budget_ledger::{
    BudgetAccount, BudgetLedger, DeltaCost, JobCost, PlannedReleases, ProtectedUnit, budget_of,
    format_share, largest_fitting,
};
use crate::commands::DataDirArg;

/// The assumed record count of each agency. The privacy cost does not depend on this count.
const ASSUMED_RECORDS: u64 = 10_000;

/// Arguments of `budget plan`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tributary node budget plan --data-dir DIR --job job.toml
  tributary node budget plan --data-dir DIR --dataset flights \\
      --noise-multiplier 4 --sampling-rate 0.1 --rounds 200")]
pub struct PlanArgs {
    #[command(flatten)]
    dir: DataDirArg,
    /// Forecast only for this dataset [default: all datasets].
    #[arg(long, value_name = "NAME")]
    dataset: Option<String>,
    /// The job file to forecast. The job is not run.
    #[arg(long, value_name = "JOB.toml", conflicts_with_all = [
        "noise_multiplier", "sampling_rate", "rounds",
    ])]
    job: Option<PathBuf>,
    /// Noise multiplier: the standard deviation of the total noise that the non-colluding agencies add, divided by the
    /// sensitivity.
    #[arg(long, value_name = "Z", required_unless_present = "job")]
    noise_multiplier: Option<f64>,
    /// Poisson sampling rate.
    #[arg(long, value_name = "Q", required_unless_present = "job")]
    sampling_rate: Option<f64>,
    /// Number of rounds, including retries.
    #[arg(long, value_name = "T", required_unless_present = "job")]
    rounds: Option<u32>,
    #[command(flatten)]
    output: Output,
}

/// The effect of a job on one dataset's privacy budget account.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Forecast {
    dataset: String,
    /// Epsilon spent and reserved now.
    committed: f64,
    /// The account's total epsilon if the job were added.
    would_be: f64,
    /// The account's epsilon limit.
    limit: f64,
    delta: f64,
    /// The Renyi DP order at which the account composes privacy loss.
    order: u32,
    /// Share of the whole limit that the job takes, measured in mu squared or Renyi divergence and not in epsilon.
    share: f64,
    /// Share of the whole limit that is neither spent nor reserved now.
    share_left: f64,
    fits: bool,
    /// Maximum number of training or query attempts that fit now, alongside the job's other releases.
    largest_rounds: u32,
    /// How many consecutive runs of this job fit the remaining budget.
    jobs: u32,
    /// Used fraction of the delta that is reserved for masking failure, noise sampler error and cryptographic failure,
    /// without the forecast job.
    delta_share: f64,
    /// Whether an earlier job released sums without noise, so that the dataset's privacy loss is unbounded.
    unprotected: bool,
    /// The account's privacy unit.
    unit: ProtectedUnit,
    /// The job's privacy unit. Absent if only noise parameters are given.
    job_unit: Option<ProtectedUnit>,
}

/// The hypothetical job to forecast.
struct Request {
    cost: JobCost,
    /// The privacy unit. `None` if only noise parameters are given, which suit any unit.
    unit: Option<ProtectedUnit>,
}

impl PlanArgs {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let request = self.request()?;
        let storage = self.dir.open()?.storage().await?;
        let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
        let is_selected = |name: &String| {
            ledger.periods(name).is_empty()
                && self
                    .dataset
                    .as_ref()
                    .is_none_or(|dataset| ledger.account_name(dataset) == Some(budget_of(name)))
        };
        let accounts = ledger.accounts().iter().filter(|(name, _)| is_selected(name));
        let forecasts: Vec<_> =
            accounts.map(|(name, account)| request.forecast(name, account)).collect();
        if forecasts.is_empty() {
            match &self.dataset {
                Some(name) => bail!(ErrorCode::UnknownDataset.error(format!(
                    "no dataset {name}; `tributary node dataset list` lists the registered datasets"
                ))),
                None => bail!("no dataset is registered; see `tributary node dataset add --help`"),
            }
        }
        if self.output.is_json() {
            println!("{}", serde_json::to_string_pretty(&forecasts)?);
        } else {
            forecasts.iter().for_each(|forecast| println!("{forecast}"));
        }
        Ok(())
    }

    fn request(&self) -> anyhow::Result<Request> {
        if let Some(path) = &self.job {
            return Request::from_job_file(path).with_context(|| format!("job {}", path.display()));
        }
        let (Some(noise_multiplier), Some(sampling_rate), Some(attempts)) =
            (self.noise_multiplier, self.sampling_rate, self.rounds)
        else {
            bail!("give --job, or --noise-multiplier, --sampling-rate and --rounds");
        };
        if attempts == 0 {
            bail!("--rounds = 0 releases nothing: give at least 1");
        }
        Request::from_noise(sampling_rate, noise_multiplier, attempts)
    }
}

impl Request {
    fn from_job_file(path: &Path) -> anyhow::Result<Self> {
        let written = WrittenJob::from_toml(&std::fs::read_to_string(path)?)?;
        let declared = vec![ASSUMED_RECORDS; written.agencies.len()];
        let spec = written.resolve(&declared);
        let plan = Plan::expected(&spec, &declared, false)?;
        let unit = ProtectedUnit::from_job(&spec, plan.main().version);
        let Some(privacy) = &plan.privacy else {
            bail!(
                "the job's privacy mode is \"none\": exact sums would be released, and no budget bounds them"
            );
        };
        let cost = JobCost::from_privacy(privacy, unit.unwrap_or_default(), 0)?;
        Ok(Self { cost, unit })
    }

    fn from_noise(
        sampling_rate: f64,
        noise_multiplier: f64,
        attempts: u32,
    ) -> anyhow::Result<Self> {
        let training = PlannedReleases {
            curve: subsampled_gaussian(sampling_rate, noise_multiplier)?,
            noise: Some(SampledNoise { sampling_rate, noise_multiplier }),
            count: attempts,
            spare: 0,
            parameters: None,
            part: Part::All,
        };
        let cost = JobCost {
            adaptive_total: None,
            unit: ProtectedUnit::default(),
            releases: BTreeMap::from([(Operation::MAIN, training)]),
            delta: DeltaCost::DEFAULT_PER_JOB,
            stated_guarantee: None,
            continues: None,
            periods: Vec::new(),
        };
        Ok(Self { cost, unit: None })
    }

    fn forecast(&self, dataset: &str, account: &BudgetAccount) -> Forecast {
        let (limit, status) = (&account.limit, account.status());
        let cost = JobCost { unit: self.unit.unwrap_or(limit.unit), ..self.cost.clone() };
        Forecast {
            dataset: dataset.to_owned(),
            committed: status.committed,
            // An invalid cost exceeds every limit.
            would_be: account.epsilon_with(&cost).unwrap_or(f64::MAX),
            limit: limit.epsilon,
            delta: limit.delta,
            order: limit.order,
            share: account.fraction_of_limit(&cost).min(f64::MAX),
            share_left: status.share_left,
            fits: account.fits(&cost),
            largest_rounds: max_affordable_rounds(&cost, |candidate_cost| {
                account.fits(candidate_cost)
            }),
            jobs: account.count_affordable_runs(&cost),
            delta_share: limit.delta_share(&account.delta_terms()),
            unprotected: status.unprotected,
            unit: limit.unit,
            job_unit: self.unit,
        }
    }
}

/// Returns the maximum number of attempts of the job's main operation (training or a query) that fit the budget.
fn max_affordable_rounds(cost: &JobCost, fits: impl Fn(&JobCost) -> bool) -> u32 {
    let Some(main) = cost.main_operation() else { return 0 };
    let fits_attempts = |attempts: u32| {
        let mut candidate_cost = cost.clone();
        if let Some(planned) = candidate_cost.releases.get_mut(&main) {
            planned.count = attempts;
        }
        fits(&candidate_cost)
    };
    let planned = cost.releases.get(&main).map_or(1, |planned| planned.count);
    let mut bound = planned.max(1);
    while bound < u32::MAX && fits_attempts(bound) {
        bound = bound.saturating_mul(2);
    }
    largest_fitting(bound, fits_attempts)
}

impl fmt::Display for Forecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.fits { "FITS" } else { "DOES NOT FIT" };
        writeln!(f, "dataset {}: {verdict}", self.dataset)?;
        writeln!(f, "  job's share of the budget       {}", format_share(self.share))?;
        writeln!(f, "  share that is left now          {}", format_share(self.share_left))?;
        writeln!(f, "  maximum rounds that fit         {}", self.largest_rounds)?;
        write!(f, "  runs of this job that fit       {}", self.jobs)?;
        // Mention the reserved delta only if more than a tenth of it is used. Part of each job's delta cost is
        // proportional to `1 + e^limit`, which is why a lower epsilon limit lets more jobs fit the reserved delta.
        if self.delta_share > 0.1 {
            write!(
                f,
                "\n  {:.0} % of the delta that is reserved for failures of masking, the noise sampler and \
                 cryptography is used up; a lower epsilon limit makes each job use less of this delta (`budget \
                 tighten`).",
                self.delta_share * 100.0
            )?;
        }
        if let Some(job_unit) = self.job_unit.filter(|job_unit| !job_unit.covers(self.unit)) {
            write!(
                f,
                "\n  The budget's privacy unit is the {}, but the job's is the {job_unit}: no amount of noise makes \
                 the job fit.",
                self.unit
            )?;
        } else if !self.fits {
            write!(
                f,
                "\n  The job would fit a limit of about epsilon {:.2}; a limit cannot be raised.",
                self.would_be
            )?;
        }
        if self.unprotected {
            write!(
                f,
                "\n  Exact sums were released before (mode none): no epsilon bounds this dataset."
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget_ledger::{BudgetError, BudgetLimit};
    use crate::fixtures::charge;
    use tributary_dp::Release;
    use tributary_secagg::Identity;

    const AT: &str = "2025-01-01T00:00:00Z";

    fn new_ledger(identity: &Identity) -> BudgetLedger {
        let mut ledger = BudgetLedger::replay(&[]).unwrap();
        let limit = BudgetLimit::new(4.0, 1e-6).unwrap();
        ledger.register("flights", limit, AT, identity).unwrap();
        ledger
    }

    fn request(attempts: u32) -> Request {
        Request::from_noise(0.1, 4.0, attempts).unwrap()
    }

    /// Reserves budget for a job, charges all of its rounds and closes it.
    fn run(
        ledger: &mut BudgetLedger,
        job: &str,
        attempts: u32,
        identity: &Identity,
    ) -> Result<(), BudgetError> {
        let cost = request(attempts).cost;
        ledger.reserve("flights", job, &cost, AT, identity)?;
        let curve = &cost.releases[&Operation::MAIN].curve;
        for round in 0..attempts {
            ledger.charge("flights", charge(job, round), Some(curve), AT, identity)?;
        }
        ledger.close(job, AT, identity).map(drop)
    }

    #[test]
    fn forecast_matches_the_ledger() {
        let identity = Identity::generate().unwrap();
        let mut ledger = new_ledger(&identity);
        let forecast = |ledger: &BudgetLedger, attempts| {
            request(attempts).forecast("flights", &ledger.accounts()["flights"])
        };
        let before = forecast(&ledger, 100);
        assert!(before.fits && before.jobs > 1 && before.committed == 0.0);
        for job in 0..before.jobs {
            run(&mut ledger, &format!("job {job}"), 100, &identity).unwrap();
        }
        assert!(run(&mut ledger, "one more", 100, &identity).is_err(), "the forecast was too low");
        let after = forecast(&ledger, 100);
        assert!(!after.fits && after.jobs == 0 && after.would_be > after.limit);
        assert!(after.to_string().contains("DOES NOT FIT"));
        let affordable_rounds = after.largest_rounds;
        assert!(affordable_rounds < 100);
        assert!(run(&mut ledger, "too many", affordable_rounds + 1, &identity).is_err());
        if affordable_rounds > 0 {
            run(&mut ledger, "the rest", affordable_rounds, &identity).unwrap();
        }
    }

    /// Each attempt of a query uses the share of the budget that the researcher was shown.
    #[test]
    fn query_is_forecast_like_any_job() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("query.toml");
        std::fs::write(&path, crate::fixtures::queries::QUERY_JOB).unwrap();
        let request = Request::from_job_file(&path).unwrap();
        let ledger = new_ledger(&Identity::generate().unwrap());
        let account = &ledger.accounts()["flights"];
        let planned = &request.cost.releases[&request.cost.main_operation().unwrap()];
        let release = Release::derive(planned.parameters.as_ref().unwrap()).unwrap();
        let displayed_share = account.limit.terms().share_of(&release).unwrap();
        let forecast = request.forecast("flights", account);
        assert!((forecast.share / displayed_share / f64::from(planned.count) - 1.0).abs() < 1e-6);
        assert_eq!(forecast.largest_rounds, (1.0 / displayed_share) as u32);
    }

    #[test]
    fn malformed_job_file_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.toml");
        std::fs::write(&path, "name = 1").unwrap();
        assert!(Request::from_job_file(&path).is_err());
    }
}
