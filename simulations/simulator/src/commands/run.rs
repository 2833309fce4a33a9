//! `tributary run`: loads a scenario, simulates it, and writes its report.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use tributary_arguments::Detail;
use tributary_coordinator::RoundEntry;
use tributary_data::{Dataset, TokenizerCache};
use tributary_evidence::charges::planned_epsilon_by_round;
use tributary_federation::SimulationError;
use tributary_federation::evidence::RunDir;
use tributary_federation::rounds::{self, SavedRounds, Setup};
use tributary_federation::tables::checks::Findings;
use tributary_federation::tables::data::DataDir;
use tributary_federation::trainers;
use tributary_job::plan::TableSize;
use tributary_job::{JobSpec, ModelState, Plan};
use tributary_messages::withheld::{self, Delivery};
use tributary_messages::{Diagnostic, note, warning};
use tributary_model_files::adapted::is_adapted;
use tributary_model_files::xgboost;
use tributary_results::finish::{BackgroundEvaluator, FinishTask, finish_simulated};
use tributary_results::results_folder::{EVIDENCE, RunFolder};
use tributary_scenario_loader::scenario::{DataSource, Scenario};

use crate::cli::RunArgs;
use crate::commands::run_summary::print_summary;
use crate::tuning_plan::TuningPlan;

