//! `simulate run`: a scenario from its file to its report.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use tributary_coordinator::RoundEntry;
use tributary_data::{Dataset, KeptTokenizers};
use tributary_evidence::charges::planned_epsilon_by_round;
use tributary_federation::SimulationError;
use tributary_federation::evidence::RunDir;
use tributary_federation::rounds::{self, KeptRounds, Setup};
use tributary_federation::tables::data::DataDir;
use tributary_federation::trainers;
use tributary_job::{JobSpec, ModelState, Plan};
use tributary_model_files::xgboost;
use tributary_results::finish::{Ahead, Finish, finish_after};
use tributary_results::results_folder::{EVIDENCE, RunFolder};
use tributary_scenario_loader::scenario::{DataSource, Scenario};

use crate::cli::RunArgs;
use crate::commands::tell;
use crate::plan_report::tuning_plan;
use crate::tuning_plan::TuningPlan;

/// Runs the scenario and writes its results.
pub fn run(args: &RunArgs) -> Result<()> {
    let mut scenario = Scenario::load(&args.scenario)?;
    if let Some(rounds) = args.rounds {
        scenario.job.choose_rounds(rounds);
        scenario.job.validate_simulated().context("with --rounds the job is not valid")?;
    }
    if let Some(protocol) = args.protocol {
        scenario.conditions.protocol = protocol;
        scenario.conditions.check_protocol().map_err(anyhow::Error::msg)?;
    }
    if args.assets.is_some() {
        scenario.assets.clone_from(&args.assets);
    }
    if let (Some(program), Some(count)) = (&args.trainer_program, args.trainers) {
        trainers::train_elsewhere(program, count);
    }
    let (trainer, watched) = (super::trainer(&args.training)?, args.training.progress);
    let started = Instant::now();
    let _tokenizers = KeptTokenizers::begin();
    let spinner = watched.steps();
    let folder = RunFolder::open(&args.out)?;
    folder.check()?;
    let Prepared { data, test, declared, remarks } =
        prepare(&scenario, &folder.making(), &|step| spinner.set_message(step.to_owned()))?;
    spinner.finish_and_clear();
    let chosen = scenario.settle(&declared).map(|chosen| format!("note: {chosen}"));
    remarks.iter().chain(&chosen).for_each(|remark| eprintln!("{remark}"));
    let mut timings = BTreeMap::from([("data".to_owned(), started.elapsed().as_secs_f64())]);

    let started = Instant::now();
    let plan = Plan::expected(&scenario.job, &declared, false)
        .with_context(|| format!("job {}", scenario.job_path.display()))?;
    for warning in
        tuning_plan(&scenario.job, &plan, &declared).iter().flat_map(TuningPlan::warnings)
    {
        eprintln!("warning: {warning}");
    }
    trainers::check(trainer, (&scenario.job.model, &scenario.job.data))
        .map_err(anyhow::Error::msg)?;
    // Remove an earlier run's results only after all checks have passed.
    let data = folder.begin(data, &scenario.inputs())?;
    folder.note_assets(&data.assets())?;
    let setup = Setup {
        job: &scenario.job,
        data: &data,
        declared: &declared,
        trainer,
        seed: scenario.seed,
        conditions: &scenario.conditions,
    };
    let mut kept = KeptRounds::open(&folder.rounds(), &setup)?;
    kept.in_words(plan.rounds).iter().for_each(|text| eprintln!("note: {text}"));
    let (done, earlier) = (kept.rounds(), kept.seconds());
    let bar = watched.rounds(plan.rounds);
    bar.go_on(done);
    let spent = planned_epsilon_by_round(&plan)?;
    let mut observe = |round: &RoundEntry| {
        let epsilon = spent.get(round.round as usize).copied();
        bar.round(round.round + 1, round.survivors.len(), epsilon);
    };
    let mut doing = |text: &str| bar.set_message(text.to_owned());
    let mut ahead = Ahead::begin(trainer, &scenario.job, (test, data.assets()));
    let mut show = |plan: &Plan, state: &ModelState| {
        ahead.iter_mut().for_each(|ahead| ahead.show(plan, state))
    };
    let outcome = rounds::run_watched(&setup, &mut kept, &mut observe, &mut doing, &mut show)?;
    bar.finish_and_clear();
    timings.insert("train".into(), started.elapsed().as_secs_f64() + earlier);

    let evidence = folder.making().join(EVIDENCE);
    outcome.evidence.write(&evidence)?;
    let copy = evidence.join("scenario.toml");
    fs::write(&copy, as_it_was_run(args, &scenario.text))
        .with_context(|| format!("cannot write {}", copy.display()))?;
    folder.publish()?;
    let task = Finish {
        run: &RunDir::at(&args.out.join(EVIDENCE)),
        job: &scenario.job,
        job_path: &scenario.job_path,
        data: &data,
        out: &folder.making(),
        trainer,
        timings,
        round_millis: Some(outcome.round_millis),
        compares: !args.no_comparisons,
        with_trees: args.with_trees,
        scenario: Some(&scenario),
    };
    let spinner = watched.steps();
    let mut progress = |step: &str| spinner.set_message(step.to_owned());
    let summary = finish_after(&task, ahead, &mut progress)?;
    folder.publish()?;
    kept.end();
    spinner.finish_and_clear();
    watched.end(&args.out);
    tell(&summary, &args.out);
    Ok(())
}

