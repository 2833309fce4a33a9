//! `tributary evaluate` on local files: simulates one job for each model, and compares their cards.

use std::collections::BTreeSet;
use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use anyhow::{Context, Result};
use clap::Parser;
use toml::Value;
use tributary_analysis_client::evaluation::{
    Candidate, EvaluateArgs, Evaluation, FinishedJob, PlannedJob,
};
use tributary_data::{Dataset, TokenizerCache};
use tributary_drafting::{default_delta, sanitise_name};
use tributary_evidence::replay::Replay;
use tributary_federation::query::catalogue::{self, PooledTable};
use tributary_federation::query::{FileSettings, LocalFiles};
use tributary_federation::rounds::{self, Setup};
use tributary_federation::tables::data::declared_records;
use tributary_federation::tables::partition::TestRecords;
use tributary_federation::tables::user_tables::NumberColumns;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_inference::prediction::{format_of_run, read_in_any_format};
use tributary_job::JobSpec;
use tributary_scenario_loader::scenario::{DataSource, Scenario, load_job};

use crate::progress;

/// The names of the files in the command's temporary folder.
const POOLED_TABLE: &str = "table.csv";
const JOB: &str = "job.toml";

/// Evaluates the models, and prints their comparison.
pub fn run(args: &EvaluateArgs, files: &LocalFiles) -> Result<()> {
    let folder =
        files.data.as_ref().context("name the folder with the agencies' tables: --data DATADIR")?;
    let candidates = args.models.iter().map(|name| Candidate::open(name, name));
    let candidates = candidates.collect::<Result<Vec<_>>>()?;
    let _tokenizers = TokenizerCache::enable();
    let scratch = tempfile::tempdir().context("cannot create a temporary folder")?;
    let table = scratch.path().join(POOLED_TABLE);
    let pooled =
        catalogue::pool(folder, &args.dataset, &files.files, &NumberColumns::none(), &table)?;
    let agencies: BTreeSet<String> =
        pooled.agencies.iter().map(|name| sanitise_name(name)).collect();
    let agencies: Vec<String> = agencies.into_iter().collect();
    let evaluation = Evaluation::plan(args, &candidates, &pooled.columns, &mut |base, args| {
        draft(args, base, &table, &pooled.site)
    })?;
    let delta = default_delta(0);
    if args.plan {
        evaluation.print_plan(args, &agencies, delta);
        return Ok(());
    }
    evaluation.describe(delta).iter().for_each(|line| eprintln!("note: {line}"));
    let frame = format!(
        "agencies = {}\ndataset = \"{}\"",
        Value::from(agencies),
        sanitise_name(&args.dataset)
    );
    let seed = files.seed.unwrap_or_else(|| RandomState::new().hash_one(0));
    let mut finished = Vec::new();
    for (at, (job, file)) in
        (0..).zip(evaluation.jobs.iter().zip(evaluation.job_files(&frame, delta)?))
    {
        let spinner = progress::steps();
        spinner.set_message(format!("evaluating {}", job.candidate.name));
        // Each job gets its own noise.
        let outcome =
            tempfile::tempdir().context("cannot create a temporary folder").and_then(|own| {
                let pooled = pool_for(job, folder, &args.dataset, &files.files, own.path())?;
                simulate(
                    load_scenario(own.path(), &pooled.site, &file)?,
                    own.path(),
                    seed.wrapping_add(at),
                )
            });
        spinner.finish_and_clear();
        finished.push(outcome.with_context(|| format!("model {}", job.candidate.name))?);
    }
    if args.epsilon.0.is_some() {
        eprintln!(
            "note: this is a simulation: its noise protects nobody, and no privacy budget is spent"
        );
    }
    evaluation.print(args, &finished)
}

/// Pins the base model of a job file's text.
///
/// # Errors
/// If the model is unavailable, or the job is invalid.
pub fn pin(text: &str) -> Result<JobSpec> {
    let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
    let path = folder.path().join(JOB);
    write(&path, text)?;
    load_job(&path).map_err(without_job_path)
}

