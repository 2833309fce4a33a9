//! `tributary evaluate` on local files: simulates the jobs that score the models, and compares their cards.

mod overlap;
mod tables;

use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use tempfile::TempDir;
use toml::Value;
use tributary_analysis_client::evaluation::{
    Candidate, Compared, EvaluateArgs, EvaluatedDataset, Evaluation, FinishedJob, PlannedJob,
};
use tributary_data::TokenizerCache;
use tributary_drafting::{default_delta, sanitise_name};
use tributary_evidence::replay::Replay;
use tributary_federation::conditions::base_release::BaseRelease;
use tributary_federation::query::LocalFiles;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::tables::data::{DataDir, declared_records, load_records};
use tributary_federation::tables::partition::TestRecords;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::WrittenJob;
use tributary_messages::{note, warning};
use tributary_scenario_loader::scenario::{DataSource, Scenario, load_job};

use self::overlap::Texts;
use self::tables::Tables;
use crate::progress;

/// The name of the job file that a scenario of `tributary new` refers to.
const JOB: &str = "job.toml";

/// Evaluates the models, and prints their comparison.
pub fn run(args: &EvaluateArgs, files: &LocalFiles) -> Result<()> {
    let candidates = args.models.iter().map(|name| Candidate::open(name, name));
    let mut candidates = candidates.collect::<Result<Vec<_>>>()?;
    let _tokenizers = TokenizerCache::enable();
    let scratch = tempfile::tempdir().context("cannot create a temporary folder")?;
    let tables = Tables::open(args, files, &candidates, scratch.path())?;
    find_training_texts(&mut candidates, &tables)?;
    let (name, agencies) = (sanitise_name(&tables.name), tables.split.agencies.clone());
    let dataset =
        EvaluatedDataset { name: &name, columns: &tables.split.columns, is_simulated: true };
    let mut evaluation =
        Evaluation::plan(args, &candidates, dataset, &mut |base, args| tables.draft(base, args))?;
    evaluation.pair_with_first();
    let delta = default_delta(0);
    let frame = format!("agencies = {}\ndataset = \"{name}\"", Value::from(agencies.clone()));
    let prepare = |(job, file): (&PlannedJob, String)| {
        Simulation::prepare(&tables, job, &file)
            .with_context(|| format!("model {}", job.candidate.name))
    };
    let files_of_jobs = evaluation.job_files(&frame, delta)?;
    let simulations =
        evaluation.jobs.iter().zip(files_of_jobs).map(prepare).collect::<Result<Vec<_>>>()?;
    if let Some(Simulation { declared, units, .. }) = simulations.first() {
        let written = Vec::from_iter(simulations.iter().map(|own| own.scenario.written.clone()));
        evaluation.forecast(&written, declared, *units as f64)?;
    }
    if args.plan {
        evaluation.print_plan(args, &agencies, delta);
        return Ok(());
    }
    super::configure_device(args.device)?;
    evaluation.describe(delta).iter().for_each(|line| note!("evaluation_plan", "{line}").emit());
    let seed = files.seed.unwrap_or_else(|| RandomState::new().hash_one(0));
    let mut finished = Vec::new();
    for (at, (job, simulation)) in (0..).zip(evaluation.jobs.iter().zip(simulations)) {
        let spinner = progress::steps();
        spinner.set_message(format!("evaluating {}", job.candidate.name));
        // Each job gets its own noise.
        let outcome = simulation.run(seed.wrapping_add(at));
        spinner.finish_and_clear();
        finished.push(outcome.with_context(|| format!("model {}", job.candidate.name))?);
    }
    if args.epsilon.0.is_some() {
        note!(
            "simulation",
            "this is a simulation: its noise protects nobody, and no privacy budget is spent"
        )
        .emit();
    }
    evaluation.print(args, &finished)
}

/// Pins the base model of a job file's text.
///
/// # Errors
/// If the model is unavailable, or the job is invalid.
pub fn pin(text: &str) -> Result<WrittenJob> {
    let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
    let path = folder.path().join(JOB);
    write(&path, text)?;
    load_job(&path).map_err(without_job_path)
}