/// Runs the scenario and writes its results.
pub fn run(args: &RunArgs) -> Result<()> {
    let mut scenario = Scenario::load(&args.scenario)?;
    let written_job = scenario.written.clone();
    if let Some(rounds) = args.rounds {
        scenario.written.choose_rounds(rounds);
        scenario.written.validate_simulated().context("with --rounds the job is not valid")?;
    }
    if let Some(protocol) = args.protocol {
        scenario.conditions.protocol = protocol;
        scenario.conditions.check_protocol().map_err(anyhow::Error::msg)?;
    }
    if args.assets.is_some() {
        scenario.assets.clone_from(&args.assets);
    }
    let Some(out) = args.out.as_ref().filter(|_| !args.plan) else {
        return super::print_plan(scenario, &args.scenario);
    };
    args.caller.accept_module();
    args.caller.check(&scenario.job, scenario.conditions.protocol)?;
    if let Some(release) = &scenario.conditions.start {
        anyhow::ensure!(
            out.canonicalize().ok() != release.folder.canonicalize().ok(),
            "{} holds the model that this job builds on, which the results would replace: name another --out",
            out.display()
        );
        if is_adapted(&release.folder) {
            // The evidence contains the adapted parameters too.
            tributary_files::create_folder(out)?;
            #[cfg(unix)]
            fs::set_permissions(out, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
        }
    }
    if let (Some(program), Some(count)) = (&args.trainer_program, args.trainers) {
        trainers::use_proxy(program, count);
    }
    let (trainer, progress_format) =
        (super::configure_trainer(&args.training)?, args.training.progress);
    let started = Instant::now();
    let _tokenizers = TokenizerCache::enable();
    let spinner = progress_format.steps();
    let folder = RunFolder::open(out)?;
    folder.check()?;
    let on_status = |step: &str| spinner.set_message(step.to_owned());
    let PreparedTables { data, test, declared, sizes, remarks, mut findings } =
        prepare(&scenario, &folder.staging_dir(), args.detail, &on_status)?;
    spinner.finish_and_clear();
    let chosen = scenario
        .choose_hyperparameters(&declared)
        .map(|chosen| note!("defaults_chosen", "{chosen}"));
    remarks.iter().chain(&chosen).for_each(Diagnostic::emit);
    let way_out =
        "To train anyway, with a result that is marked as unreliable, add --show-withheld";
    if withheld::decide(&findings.doubts, args.show_withheld, way_out)? == Delivery::Marked {
        warning!("table_check", "{}", withheld::MARK).emit();
        findings.warnings.push(withheld::MARK.to_owned());
    }
    let chosen_job = |path| {
        anyhow::Ok((
            path,
            super::chosen_job::text(
                &scenario.job_path,
                &written_job,
                &scenario.written.resolve(&declared),
            )?,
        ))
    };
    let job_to_save = args.save_job.as_ref().map(chosen_job).transpose()?;
    let mut timings = BTreeMap::from([("data".to_owned(), started.elapsed().as_secs_f64())]);

    let started = Instant::now();
    let plan = Plan::expected(&scenario.job, &declared, false)
        .with_context(|| format!("job {}", scenario.job_path.display()))?;
    if let Some(tuning) = TuningPlan::new(&scenario.job, &plan, &declared, &sizes) {
        tuning.time_note().iter().for_each(|note| note!("expected_time", "{note}").emit());
        tuning.warnings().iter().for_each(|warning| warning!("tuning_plan", "{warning}").emit());
    }
    trainers::check(trainer, (&scenario.job.model, &scenario.job.data))
        .map_err(anyhow::Error::msg)?;
    // Remove an earlier run's results only after all checks have passed.
    let data = folder.begin(data, &scenario.inputs())?;
    folder.record_assets(&data.assets())?;
    let setup = Setup {
        job: &scenario.job,
        data: &data,
        declared: &declared,
        trainer,
        seed: scenario.seed,
        conditions: &scenario.conditions,
    };
    let mut saved = SavedRounds::open_for(&folder.saved_rounds_dir(), &setup, &args.caller)?;
    saved.describe(plan.rounds).iter().for_each(|text| note!("resumed", "{text}").emit());
    let (restored_rounds, earlier_seconds) = (saved.rounds(), saved.seconds());
    let bar = progress_format.rounds(plan.rounds);
    bar.resume_at(restored_rounds);
    let epsilon_by_round = planned_epsilon_by_round(&plan)?;
    let loss = Cell::new(None);
    let mut observe = |round: &RoundEntry| {
        let epsilon = epsilon_by_round.get(round.round as usize).copied();
        bar.round(round.round + 1, round.survivors.len(), epsilon, loss.get());
    };
    let mut on_status = |text: &str| bar.set_message(text.to_owned());
    let mut background =
        BackgroundEvaluator::begin(trainer, &scenario.job, (test, data.assets()), bar.is_shown());
    let mut on_state = |plan: &Plan, state: &ModelState| {
        if let Some(background) = &mut background {
            background.submit(plan, state);
            loss.set(background.loss());
        }
    };
    let outcome = rounds::run_resumable(
        &setup,
        (&mut saved, &args.caller),
        &mut observe,
        &mut on_status,
        &mut on_state,
    )?;
    bar.finish_and_clear();
    for warning in outcome.warnings() {
        warning!("run_plan", "{warning}").emit();
        findings.warnings.push(warning);
    }
    timings.insert("train".into(), started.elapsed().as_secs_f64() + earlier_seconds);

    let evidence = folder.staging_dir().join(EVIDENCE);
    outcome.evidence.write(&evidence)?;
    let copy = evidence.join("scenario.toml");
    fs::write(&copy, annotated_scenario(args, &scenario.text))
        .with_context(|| format!("cannot write {}", copy.display()))?;
    folder.publish()?;
    let task = FinishTask {
        run: &RunDir::new(&out.join(EVIDENCE)),
        job: &scenario.job,
        job_path: &scenario.job_path,
        data: &data,
        out: &folder.staging_dir(),
        trainer,
        timings,
        round_millis: Some(outcome.round_millis),
        with_baselines: !args.no_comparisons,
        with_trees: args.with_trees,
        scenario: Some(&scenario),
    };
    let spinner = progress_format.steps();
    let mut progress = |step: &str| spinner.set_message(step.to_owned());
    let summary = finish_simulated(
        &task,
        background,
        (Some(findings), outcome.strategy_scores),
        &mut progress,
    )?;
    folder.publish()?;
    saved.remove_files();
    spinner.finish_and_clear();
    if let Some((path, text)) = job_to_save {
        tributary_files::replace(path, text.as_bytes(), None)
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    progress_format.end_with_loss(out, Some(summary.test_log_loss));
    print_summary(&summary, out, args.detail);
    Ok(())
}

/// Returns a scenario's text, preceded by comments with the command-line overrides.
fn annotated_scenario(args: &RunArgs, text: &str) -> String {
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
struct PreparedTables {
    data: DataDir,
    test: Dataset,
    /// The declared record count of each agency.
    declared: Vec<u64>,
    /// The size of each agency's table.
    sizes: Vec<TableSize>,
    /// Notes and warnings to print before training.
    remarks: Vec<Diagnostic>,
    findings: Findings,
}

/// Builds the training and test tables of a scenario, and reads and checks them.
fn prepare(
    scenario: &Scenario,
    out: &Path,
    detail: Detail,
    on_status: &dyn Fn(&str),
) -> Result<PreparedTables, SimulationError> {
    let job = scenario.written.outline_for_reading();
    let JobSpec { agencies, data: spec, privacy, .. } = &job;
    let mut remarks = Vec::new();
    on_status("preparing tables");
    let data =
        scenario.data_with_notes(out, &mut |note| remarks.push(note!("local_tables", "{note}")))?;
    on_status("counting records");
    let mut tables =
        data.load(agencies, spec).map_err(|error| scenario.explain_error(error, spec))?;
    let declared = tables.declared_records(privacy.mode);
    // This default depends on the counts, and decides which parts of the texts are sampled.
    let mut sampled = job.clone();
    sampled.data.max_windows_per_text =
        scenario.written.resolve(&declared).data.max_windows_per_text;
    let findings = tables.check(&sampled, &data)?;
    tables.check_test(spec)?;
    tables.test.use_real_targets(spec, &job.model);
    remarks.extend(tables.preview(&sampled)?.map(|preview| note!("text_preview", "{preview}")));
    let warnings = if detail.verbose { &findings.warnings } else { &findings.short_warnings };
    remarks.extend(warnings.iter().map(|warning| warning!("table_check", "{warning}")));
    let precision_note = xgboost::precision_note(&scenario.job.model, spec);
    remarks.extend(precision_note.map(|note| note!("export_precision", "{note}")));
    Ok(PreparedTables {
        data,
        declared,
        sizes: tables.measure(&job),
        test: tables.test,
        remarks,
        findings,
    })
}

/// The sizes of a scenario's training tables.
pub struct TableSizes {
    /// The declared record count of each agency.
    pub declared: Vec<u64>,
    /// The size of each agency's table, or nothing if the tables were not read.
    pub sizes: Vec<TableSize>,
}

/// Returns the sizes of a scenario's tables. Unless its source is `DataSource::Synthetic`, this reads and checks its
/// tables, and prints any warnings.
pub fn table_sizes(scenario: &Scenario) -> Result<TableSizes> {
    match &scenario.source {
        DataSource::Synthetic(synthetic) => {
            let count = scenario.job.agencies.len();
            let records = synthetic.records.expand(count).map_err(anyhow::Error::msg)?;
            Ok(TableSizes {
                declared: records.into_iter().map(u64::from).collect(),
                sizes: Vec::new(),
            })
        }
        // The number of text windows or usable rows is known only after the tables are built.
        _ => {
            let folder = tempfile::tempdir()
                .context("cannot create a temporary folder for the generated tables")?;
            let PreparedTables { declared, sizes, remarks, .. } =
                prepare(scenario, folder.path(), Detail::default(), &|_| ())?;
            remarks.iter().for_each(Diagnostic::emit);
            Ok(TableSizes { declared, sizes })
        }
    }
}
