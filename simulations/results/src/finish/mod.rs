//! Turns evidence into results: verifies it, evaluates the model, trains baselines, and writes the result files.
//!
//! Real and simulated runs are treated alike.

mod background;
mod classification;
mod curve;
mod harm;
mod model_evaluator;
mod remarks;
mod replay_evaluator;
mod sites;
mod start;
mod submitted;
mod summarise;
mod tasks;
mod tree_comparison;
mod warnings;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc;
use std::time::Instant;

use tributary_data::Dataset;
use tributary_evidence::replay::{Replay, StateHashes, replay_with};
use tributary_federation::error::{SimulationError, make_folder, to_json_bytes, write_file};
use tributary_federation::evidence::{JOB_LOG_FILE, RunDir};
use tributary_federation::rounds::AgencyScores;
use tributary_federation::tables::checks::Findings;
use tributary_federation::tables::data::{DataDir, Tables};
use tributary_federation::tables::user_tables::TableFormat;
use tributary_federation::trainers::TrainerKind;
use tributary_job::JobSpec;
use tributary_job::calibration::MeanCheck;
use tributary_job::spec::{DataSpec, LabelValues};
use tributary_model_assessment::baselines::{self, Baselines, Start};
use tributary_model_files::card::MARKDOWN;
use tributary_model_files::description::{KEY_MISSING_TARGETS, ModelDescription};
use tributary_model_files::export::{read_model, write_model};
use tributary_model_files::hugging_face::write_config;
use tributary_model_files::reading::ReadingRules;
use tributary_model_files::tensor_file;
use tributary_model_files::{adapted, readme};
use tributary_scenario_loader::scenario::Scenario;
use tributary_training::Evaluation;

use crate::summary::{self, Summary};
use crate::{card, report, statement};
use model_evaluator::ModelEvaluator;
use replay_evaluator::ReplayEvaluator;
use sites::SiteResults;
use summarise::summarise;

pub use background::BackgroundEvaluator;
pub use submitted::as_submitted;
pub use warnings::model_warnings;

/// File name of the released model in a results folder.
pub const MODEL: &str = "model.safetensors";

/// The files that every run has.
pub const FILES: [&str; 7] =
    [MODEL, card::FILE, MARKDOWN, statement::FILE, JOB_LOG_FILE, summary::FILE, report::FILE];

/// The inputs for producing a run's results.
#[derive(Debug)]
pub struct FinishTask<'a> {
    /// The evidence.
    pub run: &'a RunDir,
    /// The job that the evidence must belong to.
    pub job: &'a JobSpec,
    /// Where the job was read from, for messages.
    pub job_path: &'a Path,
    /// The folder with the agencies' training tables and the test table.
    pub data: &'a DataDir,
    /// Results folder.
    pub out: &'a Path,
    /// The kind of trainer for predictions and baselines.
    pub trainer: TrainerKind,
    /// Seconds spent in each phase of the run before the results are produced, such as `setup` and `train`.
    pub timings: BTreeMap<String, f64>,
    /// Wall-clock duration of each round in milliseconds, because a simulation's job log has only virtual time. `None`
    /// for a run of real processes.
    pub round_millis: Option<Vec<f64>>,
    /// Whether to train the pooled and single-agency baselines without privacy. With many records this takes longer
    /// than the federated training.
    pub with_baselines: bool,
    /// Whether to also train boosted trees in a separate simulated federation, for comparison.
    pub with_trees: bool,
    /// The scenario that was run; absent for a run of real processes.
    pub scenario: Option<&'a Scenario>,
}

impl FinishTask<'_> {
    /// Returns the parameters of the release that the simulated job builds on, if any.
    fn start(&self) -> Option<&[f32]> {
        Some(&self.scenario?.conditions.start.as_ref()?.model.parameters)
    }
}

