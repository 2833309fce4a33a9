//! The built-in benchmark sweeps: `utility`, `inventory` and `language`.

use std::path::Path;

use anyhow::{Result, bail};
use tributary_federation::SimulationError;
use tributary_federation::trainers::TrainerKind;
use tributary_sweep::benchmarks::{inventory, language, utility};

use crate::cli::{TrainingArgs, WithTraining};

/// Runs the benchmark of accuracy against epsilon on real data.
pub fn utility(WithTraining { options, training }: &WithTraining<utility::Options>) -> Result<()> {
    let (table, targets) =
        with_progress(training, |trainer, on_status| utility::run(options, trainer, on_status))?;
    println!("{table}");
    for target in &targets {
        let met = if target.met() { "met   " } else { "MISSED" };
        println!("{met} {:.4} (at least {:.4})  {}", target.reached, target.least, target.text);
    }
    print_result_paths(&options.out, [utility::JSON, utility::TABLE]);
    if options.check && (targets.is_empty() || targets.iter().any(|target| !target.met())) {
        bail!("not every target is met");
    }
    Ok(())
}

/// Runs the benchmark that fine-tunes a sentence encoder across agencies.
pub fn inventory(
    WithTraining { options, training }: &WithTraining<inventory::Options>,
) -> Result<()> {
    let table =
        with_progress(training, |trainer, on_status| inventory::run(options, trainer, on_status))?;
    println!("{table}");
    print_result_paths(&options.out, [inventory::JSON, inventory::TABLE]);
    Ok(())
}

/// Runs the benchmark of language models on real text.
pub fn language(
    WithTraining { options, training }: &WithTraining<language::Options>,
) -> Result<()> {
    let table =
        with_progress(training, |trainer, on_status| language::run(options, trainer, on_status))?;
    println!("{table}");
    print_result_paths(&options.out, [language::JSON, language::TABLE]);
    Ok(())
}

/// Configures the trainer, and runs `work` with a progress indicator.
pub fn with_progress<T>(
    training: &TrainingArgs,
    work: impl FnOnce(TrainerKind, &(dyn Fn(&str) + Sync)) -> Result<T, SimulationError>,
) -> Result<T> {
    let trainer = super::configure_trainer(training)?;
    let spinner = training.progress.steps();
    let result = work(trainer, &|step: &str| {
        // The log target differs from the module path, and must not change because `SIMULATE_LOG` filters refer to it.
        tracing::info!(target: "tributary_simulations::commands::experiment", "{step}");
        spinner.set_message(step.to_owned());
    });
    spinner.finish_and_clear();
    Ok(result?)
}

/// Prints the paths of the machine-readable and human-readable results.
pub fn print_result_paths(out: &Path, [data_file, table_file]: [&str; 2]) {
    println!("results    {} and {table_file}", out.join(data_file).display());
}
