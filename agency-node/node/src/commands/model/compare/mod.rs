//! The `tributary node model compare` command, which compares a model with training alone or with other versions.
//!
//! It uses no network and spends no budget, and its results stay at the agency.

mod unseen;

use std::path::{Path, PathBuf};

use anyhow::{anyhow, bail};
use tokio::task::block_in_place;
use tributary_arguments::{DeviceOption, Output, Wait};
use tributary_inference::Host;
use tributary_inference::compare::versions::{self, Versions};
use tributary_inference::compare::{self, Outcome, SEPARATE_TABLE, Test};
use tributary_messages::warning;

use self::unseen::Candidate;
use super::access;
use super::apply::{DatasetOption, audit, show_status, warn};
use super::chosen::{ChosenModel, ModelArgument};
use super::host::NodeHost;
use crate::commands::DataDirArg;
use crate::commands::support::context::{self, CommandContext};
use crate::data_dir::DataDir;
use crate::state::releases::comparisons::{Against, Kept};
use crate::state::storage::DatasetRow;

/// With fewer unseen records, the preferred periods give way to others.
const ENOUGH_RECORDS: usize = 100;

/// The arguments of `model compare`.
#[derive(Debug, clap::Args)]
pub struct Compare {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    model: ModelArgument,
    /// Further versions, each of which is compared with the first. One argument may instead name the agency's records: a table
    /// in the layout of the dataset, or `-` for standard input [default: the dataset].
    #[arg(value_name = "JOB|DATA")]
    others: Vec<PathBuf>,
    #[command(flatten)]
    dataset: DatasetOption,
    /// The records to score, on which no job may have trained [default: those on which neither these models nor the
    /// earlier models that they build on have trained].
    #[arg(long, value_name = "FILE")]
    test: Option<PathBuf>,
    #[command(flatten)]
    request: compare::Request,
    #[command(flatten)]
    device: DeviceOption,
    #[command(flatten)]
    output: Output,
}

/// What the arguments have named.
struct Case<'a> {
    dir: &'a DataDir,
    context: &'a CommandContext,
    dataset: &'a DatasetRow,
    /// The agency's records, which are the dataset unless the user has `given` a table.
    table: &'a Path,
    given: Option<&'a Path>,
    test: Option<&'a Path>,
    /// The node's secret, which decides what its jobs hold out.
    salt: &'a [u8],
}