/// Reads `{"phase": seconds}`. Any `total` is dropped, because it is recomputed.
///
/// # Errors
/// If the file is missing or of another shape.
pub fn read_timings(path: &Path) -> Result<BTreeMap<String, f64>, SimulationError> {
    let text = tributary_federation::error::read_text(path)?;
    let refuse = |problem: String| SimulationError::Results { path: path.to_owned(), problem };
    let mut timings: BTreeMap<String, f64> = serde_json::from_str(&text)
        .map_err(|e| refuse(format!("not a map of seconds by phase: {e}")))?;
    if timings.values().any(|s| !s.is_finite() || *s < 0.0) {
        return Err(refuse("seconds must be finite and not negative".into()));
    }
    timings.remove("total");
    Ok(timings)
}

/// Verifies the evidence, evaluates the model and writes every result file. Returns the summary.
///
/// # Errors
/// [`SimulationError::Evidence`] if verification fails; another error if an input is missing, or evaluation or writing
/// fails.
pub fn finish(
    task: &FinishTask<'_>,
    progress: &mut dyn FnMut(&str),
) -> Result<Summary, SimulationError> {
    finish_with(task, None, Default::default(), StateHashes::EveryRound, progress)
}

/// As [`finish`], for the process that has just simulated the job, reusing the evaluations that `background` computed
/// during the run. `findings` are those about the tables before training, and a strategy has computed `strategy_scores`.
///
/// # Errors
/// As [`finish`].
pub fn finish_simulated(
    task: &FinishTask<'_>,
    background: Option<BackgroundEvaluator>,
    (findings, strategy_scores): (Option<Findings>, AgencyScores),
    progress: &mut dyn FnMut(&str),
) -> Result<Summary, SimulationError> {
    finish_with(task, background, (findings, strategy_scores), StateHashes::Last, progress)
}

fn finish_with(
    task: &FinishTask<'_>,
    background: Option<BackgroundEvaluator>,
    (findings, strategy_scores): (Option<Findings>, AgencyScores),
    hashes: StateHashes,
    progress: &mut dyn FnMut(&str),
) -> Result<Summary, SimulationError> {
    let started = Instant::now();
    make_folder(task.out)?;
    let (loaded_test_table, model_evaluator) =
        background.and_then(|background| background.finish(progress)).unzip();
    progress("loading the tables");
    task.data.check(&task.job.agencies)?;
    // Only the baselines and the tree comparison need the agencies' records.
    let agencies =
        if task.with_baselines || task.with_trees { &task.job.agencies[..] } else { &[] };
    let mut tables = task.data.load_with_test(loaded_test_table, agencies, &task.job.data)?;
    tables.test.use_real_targets(&task.job.data, &task.job.model);
    let (summary, trees) = std::thread::scope(|scope| {
        // Verifying the job log uses only one core, so train the trees meanwhile.
        let trees = task.with_trees.then(|| scope.spawn(|| tree_comparison::train(task, &tables)));
        let summary =
            compute_results(task, (&tables, model_evaluator.flatten()), findings, hashes, progress);
        let panic_error = |_| {
            Err(SimulationError::Trainer("training the boosted trees stopped unexpectedly".into()))
        };
        (summary, trees.map(|trees| trees.join().unwrap_or_else(panic_error)))
    });
    let mut summary = summary?;
    summary.trees = trees.transpose()?.flatten();
    for (agency, scores) in strategy_scores {
        summary.agency_scores.entry(agency).or_default().extend(scores);
    }
    summary.seconds.insert("finish".into(), started.elapsed().as_secs_f64());
    let total = summary.seconds.values().sum();
    summary.seconds.insert("total".into(), total);
    summary.write(&task.out.join(summary::FILE))?;
    report::write(task.out)?;
    Ok(summary)
}

