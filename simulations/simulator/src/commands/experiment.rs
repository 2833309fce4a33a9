//! The built-in benchmark sweeps: `utility`, `inventory` and `language`.

use std::path::Path;

use anyhow::{Result, bail};
use tributary_federation::SimulationError;
use tributary_federation::trainers::TrainerKind;
use tributary_sweep::benchmarks::{inventory, language, utility};

use crate::cli::{Trained, TrainingArgs};

/// Accuracy against epsilon on real data.
pub fn utility(Trained { options, training }: &Trained<utility::Options>) -> Result<()> {
    let (table, targets) = watched(training, |trainer, tell| utility::run(options, trainer, tell))?;
    println!("{table}");
    for target in &targets {
        let met = if target.met() { "met   " } else { "MISSED" };
        println!("{met} {:.4} (at least {:.4})  {}", target.reached, target.least, target.text);
    }
    told(&options.out, [utility::JSON, utility::TABLE]);
    if options.check && (targets.is_empty() || targets.iter().any(|target| !target.met())) {
        bail!("not every target is met");
    }
    Ok(())
}

/// Adapters on a sentence encoder, trained across agencies.
pub fn inventory(Trained { options, training }: &Trained<inventory::Options>) -> Result<()> {
    let table = watched(training, |trainer, tell| inventory::run(options, trainer, tell))?;
    println!("{table}");
    told(&options.out, [inventory::JSON, inventory::TABLE]);
    Ok(())
}

/// Language models on real text.
pub fn language(Trained { options, training }: &Trained<language::Options>) -> Result<()> {
    let table = watched(training, |trainer, tell| language::run(options, trainer, tell))?;
    println!("{table}");
    told(&options.out, [language::JSON, language::TABLE]);
    Ok(())
}

/// Configures the trainer, and runs `work` with a progress indicator.
pub fn watched<T>(
    training: &TrainingArgs,
    work: impl FnOnce(TrainerKind, &(dyn Fn(&str) + Sync)) -> Result<T, SimulationError>,
) -> Result<T> {
    let trainer = super::trainer(training)?;
    let spinner = training.progress.steps();
    let result = work(trainer, &|step: &str| {
        // Filters in `SIMULATE_LOG` use this name, which does not follow the module path.
        tracing::info!(target: "tributary_simulations::commands::experiment", "{step}");
        spinner.set_message(step.to_owned());
    });
    spinner.finish_and_clear();
    Ok(result?)
}

/// Prints the paths of the machine-readable and human-readable results.
pub fn told(out: &Path, [programs, people]: [&str; 2]) {
    println!("results    {} and {people}", out.join(programs).display());
}
