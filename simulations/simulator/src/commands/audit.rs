//! `tributary privacy audit`: the privacy audit from the command line.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tributary_audit::{
    DEFAULT_COMPACT_RESOLUTION, Effort, FilePipeline, Mechanism, Mutant, MutantPipeline,
    NodePipeline, Report, Subject, add_calibration, add_compact, add_own_rounds, add_planted,
    add_planted_analyses, annotate_statement, built_in_job, run,
};
use tributary_data::Assets;
use tributary_federation::SimulationError;
use tributary_messages::{note, say, warning};
use tributary_results::statement;
use tributary_scenario_loader::scenario::{Scenario, load_job};

use super::run::table_sizes;
use crate::cli::AuditArgs;
use crate::plan_report::ASSUMED_RECORDS;
use crate::progress;

/// Runs the audit and prints its report.
pub fn audit(args: &AuditArgs) -> Result<()> {
    super::configure_device(args.device)?;
    let subject = audit_subject(args)?;
    let effort = match (args.quick, args.thorough) {
        (true, _) => Effort::QUICK,
        (_, true) => Effort::THOROUGH,
        _ => Effort::STANDARD,
    };
    let mut mutant = args.mutant.map(MutantPipeline::new);
    let mut pipeline = NodePipeline;
    let mechanism: &mut dyn Mechanism = match &mut mutant {
        Some(mutant) => mutant,
        None => &mut pipeline,
    };
    let spinner = progress::steps();
    let mut progress = |step: &str, done: u64, total: u64| {
        spinner.set_message(format!("{step}: {done} of {total}"));
    };
    let mut report = run(&subject, mechanism, effort, args.seed, &mut progress)?;
    let is_built_in_job = args.job.is_none() && args.scenario.is_none();
    if is_built_in_job && args.mutant.is_none() && !subject.is_compact() {
        add_compact(
            &mut report,
            &subject,
            mechanism,
            effort,
            DEFAULT_COMPACT_RESOLUTION,
            &mut progress,
        )?;
    }
    if is_built_in_job {
        let pipeline: &mut dyn FilePipeline = match &mut mutant {
            Some(mutant) => mutant,
            None => &mut pipeline,
        };
        // The planted checks add a known row or person to a table and measure its effect on the released sums.
        add_planted(&mut report, pipeline, effort, &mut progress)?;
    }
    // The mutants (deliberately broken pipelines) do not affect analyses, so the planted checks of analyses are skipped
    // when a mutant is audited.
    if is_built_in_job && args.mutant.is_none() {
        add_planted_analyses(&mut report, &mut progress)?;
    }
    let mut own_model = None;
    if args.mutant.is_none() {
        let add_rounds = if is_built_in_job { add_calibration } else { add_own_rounds };
        let added = add_rounds(&mut report, &subject);
        // The other checks of a text job need neither its base's files nor a trainer program.
        if subject.reads_texts() {
            own_model = Some(added);
        } else {
            added?;
        }
        if is_built_in_job || subject.reads_texts() {
            tributary_audit::add_scored_texts(&mut report)?;
        }
    }
    spinner.finish_and_clear();
    match own_model {
        Some(Ok(())) => note!(
            "audit_scope",
            "the checks `rounds.*` ran the job's own model; noise and sampling were checked with a linear model"
        ).emit(),
        Some(Err(error)) => warning!(
            "audit_scope",
            "the job's own model was NOT audited, only a linear model in its place: {error}"
        ).emit(),
        None => {}
    }
    let json = serde_json::to_string_pretty(&report)? + "\n";
    if args.output.is_json() {
        print!("{json}");
    } else {
        println!("{report}");
    }
    if let Some(path) = &args.out {
        write(path, &json)?;
    }
    let failed = report.failed();
    if !failed.is_empty() {
        let problem = format!("these checks fail: {}", failed.join(", "));
        return Err(SimulationError::Evidence { what: "privacy audit".into(), problem }.into());
    }
    if let Some(path) = &args.statement {
        let copy = write_annotated_statement(path, &subject, &report)?;
        say!("privacy statement with the audit's lower bound on epsilon: {}", copy.display());
    }
    Ok(())
}

fn audit_subject(args: &AuditArgs) -> Result<Subject> {
    let mut assets = None;
    let (job, declared) = match (&args.job, &args.scenario) {
        (Some(path), _) => {
            let job = load_job(path)?;
            let base = tributary_pinning::find(path, &mut |_| ())?;
            assets = base.map(|base| base.folder);
            let assumed = vec![ASSUMED_RECORDS; job.agencies.len()];
            let declared = Some(args.declared.clone()).filter(|d| !d.is_empty());
            let declared = declared.unwrap_or(assumed);
            (job.resolve(&declared), declared)
        }
        (None, Some(path)) => {
            let scenario = Scenario::load(path)?;
            let declared = table_sizes(&scenario)?.declared;
            assets = scenario.assets;
            (scenario.written.resolve(&declared), declared)
        }
        (None, None) => built_in_job()?,
    };
    let subject = Subject::new(&job, &declared, args.trainer)?;
    let subject = subject.with_assets(assets.map_or_else(Assets::none, Assets::new));
    let mutant_needs_compact =
        args.mutant.is_some_and(Mutant::needs_compact) && !subject.is_compact();
    Ok(match args.compact.or(mutant_needs_compact.then_some(DEFAULT_COMPACT_RESOLUTION)) {
        Some(resolution) => subject.compact(resolution)?,
        None => subject,
    })
}

fn write_annotated_statement(path: &Path, subject: &Subject, report: &Report) -> Result<PathBuf> {
    let annotated = annotate_statement(&statement::read(path)?, subject, report)?;
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    let copy = path.with_file_name(format!("{name}-audited.json"));
    write(&copy, &(serde_json::to_string_pretty(&annotated)? + "\n"))?;
    Ok(copy)
}

fn write(path: &Path, text: &str) -> Result<()> {
    std::fs::write(path, text).with_context(|| path.display().to_string())
}