/// Produces all results except the summary file, the report and the tree comparison ([`FinishTask::with_trees`]).
fn compute_results(
    task: &FinishTask<'_>,
    (tables, model_evaluator): (&Tables, Option<ModelEvaluator>),
    findings: Option<Findings>,
    hashes: StateHashes,
    progress: &mut dyn FnMut(&str),
) -> Result<Summary, SimulationError> {
    let subject = "verifying the job log and replaying every round";
    progress(subject);
    let model_evaluator = model_evaluator
        .map_or_else(|| ModelEvaluator::new(task.trainer, task.job, &tables.assets), Ok)?;
    let (mut evaluator, records) =
        (ReplayEvaluator::new(model_evaluator, task.job, &tables.test), tables.test.len());
    let mut first_parameters = None;
    let replayed = replay_with(task.run, hashes, |plan, state| {
        first_parameters.get_or_insert_with(|| state.parameters.clone());
        let round = format!("{subject}: {} of {}", state.completed, plan.rounds);
        progress(&round);
        evaluator.visit(plan, state, &mut |done| {
            progress(&format!("{round}, evaluated on {done} of {records} test records"));
        })
    })?;
    // A manifest omits the secure aggregation settings that its version implies, so normalise the job file's settings
    // likewise before comparing.
    let mut expected = task.job.clone();
    expected.omit_implied_by(replayed.job.version());
    expected.model.set_tensor_folder(None);
    if *replayed.job.spec() != expected {
        return Err(SimulationError::Job {
            path: task.job_path.to_owned(),
            problem: format!("the run in {} belongs to another job", task.run.root().display()),
        });
    }
    let final_evaluation = match &replayed.job.plan().personal {
        Some(_) => evaluator.measure_agencies(task.run, &replayed)?,
        None => evaluator.measure(&replayed.released(), &mut |done| {
            progress(&format!("evaluating the released model: {done} of {records} test records"));
        })?,
    };
    evaluator.end_curve(&replayed)?;
    let calibration = evaluator.calibration(&replayed, &final_evaluation)?;
    // These are the test records that carry the trigger of a simulated backdoor attack, if there is one.
    let triggered = task.data.load_triggered(&task.job.data)?;
    let backdoor_success = triggered
        .map(|triggered| evaluator.backdoor_success(task.run, &replayed, &triggered))
        .transpose()?;
    let canaries = match task.scenario.and_then(|scenario| scenario.canaries.as_ref()) {
        Some(canaries) => {
            progress("measuring the exposure of the canaries");
            let (trainer, data_and_spec) =
                (evaluator.model_evaluator.trainer.as_mut(), (task.data, &task.job.data));
            let initial_parameters =
                replayed.job.plan().layout.initial_parameters(task.job.training.seed);
            canaries.measure(
                trainer,
                [task.start().unwrap_or(&initial_parameters), replayed.state.released_parameters()],
                data_and_spec,
            )?
        }
        None => Vec::new(),
    };
    progress("measuring feature importance");
    let effects = evaluator.effects(task, &replayed)?;
    let mut own_tests = task.data.load_own_tests(&task.job.agencies, &task.job.data)?;
    for test in own_tests.iter_mut().flatten() {
        test.use_real_targets(&task.job.data, &task.job.model);
    }
    let baselines = if task.with_baselines {
        train_baselines(task, &replayed, tables, &own_tests, progress)?
    } else {
        Baselines::default()
    };
    progress("writing the results");
    let mut summary =
        summarise(task, &replayed, &evaluator.curve, (&final_evaluation, calibration), &baselines)?;
    (summary.backdoor_success, summary.effects) = (backdoor_success, effects);
    summary.canaries = canaries;
    let (plan, state) = (replayed.job.plan(), &replayed.state);
    summary.targets = match tables.test.tasks() {
        [] => std::mem::take(&mut evaluator.targets),
        all => tasks::summarise(all, &evaluator.score_tasks(task.run, &replayed)?, &baselines),
    };
    summary.remarks.extend(tasks::comparison_note(tables));
    if let Some(Findings { account, warnings, target_labels, .. }) = findings {
        for (target, labels) in summary.targets.iter_mut().zip(target_labels) {
            target.labels = Some(labels);
        }
        (summary.row_account, summary.table_warnings) = (Some(account), warnings);
        summary.warnings.extend(warnings::from_counts(&replayed));
    } else {
        summary.warnings.extend(plan.row_warnings(task.job, state, replayed.job.declared_counts()));
    }
    summary.warnings.extend(warnings::about_model(&replayed, &final_evaluation));
    summary.warnings.extend(baselines.warning.map(str::to_owned));
    let SiteResults { sites, decisions: own_decisions, gains, scores } = sites::measure(
        task,
        &replayed,
        &mut evaluator.model_evaluator,
        (tables, &own_tests),
        &baselines,
    )?;
    (summary.sites, summary.gains, summary.agency_scores) = (sites, gains, scores);
    if let Some(parameters) = first_parameters
        && start::is_trained_further(replayed.job.manifest())
        && !start::is_compared_at_sites(task.job, &own_tests)
    {
        progress("evaluating the model that training started from");
        let evaluator = &mut evaluator.model_evaluator;
        summary.start = start::measure(&replayed, &parameters, evaluator, &tables.test)?;
    }
    summary.classification = classification::measure(
        &replayed.job,
        (&tables.test, &evaluator.decisions),
        (&own_tests, &own_decisions),
        &baselines,
    );
    let site_warning = sites::warning(task, &summary);
    summary.warnings.extend(site_warning);
    match replayed.job.plan().mean_check(replayed.job.spec(), Some(&replayed.state)) {
        None | Some(MeanCheck::Passed) => {}
        Some(check) if check.is_warning() => summary.warnings.push(check.describe(task.job)),
        Some(check) => summary.remarks.push(check.describe(task.job)),
    }
    write_released_model(task, &replayed)?;
    let card = card::build_from_run(task.run, &replayed)?;
    card.write(&task.out.join(MODEL)).map_err(|e| SimulationError::results(task.out, e))?;
    readme::write(&task.out.join(MODEL), false, &task.out.join(readme::FILE))
        .map_err(|e| SimulationError::results(task.out, e))?;
    write_statement(task.out, &replayed)?;
    copy_job_log(&task.run.job_log_path(), &task.out.join(JOB_LOG_FILE))?;
    Ok(summary)
}

