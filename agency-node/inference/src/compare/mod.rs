//! Compares a shared model with the best model that an agency can train alone, on records that neither has learned from.
//!
//! This module runs no federation, spends no privacy budget and sends nothing. Its results have no noise.

mod report;
mod rows;
mod start;

use std::path::Path;

use tributary_data::Dataset;
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::read_with_metadata;
use tributary_training::alone::{Method, Task};
use tributary_training::local::Source;
use tributary_training::scoring::parts::Scores;

pub use self::report::Comparison;
use crate::error::InferenceError;
use crate::held_out::HeldOut;
use crate::host::{Host, card_warning, read_table};
use crate::learning::{has_federated_base, load, local_spec};

/// The seed of the training, which makes a comparison repeatable.
const SEED: u64 = 1;

/// The records on which both models are scored.
#[derive(Clone, Copy)]
pub enum Test<'a> {
    /// A separate table.
    Table(&'a Path),
    /// The part of the training table that the shared model's jobs held out.
    HeldOut(&'a HeldOut<'a>),
}

/// Trains a model on `table`, and compares the model in the file `path` with it.
///
/// # Errors
/// If the file is not a whole model, the tables lack its columns or have no usable rows, or the trainer is unavailable.
pub fn run(
    host: &dyn Host,
    path: &Path,
    (table, test): (&Path, Test<'_>),
    on_status: &dyn Fn(&str),
) -> Result<Comparison, InferenceError> {
    let (model, file) =
        read_with_metadata(path).map_err(|error| InferenceError::file(path, error))?;
    if !model.personal.is_empty() && model.agency.is_none() {
        let problem = "lacks the personalised parameters, which stay at each agency: use `tributary node model compare`";
        return Err(InferenceError::file(path, problem));
    }
    let assets = host.find_assets(&model)?;
    on_status("reading the records");
    let spec = match test {
        Test::Table(_) => local_spec(&model.data).for_scoring(),
        Test::HeldOut(rule) => rule.data().for_scoring(),
    };
    let mut warnings = Vec::new();
    let mut read = |path: &Path| -> Result<Dataset, InferenceError> {
        let (dataset, of_cards) =
            read_table(host, path, (&model.model, &spec), &file.metadata, |source| {
                Ok((
                    load(path, source, &spec, &assets)?,
                    card_warning(source, &file.metadata, None),
                ))
            })?;
        let found = dataset.row_account(&spec, false).warnings();
        warnings.extend(
            found.iter().chain(&of_cards).map(|warning| format!("{}: {warning}", path.display())),
        );
        Ok(dataset)
    };
    let own = read(table)?;
    let (own, is_tested, separate) = match test {
        Test::HeldOut(rule) => {
            warnings.extend_from_slice(&rule.warnings);
            let (mut own, is_held_out) = rule.select(own);
            // The split may depend on the clamped values.
            own.use_real_targets(&spec, &model.model);
            (own, is_held_out, None)
        }
        Test::Table(path) => {
            let mut separate = read(path)?;
            let is_copied = rows::find_copied(&own, &separate, &mut warnings);
            separate.use_real_targets(&spec, &model.model);
            (own, is_copied, Some(separate))
        }
    };
    let (mut test_rows, training_rows): (Vec<u32>, Vec<u32>) =
        (0..own.len() as u32).partition(|row| is_tested[*row as usize]);
    if let Some(separate) = &separate {
        test_rows = (0..separate.len() as u32).collect();
    }
    if training_rows.is_empty() || test_rows.is_empty() {
        let purpose = if test_rows.is_empty() { "testing" } else { "training" };
        let problem = format!("no record is left for {purpose}: name other records with --test");
        return Err(InferenceError::file(table, problem));
    }
    let test = Source { dataset: separate.as_ref().unwrap_or(&own), rows: &test_rows };
    let training = Source { dataset: &own, rows: &training_rows };

    on_status("scoring the shared model");
    let mut trainer = host.create_trainer(&model, &assets)?;
    let released = (&file.parameters[..], &model.normalisation);
    let shared = Scores::measure(trainer.as_mut(), released, &model.data, test)?;
    on_status("training alone");
    let start = start::find_carried((path, &model), &assets, SEED, &mut warnings)?;
    let task = Task {
        model: &model.model,
        data: &model.data,
        drops_base: has_federated_base(&model.model, &assets),
        start: start.as_deref(),
        seed: SEED,
        method: Method::Best,
    };
    warnings.extend(task.warning().map(str::to_owned));
    let network = task.network().into_owned();
    if network != model.model {
        trainer =
            host.create_trainer(&ModelDescription { model: network, ..model.clone() }, &assets)?;
    }
    let candidates = task.train(trainer.as_mut(), &[training], None, &mut |state| {
        on_status(&format!("training alone: {:.1} passes", state.passes));
    })?;
    let best = candidates.first().ok_or_else(|| InferenceError::file(table, "gives no model"))?;
    if !best.model.has_own_codes() {
        warnings.extend(rows::describe_unlearned(training, &model.data));
    }
    Ok(Comparison {
        alone: best.model.score(trainer.as_mut(), &model.data, test)?,
        alone_model: best.name,
        shared,
        records: [training, test].map(rows::count_records),
        is_held_out: separate.is_none(),
        data: model.data,
        warnings,
    })
}