impl Compare {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (dir, context) = (&self.dir.open()?, &CommandContext::open(&self.dir).await?);
        let (storage, wait) = (&context.storage, Wait::default());
        let mut models = vec![ChosenModel::find(dir, storage, &self.model, wait).await?];
        let mut given = None;
        for argument in &self.others {
            let job = argument.to_string_lossy().into_owned();
            if ChosenModel::is_held(dir, storage, &job).await || compare::names_model(argument) {
                let argument = ModelArgument { job, recall: self.model.recall };
                models.push(ChosenModel::find(dir, storage, &argument, wait).await?);
            } else if let Some(table) = given.replace(argument.as_path()) {
                let table = table.display();
                bail!("neither {table} nor {job} is a model here, and only one table can be named");
            }
        }
        let with_job = models.iter().find(|model| model.job().is_some()).unwrap_or(&models[0]);
        let (dataset, test) = (self.dataset.find(context, with_job)?, self.test.as_deref());
        access::check_not_withdrawn(context, (given, dataset), test.as_slice()).await?;
        let table = access::Table::open(given, dataset)?;
        let test = test.map(|_| access::Table::open(test, dataset)).transpose()?;
        let (table, test) = (table.path(), test.as_ref().map(access::Table::path));
        let salt = &storage.salt().await?;
        let case = Case { dir, context, dataset, table, given, test, salt };
        let compared = match &models[..] {
            [model] => self.compare_with_alone(&case, model).await,
            _ => self.compare_versions(&case, &models).await,
        };
        show_status("");
        compared
    }

    async fn compare_with_alone(&self, case: &Case<'_>, model: &ChosenModel) -> anyhow::Result<()> {
        let Case { dir, context, dataset, table, given, salt, .. } = *case;
        let host = NodeHost::new(dir, context, Some(dataset), self.device)
            .with_records_of(model.job(), given);
        let held_out;
        let test = match case.test {
            Some(path) => Test::Table(path),
            None => {
                let found = model.find_held_out(context, (table, dataset), host.periods(), salt);
                held_out = found.await?.map_err(|reason| unseen::refuse(&reason))?;
                Test::HeldOut(&held_out)
            }
        };
        audit(context, "model compare", model, dataset).await?;
        let comparison = block_in_place(|| {
            compare::run(&host, model.file(), (table, test), self.request, &show_status)
        })?;
        print_results(&comparison.warnings, &comparison.format(self.output.is_json()));
        case.keep(model, Against::Alone, comparison.outcome()).await
    }

    async fn compare_versions(
        &self,
        case: &Case<'_>,
        models: &[ChosenModel],
    ) -> anyhow::Result<()> {
        let files: Vec<_> = models.iter().map(|model| (model.name(), model.file())).collect();
        let versions = Versions::open(&files, self.request)?;
        let candidates = match case.test {
            Some(_) => {
                vec![Candidate { origin: SEPARATE_TABLE.to_owned(), ..Candidate::default() }]
            }
            None => unseen::list_candidates(case, models).await?,
        };
        for model in models {
            audit(case.context, "model compare", model, case.dataset).await?;
        }
        let agency = &case.context.config.agency;
        let trained_on =
            case.test.filter(|_| !unseen::is_newcomer(agency, models)).map(|_| case.table);
        let mut tests = Vec::new();
        for Candidate { periods, held_out, origin } in &candidates {
            let host = NodeHost::new(case.dir, case.context, Some(case.dataset), self.device);
            let table = case.test.unwrap_or(case.table);
            tests.push((
                host.with_periods(periods),
                versions::Test { table, held_out, trained_on, origin },
            ));
        }
        let report = block_in_place(|| {
            let (mut best, mut most) = (0, 0);
            for (index, (host, test)) in tests.iter().enumerate().filter(|_| tests.len() > 1) {
                // A period that has just been opened may have no usable row.
                let count = versions.count_records(&vec![host as &dyn Host; models.len()], test);
                if let Some(count) = count.ok().filter(|count| *count > most) {
                    (best, most) = (index, count);
                }
                if most >= ENOUGH_RECORDS {
                    break;
                }
            }
            let (host, test) =
                tests.get(best).ok_or_else(|| anyhow!("there are no test records"))?;
            anyhow::Ok(versions.compare(
                &vec![host as &dyn Host; models.len()],
                test,
                &show_status,
            )?)
        })?;
        print_results(&report.warnings, &report.format(self.output.is_json()));
        for (index, model) in models.iter().enumerate() {
            case.keep(model, Against::Version, report.outcome(index)).await?;
        }
        Ok(())
    }
}

impl Case<'_> {
    /// Keeps the result of a released model for the desk. The command has printed it, so a failure is only a warning.
    async fn keep(
        &self,
        model: &ChosenModel,
        against: Against,
        outcome: Option<Outcome>,
    ) -> anyhow::Result<()> {
        let Some((job, outcome)) = model.job().zip(outcome) else { return Ok(()) };
        let (now, _) = context::read_clock(&self.context.storage).await?;
        let date = now.0.chars().take("YYYY-MM-DD".len()).collect();
        let kept = Kept { date, dataset: self.dataset.name.clone(), outcome };
        let stored = self.dir.releases().keep_comparison(&job.hash().to_string(), against, &kept);
        if let Err(error) = stored {
            warning!("model_use", "the desk will not show this result: {error:#}").emit();
        }
        Ok(())
    }
}

fn print_results(warnings: &[String], results: &str) {
    show_status("");
    warn(warnings);
    print!("{results}");
}
