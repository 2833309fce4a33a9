//! Dispatches the simulator's commands. Each subcommand that does more than call a library has its own file.

mod adapt;
mod analysis;
mod audit;
mod chosen_job;
mod compare;
mod demo;
pub mod evaluate;
mod experiment;
mod language_demo;
mod predict;
mod privacy;
mod query;
mod run;
mod run_summary;
mod secagg;
mod sweep;
mod tables;
mod tokenizer;
mod verify;

use std::path::Path;

use anyhow::{Context, Result};
use tributary_analysis_client::LocalQuestion;
use tributary_arguments::DeviceOption;
use tributary_federation::evidence::RunDir;
use tributary_federation::query::LocalFiles;
use tributary_federation::tables::data::DataDir;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_messages::warning;
use tributary_results::finish::{self, FinishTask, as_submitted, finish};
use tributary_results::report;
use tributary_results::results_folder::RunFolder;
use tributary_scenario_loader::scenario::{Scenario, load_job};
use tributary_training::{Compute, remote};

use crate::cli::{
    CatalogueCommand, Command, FinishArgs, JobCommand, ModelCommand, Task, TrainingArgs,
};
use crate::commands::run_summary::print_summary;
use crate::pinning;
use crate::plan_report::PlanReport;
use crate::released;

/// Runs a command.
pub fn run(task: Task) -> Result<()> {
    match task {
        Task::TopLevel(command) => run_top_level(command),
        Task::Model(command) => run_model(command),
        Task::Job(JobCommand::Finish(args)) => finish_run(&args),
        Task::Catalogue(CatalogueCommand::Tables(args)) => tables::run(&args),
    }
}

/// Answers a query or an analysis from local files.
pub fn answer(question: LocalQuestion<'_>, files: &LocalFiles) -> Result<()> {
    match question {
        LocalQuestion::Query { sql, options } => query::run(sql, options, files),
        LocalQuestion::Analysis { request, options } => analysis::run(request, options, files),
    }
}

fn run_top_level(command: Command) -> Result<()> {
    match command {
        Command::Run(args) => run::run(&args),
        Command::New(options) if options.describe => {
            println!("{}", tributary_scaffold::describe(&options)?);
            Ok(())
        }
        Command::New(options) => {
            let written = tributary_scaffold::write(&options, &mut |question| {
                tributary_process::prompt::choose(&question.text, &question.choices)
            })?;
            written.report_lines.iter().for_each(|line| println!("{line}"));
            Ok(())
        }
        Command::Demo(args) => demo::run(&args),
        Command::CheckConfig { scenario } => print_plan(Scenario::load(&scenario)?, &scenario),
        Command::Predict(args) => predict::run(&args),
        Command::Contrast(args) => args.run(),
        Command::Convert(options) => Ok(tributary_convert::run(&options)?),
        Command::Report { out } => {
            report::write(&out)?;
            RunFolder::open(&out)?.register_file(report::FILE)?;
            println!("{}", out.join(report::FILE).display());
            Ok(())
        }
        Command::Privacy(args) => privacy::run(&args),
        Command::Sweep(args) => sweep::run(&args),
        Command::Utility(args) => experiment::utility(&args),
        Command::Inventory(args) => experiment::inventory(&args),
        Command::Language(args) => experiment::language(&args),
        Command::Trainer { compute } => Err(anyhow::Error::msg(remote::exec_trainer(&compute))),
    }
}

fn run_model(command: ModelCommand) -> Result<()> {
    match command {
        ModelCommand::Verify(args) => verify::run(&args),
        ModelCommand::Pin { job, out } => pinning::run(&job, &out),
        ModelCommand::Generate(args) => {
            let trainer = configure_trainer(&args.training)?;
            let texts = released::generate(&args.options, trainer)?;
            texts.warnings.iter().for_each(|warning| warning!("generation", "{warning}").emit());
            println!("{texts}");
            Ok(())
        }
        ModelCommand::Compare { args, output } => compare::run(&args, output),
        ModelCommand::Adapt { args, output } => adapt::run(&args, output),
        ModelCommand::Tokenizer { options, device } => {
            configure_device(device)?;
            tokenizer::run(&options)
        }
    }
}

/// Prints the plan of the scenario that was read from `path`.
fn print_plan(mut scenario: Scenario, path: &Path) -> Result<()> {
    let run::TableSizes { declared, sizes } = run::table_sizes(&scenario)?;
    let chosen = scenario.choose_hyperparameters(&declared);
    let report = PlanReport::for_tables(&scenario.job, &declared, &sizes)
        .with_context(|| format!("job {}", scenario.job_path.display()))?;
    println!("{report}");
    for line in chosen.into_iter().chain(scenario.conditions.describe(&scenario.job)) {
        println!("\n{line}");
    }
    println!("\n{} is valid.", path.display());
    Ok(())
}

fn finish_run(args: &FinishArgs) -> Result<()> {
    let run = RunDir::find(&args.run)?;
    let job = as_submitted(load_job(&args.job)?, &run);
    let timings = args.timings.as_deref().map(finish::read_timings).transpose()?;
    let folder = RunFolder::open(&args.out)?;
    let task = FinishTask {
        run: &run,
        job: &job,
        job_path: &args.job,
        data: &DataDir::new(&args.data),
        out: &folder.staging_dir(),
        trainer: configure_trainer(&args.training)?,
        timings: timings.unwrap_or_default(),
        round_millis: None,
        with_baselines: true,
        with_trees: args.with_trees,
        scenario: None,
    };
    let spinner = args.training.progress.steps();
    let mut progress = |step: &str| spinner.set_message(step.to_owned());
    let summary = finish(&task, &mut progress)?;
    folder.replace()?;
    spinner.finish_and_clear();
    print_summary(&summary, &args.out, args.detail);
    Ok(())
}

/// Configures the trainers' compute settings, and returns the selected kind of trainer.
fn configure_trainer(args: &TrainingArgs) -> Result<TrainerKind> {
    let TrainingArgs { trainer, device, precision, microbatch, .. } = *args;
    // Agencies run in parallel, with one thread each.
    configure(device, Compute { precision, microbatch, ..Compute::default() })?;
    Ok(trainer)
}

/// Configures the trainers of a command whose only compute setting is the device.
fn configure_device(device: DeviceOption) -> Result<()> {
    configure(device, Compute::default())
}

fn configure(device: DeviceOption, compute: Compute) -> Result<()> {
    let compute = Compute { device: device.chosen().unwrap_or_default(), ..compute };
    trainers::configure(compute, crate::progress::note).map_err(anyhow::Error::msg)
}