/// Drafts the job that would tune `base`, as `tributary new` does.
fn draft(args: &EvaluateArgs, base: &str, table: &Path, site: &str) -> Result<JobSpec> {
    #[derive(Parser)]
    struct New {
        #[command(flatten)]
        options: tributary_scaffold::Options,
    }
    // A language model reads no numbers, so the decimal mark only keeps `new` from asking for one.
    let words = ["new", POOLED_TABLE, "--base", "base", "--replace", "--decimal", "."];
    let defaults = New::try_parse_from(words)?.options;
    let out = table.with_file_name("draft");
    let options = tributary_scaffold::Options {
        table: table.to_owned(),
        base: Some(base.to_owned()),
        target: args.target.clone(),
        prompt: args.prompt.clone(),
        context: args.context,
        person: args.person.clone(),
        ignore: vec![site.to_owned()],
        epsilon: args.epsilon,
        out: Some(out.clone()),
        ..defaults
    };
    tributary_scaffold::write(&options, &mut |_| None).map_err(|error| {
        let pooled = table.display().to_string();
        anyhow::Error::msg(error.to_string().replace(&pooled, &args.dataset))
    })?;
    load_job(&out.join(JOB)).map_err(without_job_path)
}

/// Pools the agencies' tables in `data` into the folder `out`. They are read as the simulation that trained the job's model
/// read its own, because other values would also change which records are held out.
fn pool_for(
    job: &PlannedJob,
    data: &Path,
    dataset: &str,
    settings: &FileSettings,
    out: &Path,
) -> Result<PooledTable> {
    let formats =
        settings.tables.candidates_from_run(&format_of_run(Path::new(&job.candidate.base), data));
    let numbers = NumberColumns::from_spec(&job.data);
    Ok(read_in_any_format(&formats, |format| {
        let settings = FileSettings { tables: format.clone(), ..settings.clone() };
        catalogue::pool(data, dataset, &settings, &numbers, &out.join(POOLED_TABLE))
    })?)
}

/// Returns the scenario that runs the job `file` on all rows of the pooled table in `folder`, whose column `site` names
/// each row's agency.
fn load_scenario(folder: &Path, site: &str, file: &str) -> Result<Scenario> {
    write(&folder.join(JOB), file)?;
    let text = format!(
        "job = \"{JOB}\"\nseed = 1\n[partition]\ntable = \"{POOLED_TABLE}\"\nby = \"column\"\ncolumn = {}\n",
        Value::from(site)
    );
    let path = folder.join("scenario.toml");
    write(&path, &text)?;
    let mut scenario = Scenario::load(&path).map_err(without_job_path)?;
    if let DataSource::Partition(partition) = &mut scenario.source {
        partition.test = TestRecords::Share(0.0);
    }
    Ok(scenario)
}

/// Runs a scenario, with temporary files in `folder`.
fn simulate(mut scenario: Scenario, folder: &Path, seed: u64) -> Result<FinishedJob> {
    let out = tempfile::tempdir_in(folder).context("cannot create a temporary folder")?;
    let data = scenario.data(out.path())?;
    let count = |agency: &String| {
        let path = data.train(agency);
        let table = Dataset::load_csv(&path, &scenario.job.data, &data.assets());
        Ok(declared_records(
            &table.with_context(|| format!("agency {agency}"))?,
            scenario.job.privacy.mode,
        ))
    };
    let declared = scenario.job.agencies.iter().map(count).collect::<Result<Vec<u64>>>()?;
    scenario.choose_hyperparameters(&declared);
    let (job, trainer) = (&scenario.job, TrainerKind::Auto);
    trainers::check(trainer, (&job.model, &job.data)).map_err(anyhow::Error::msg)?;
    let setup = Setup {
        job,
        data: &data,
        declared: &declared,
        trainer,
        seed,
        conditions: &scenario.conditions,
    };
    let evidence =
        rounds::run(&setup, &mut |_| ())?.evidence.write(&out.path().join("evidence"))?;
    let card = tributary_results::card::build(&Replay::verify(&evidence)?)?;
    Ok(FinishedJob { spec: scenario.job, card })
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