/// Trains the baselines and reports their progress.
fn train_baselines(
    task: &FinishTask<'_>,
    replayed: &Replay,
    tables: &Tables,
    own_tests: &[Option<Dataset>],
    progress: &mut dyn FnMut(&str),
) -> Result<Baselines, SimulationError> {
    let layout = replayed.job.plan().full_layout();
    let carried =
        task.job.model.tensor_file().map(|_| layout.initial_parameters(task.job.training.seed));
    let start = Start { released: task.start(), carried: carried.as_deref() };
    let (sender, receiver) = mpsc::channel();
    let subject = "training the baselines without privacy";
    progress(subject);
    std::thread::scope(|scope| {
        let baseline_thread = scope.spawn(move || {
            // The receiver outlives this thread, so sending cannot fail.
            let done = |done: usize, total: usize| _ = sender.send((done, total));
            baselines::run(task.job, tables, own_tests, start, task.trainer, &done)
        });
        receiver
            .iter()
            .for_each(|(done, total)| progress(&format!("{subject}: {done} of {total} models")));
        let panic_error =
            |_| Err(SimulationError::Trainer("training the baselines stopped unexpectedly".into()));
        baseline_thread.join().unwrap_or_else(panic_error)
    })
}

/// Returns the AUC, which must be defined for a binary model, or the mean over several targets. Other models have none.
fn auc(data: &DataSpec, evaluation: &Evaluation) -> Result<Option<f64>, SimulationError> {
    let is_binary = matches!(data.label.values, LabelValues::Binary { .. });
    if is_binary { require_defined("AUC", evaluation.auc).map(Some) } else { Ok(evaluation.auc) }
}

/// Returns the accuracy, which must be defined unless the model has several targets or predicts numbers, as a network with
/// its own loss does.
fn accuracy(job: &JobSpec, evaluation: &Evaluation) -> Result<Option<f64>, SimulationError> {
    let data = &job.data;
    if data.has_numeric_predictions() {
        Ok(evaluation.accuracy_of(&job.model).filter(|_| job.model.has_own_loss()))
    } else if data.label.has_targets() {
        Ok(evaluation.accuracy)
    } else {
        require_defined("accuracy", evaluation.accuracy).map(Some)
    }
}

/// Returns R squared for a numeric label, or the explained deviance for a count.
fn explained_fraction(evaluation: &Evaluation) -> Result<f64, SimulationError> {
    let explained = evaluation.errors.and_then(|errors| errors.explained);
    explained.filter(|v| v.is_finite()).ok_or_else(|| {
        let problem = "the explained variance or deviance on test.csv is not defined: the table needs records with different \
         labels, and the model needs finite parameters";
        SimulationError::Data(problem.to_owned())
    })
}