/// Notes for each model that was trained on texts whether these are the evaluated ones, if its folder shows that.
fn find_training_texts(candidates: &mut [Candidate], tables: &Tables<'_>) -> Result<()> {
    let runs =
        candidates.iter_mut().filter_map(|model| Some((&model.base, model.trained.as_mut()?)));
    let mut runs = runs.filter(|(_, trained)| trained.data.text.is_some()).peekable();
    if runs.peek().is_some() {
        let texts = Texts::read(&tables.file()?)?;
        for (folder, trained) in runs {
            trained.has_read_dataset = texts.trained_run(Path::new(folder), &trained.data);
        }
    }
    Ok(())
}

/// Writes the scenario `text` and its job `file` into `folder`, and returns that scenario without test rows.
fn load_scenario(folder: &Path, text: &str, file: &str) -> Result<Scenario> {
    write(&folder.join(JOB), file)?;
    let path = folder.join("scenario.toml");
    write(&path, text)?;
    let mut scenario = Scenario::load(&path).map_err(without_job_path)?;
    if let DataSource::Partition(partition) = &mut scenario.source {
        partition.test = TestRecords::Share(0.0);
    }
    Ok(scenario)
}

/// A job whose tables have been written and counted.
struct Simulation {
    scenario: Scenario,
    data: DataDir,
    declared: Vec<u64>,
    /// The number of persons, or else of records, at all agencies.
    units: u64,
    /// The folder with the scenario, and the one with its tables and evidence.
    folders: [TempDir; 2],
}

impl Simulation {
    /// `file` is the text of the job's file.
    fn prepare(tables: &Tables<'_>, job: &PlannedJob, file: &str) -> Result<Self> {
        let create = || tempfile::tempdir().context("cannot create a temporary folder");
        let [own, out] = [create()?, create()?];
        let mut scenario = load_scenario(own.path(), &tables.scenario_for(job, own.path())?, file)?;
        if let Some(Compared { candidate, .. }) = &job.compared {
            let other =
                BaseRelease::open(Path::new(&candidate.base)).map_err(anyhow::Error::msg)?;
            let other = other.filter(|other| other.description.personal.is_empty());
            let other = other.with_context(|| {
                format!("{} has personalised layers, which stayed at the agencies", candidate.name)
            })?;
            let start = scenario.conditions.start.take().map(Arc::unwrap_or_clone);
            scenario.conditions.start = start.map(|own| Arc::new(own.compared_with(&other)));
        }
        let data = scenario.data(out.path())?;
        if let rows @ 1.. = data.unlisted_labels() {
            warning!(
                "label_missing",
                "{rows} of the rows are left out, because their label is missing or is neither of a binary model's two"
            ).emit();
        }
        let (mut declared, mut units) = (Vec::new(), 0);
        for agency in &scenario.job.agencies {
            let table = load_records(&data.train(agency), &scenario.job.data, &data.assets(), true);
            let table = table.with_context(|| format!("agency {agency}"))?;
            let account = table.row_account(&scenario.job.data, false);
            anyhow::ensure!(
                !table.is_empty(),
                "agency {agency} has no row that the model can score. {}",
                account.summary()
            );
            if !account.left_out.is_empty() {
                note!("row_account", "{agency}: {}", account.summary()).emit();
            }
            let records = declared_records(&table, scenario.job.privacy.mode);
            declared.push(records);
            units += table.persons().map_or(records, |persons| persons.len() as u64);
        }
        scenario.choose_hyperparameters(&declared);
        Ok(Self { scenario, data, declared, units, folders: [own, out] })
    }

    fn run(self, seed: u64) -> Result<FinishedJob> {
        let Self { scenario, data, declared, folders: [_own, out], .. } = self;
        let (job, trainer) = (&scenario.job, TrainerKind::Auto);
        trainers::check(trainer, (&job.model, &job.data)).map_err(anyhow::Error::msg)?;
        let conditions = &scenario.conditions;
        let setup = Setup { job, data: &data, declared: &declared, trainer, seed, conditions };
        let evidence =
            rounds::run(&setup, &mut |_| ())?.evidence.write(&out.path().join("evidence"))?;
        let card = tributary_results::card::build(&Replay::verify(&evidence)?)?;
        Ok(FinishedJob { spec: scenario.job, card })
    }
}

/// Removes the path of a temporary job file from an error.
fn without_job_path(error: tributary_federation::SimulationError) -> anyhow::Error {
    match error {
        tributary_federation::SimulationError::Job { problem, .. } => anyhow::Error::msg(problem),
        other => other.into(),
    }
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