/// Returns a scenario's text, preceded by comments with the command-line overrides.
fn as_it_was_run(args: &RunArgs, text: &str) -> String {
    // Quote the name, so that a line break in it cannot end the comment.
    let name = args.scenario.file_name().unwrap_or_default().to_string_lossy();
    let mut copy =
        format!("# A copy of {name:?}. Paths are relative to the folder of that file.\n");
    let rounds = args.rounds.map(|rounds| format!("--rounds {rounds}"));
    let protocol = args.protocol.map(|protocol| format!("--protocol {protocol:?}").to_lowercase());
    for option in [rounds, protocol].into_iter().flatten() {
        copy += &format!("# Run with {option}.\n");
    }
    copy + "\n" + text.trim_start_matches('\u{feff}')
}

/// The tables of a scenario, checked.
struct Prepared {
    data: DataDir,
    test: Dataset,
    /// Records of each agency.
    declared: Vec<u64>,
    /// Notes and warnings to print before training.
    remarks: Vec<String>,
}

/// Makes the tables of a scenario, and reads and checks them.
fn prepare(
    scenario: &Scenario,
    out: &Path,
    tell: &dyn Fn(&str),
) -> Result<Prepared, SimulationError> {
    let JobSpec { agencies, data: spec, privacy, .. } = &scenario.job;
    let mut remarks = Vec::new();
    tell("preparing tables");
    let data = scenario.data_watched(out, &mut |note| remarks.push(format!("note: {note}")))?;
    tell("counting records");
    let tables = data.load(agencies, spec).map_err(|error| scenario.explained(error, spec))?;
    let warnings = tables.check(&scenario.job, &data)?;
    tables.check_test(spec)?;
    remarks.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
    let imprecise = xgboost::precision_note(&scenario.job.model, spec);
    remarks.extend(imprecise.map(|note| format!("note: {note}")));
    Ok(Prepared { data, declared: tables.declared(privacy.mode), test: tables.test, remarks })
}

/// Returns a scenario's declared record counts. Reads and checks its tables, and prints any warnings.
pub fn declared(scenario: &Scenario) -> Result<Vec<u64>> {
    match &scenario.source {
        DataSource::Synthetic(synthetic) => {
            let count = scenario.job.agencies.len();
            let records = synthetic.records.of(count).map_err(anyhow::Error::msg)?;
            Ok(records.into_iter().map(u64::from).collect())
        }
        // The number of text windows or usable rows is known only after the tables are built.
        _ => {
            let folder = tempfile::tempdir().context("cannot create a temporary folder for the generated tables")?;
            let Prepared { declared, remarks, .. } = prepare(scenario, folder.path(), &|_| ())?;
            remarks.iter().for_each(|remark| eprintln!("{remark}"));
            Ok(declared)
        }
    }
}
