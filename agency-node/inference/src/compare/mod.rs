//! Compares a shared model with the best model that an agency can train alone, on records that neither has learned from.
//!
//! This module runs no federation, spends no privacy budget and sends nothing. Its results have no noise.

pub(crate) mod models;
mod report;
pub(crate) mod rows;
mod start;
pub(crate) mod tasks;

use std::path::Path;

use tributary_training::local::Source;

use self::models::{score_adapted, score_alone, score_shared};
pub use self::report::Comparison;
use self::tasks::Models;
use crate::classifier::{SharedModel, Table, label_warnings, read_model};
use crate::error::InferenceError;
use crate::held_out::HeldOut;
use crate::host::Host;
use crate::learning::local_spec;

/// The records on which both models are scored.
#[derive(Clone, Copy)]
pub enum Test<'a> {
    /// A separate table.
    Table(&'a Path),
    /// The part of the training table that the shared model's jobs held out.
    HeldOut(&'a HeldOut<'a>),
}

/// Trains a model on `table`, and compares the model in the file `path` with it. That may be an adapted classifier.
///
/// # Errors
/// If the file is not a whole model, the tables lack its columns or have no usable rows, or the trainer is unavailable.
pub fn run(
    host: &dyn Host,
    path: &Path,
    (table, test): (&Path, Test<'_>),
    on_status: &dyn Fn(&str),
) -> Result<Comparison, InferenceError> {
    let (model, file, adapted) = read_model(path)?;
    if !model.personal.is_empty() && model.agency.is_none() {
        let problem = "lacks the personalised parameters, which stay at each agency: use `tributary node model compare`";
        return Err(InferenceError::file(path, problem));
    }
    let assets = host.find_assets(&model)?;
    on_status("reading the records");
    let shared = SharedModel { host, path, model: &model, file: &file, assets: &assets };
    let data = adapted.as_ref().map_or(&model.data, |adapted| &adapted.data);
    let spec = match (test, &adapted) {
        (Test::Table(_), _) => local_spec(data).for_scoring(),
        (Test::HeldOut(rule), None) => rule.data().for_scoring(),
        (Test::HeldOut(_), Some(_)) => {
            let problem = "is adapted, and may have learned the held-out records: name other records with --test";
            return Err(InferenceError::file(path, problem));
        }
    };
    let mut warnings = label_warnings(&model, &file, adapted.as_ref());
    let own = shared.read(table, &spec, &mut warnings)?;
    let (own, is_tested, separate) = match test {
        Test::HeldOut(rule) => {
            warnings.extend_from_slice(&rule.warnings);
            let (mut dataset, is_held_out) = rule.select(own.dataset);
            // The split may depend on the clamped values.
            dataset.use_real_targets(&spec, &model.model);
            (Table { dataset, wide: own.wide }, is_held_out, None)
        }
        Test::Table(path) => {
            let mut separate = shared.read(path, &spec, &mut warnings)?;
            let is_copied = rows::find_copied(own.widest(), separate.widest(), &mut warnings);
            separate.dataset.use_real_targets(&spec, &model.model);
            (own, is_copied, Some(separate))
        }
    };
    let (mut test_rows, training_rows): (Vec<u32>, Vec<u32>) =
        own.all_rows().into_iter().partition(|row| is_tested[*row as usize]);
    if let Some(separate) = &separate {
        test_rows = separate.all_rows();
    }
    if training_rows.is_empty() || test_rows.is_empty() {
        let purpose = if test_rows.is_empty() { "testing" } else { "training" };
        let problem = format!("no record is left for {purpose}: name other records with --test");
        return Err(InferenceError::file(table, problem));
    }
    let (training, test) =
        ((&own, &training_rows[..]), (separate.as_ref().unwrap_or(&own), &test_rows[..]));

    on_status("scoring the shared model");
    let mut trainer = host.create_trainer(&model, &assets)?;
    let mut models =
        Models { shared: score_shared(shared, trainer.as_mut(), data, test)?, ..Models::default() };
    if let Some(adapted) = &adapted {
        models.adapted = Some(score_adapted(shared, trainer.as_mut(), adapted, test)?);
        warnings.extend(rows::describe_unequal(adapted.records, training_rows.len()));
    }
    let (alone, alone_model) =
        score_alone((shared, trainer), data, (&[training], test), on_status, &mut warnings)?;
    models.alone = Some(alone);
    let tasks = (data.label.has_targets() || adapted.is_some())
        .then(|| models.table(data, &model.data, &own.dataset.task_labels(&training_rows)));
    let has_all_tasks = data.predicted_tasks() == model.data.predicted_tasks();
    let models = models.on_predicted_tasks(data);
    Ok(Comparison {
        shared: models.shared.filter(|_| has_all_tasks),
        adapted: models.adapted,
        alone: models.alone.unwrap_or_default(),
        alone_model,
        tasks,
        records: [training, test]
            .map(|(table, rows)| rows::count_records(Source { dataset: &table.dataset, rows })),
        is_held_out: separate.is_none(),
        data: data.clone(),
        warnings,
    })
}