fn require_defined(metric_name: &str, value: Option<f64>) -> Result<f64, SimulationError> {
    value.filter(|v| v.is_finite()).ok_or_else(|| {
        SimulationError::Data(format!(
            "the {metric_name} on test.csv is not defined: the table needs records (of both classes), and the model \
             needs finite parameters"
        ))
    })
}

fn write_released_model(task: &FinishTask<'_>, replayed: &Replay) -> Result<(), SimulationError> {
    let path = &task.out.join(MODEL);
    let refuse = |e: &dyn std::fmt::Display| SimulationError::results(path, e);
    let (job, plan) = (&replayed.job, replayed.job.plan());
    let description = ModelDescription::from_job(job, &replayed.state.normalisation);
    let mut metadata = description.to_metadata_of(job, &replayed.state).map_err(|e| refuse(&e))?;
    let missing = card::missing_targets_warning(replayed);
    metadata.extend(missing.map(|warning| (KEY_MISSING_TARGETS.to_owned(), warning)));
    if let Some(scenario) = task.scenario {
        let (formats, notations) = (scenario.training_formats(), task.data.notations());
        let rules = TableFormat::to_reading_rules(&formats, notations, &description.data);
        metadata.extend(rules.to_entries());
        // Simulated agencies see only converted tables, so their personalised models lack the rules.
        let personalised = job.spec().agencies.iter().map(|agency| task.run.model(agency));
        for path in personalised.filter(|path| plan.personal.is_some() && path.is_file()) {
            let mut file = read_model(&path, plan.full_layout()).map_err(|e| refuse(&e))?;
            file.metadata.extend(rules.to_entries());
            write_model(&path, plan.full_layout(), &file.parameters, &file.metadata)
                .map_err(|e| refuse(&e))?;
        }
    } else if !job.manifest().is_simulated() {
        let sources = tributary_evidence::sources(task.run, replayed)?;
        let rules = ReadingRules::from_sources(job, replayed.state.completed, &sources);
        metadata.extend(rules.as_ref().map(ReadingRules::to_entry));
    }
    let parameters = replayed.state.released_parameters();
    let written = if adapted::is_inherited_by(job) {
        adapted::write_later_stage(path, job, parameters, metadata)
    } else {
        write_model(path, &plan.layout, parameters, &metadata)
    };
    written.map_err(|e| refuse(&e))?;
    if let Some(sha256) =
        description.model.base_sha256().filter(|_| description.model.carries_base())
    {
        let frozen = task.data.assets().find("tensor file", sha256).map_err(|e| refuse(&e))?;
        let bytes = std::fs::read(&frozen).map_err(SimulationError::io(&frozen))?;
        write_file(&task.out.join(tensor_file::FILE), &bytes)?;
    }
    write_config(path, &description.model, &description.data).map_err(|e| refuse(&e))?;
    Ok(())
}

fn write_statement(out: &Path, replayed: &Replay) -> Result<(), SimulationError> {
    let statement = statement::build(replayed)?.with_estimates();
    let statement = statement.map_err(|e| SimulationError::evidence("privacy statement", e))?;
    write_file(&out.join(statement::FILE), &to_json_bytes(&statement)?)
}

fn copy_job_log(from: &Path, to: &Path) -> Result<(), SimulationError> {
    let same = from.canonicalize().ok().zip(to.canonicalize().ok()).is_some_and(|(a, b)| a == b);
    if same {
        return Ok(());
    }
    std::fs::copy(from, to).map(drop).map_err(SimulationError::io(to))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timings_are_read_without_their_total() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("timings.json");
        std::fs::write(&path, r#"{"setup": 1.5, "train": 2, "total": 99}"#).unwrap();
        let timings = read_timings(&path).unwrap();
        assert_eq!(timings, BTreeMap::from([("setup".into(), 1.5), ("train".into(), 2.0)]));
        for bad in [r#"{"train": -1}"#, r#"{"train": "x"}"#, "[]"] {
            std::fs::write(&path, bad).unwrap();
            assert!(read_timings(&path).unwrap_err().to_string().contains("timings.json"));
        }
    }
}
