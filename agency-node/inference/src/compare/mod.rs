//! Compares a shared model with the best model that an agency can train alone, or with its other [versions], on records that
//! none of them has learned from.
//!
//! This module runs no federation, spends no privacy budget and sends nothing. Its results have no noise.

mod metric;
pub(crate) mod models;
mod report;
mod review;
pub(crate) mod rows;
mod start;
pub(crate) mod tasks;
pub mod versions;

use std::path::Path;

use tributary_model_files::provenance::MODEL;
use tributary_training::local::Source;
use tributary_training::scoring::parts::{parts, units};

pub use self::metric::Outcome;
use self::models::{read_whole_model, score_adapted, score_alone, score_model, score_shared};
pub use self::report::Comparison;
use self::report::Origin;
pub use self::review::Request;
use self::tasks::Models;
use crate::classifier::{SharedModel, Table, label_warnings};
use crate::error::InferenceError;
use crate::held_out::HeldOut;
use crate::host::Host;
use crate::learning::local_spec;

/// The words that follow "records" if the user has named them.
pub const SEPARATE_TABLE: &str = "of a separate table";

/// The share of its records on which an agency tests if the shared model has trained on none of them.
const LOCAL_TEST_SHARE: f64 = 0.25;

/// The records on which both models are scored.
#[derive(Clone, Copy)]
pub enum Test<'a> {
    /// A separate table.
    Table(&'a Path),
    /// The part of the training table that the shared model's jobs held out.
    HeldOut(&'a HeldOut<'a>),
}

/// Whether a command's argument names a model, and not a table: a model's file or folder, or `NAME@VERSION`.
pub fn names_model(argument: &Path) -> bool {
    argument.extension() == Path::new(MODEL).extension()
        || argument.join(MODEL).is_file()
        || (!argument.exists() && argument.to_string_lossy().contains('@'))
}

/// Trains a model on `table`, and compares the model in the file `path` with it. That may be an adapted classifier.
///
/// # Errors
/// If the file is not a whole model, the tables lack its columns or have no usable rows, or the trainer is unavailable.
pub fn run(
    host: &dyn Host,
    path: &Path,
    (table, test): (&Path, Test<'_>),
    request: Request,
    on_status: &dyn Fn(&str),
) -> Result<Comparison, InferenceError> {
    let (model, file, adapted) = read_whole_model(path)?;
    let data = adapted.as_ref().map_or(&model.data, |adapted| &adapted.data);
    request.check(data).map_err(|problem| InferenceError::file(path, problem))?;
    let assets = host.find_assets(&model)?;
    on_status("reading the records");
    let shared =
        SharedModel { host, path, model: &model, file: &file, assets: &assets, empty_lists: &[] };
    let (spec, origin) = match (test, &adapted) {
        (Test::Table(_), _) => (local_spec(data), Origin::Separate),
        (Test::HeldOut(rule), None) if rule.has_all() => (local_spec(data), Origin::SetAside),
        (Test::HeldOut(rule), None) => (rule.data().clone(), Origin::HeldOut),
        (Test::HeldOut(_), Some(_)) => {
            let problem = "is adapted, and may have learned the held-out records: name other records with --test";
            return Err(InferenceError::file(path, problem));
        }
    };
    let spec = spec.for_scoring();
    let mut warnings = label_warnings(&model, &file, adapted.as_ref());
    let own = shared.read(table, &spec, &mut warnings)?;
    let (own, is_tested, separate) = match test {
        Test::HeldOut(rule) => {
            warnings.extend_from_slice(&rule.warnings);
            let (mut dataset, mut is_held_out) = rule.select(own.dataset);
            if rule.has_all() {
                let is_set_aside = |row| dataset.is_held_out(row, LOCAL_TEST_SHARE);
                is_held_out = (0..dataset.len() as u32).map(is_set_aside).collect();
            }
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
    let tested = Source { dataset: &test.0.dataset, rows: test.1 };
    let (scores, probabilities) =
        score_model((shared, adapted.as_ref()), trainer.as_mut(), test, &parts(data, tested))?;
    let blanks = rows::count_blanks(tested);
    let review =
        probabilities.map(|all| request.derive(data, &all, (tested, &units(tested)), blanks));
    let mut models = Models { shared: Some(scores), ..Models::default() };
    if let Some(adapted) = &adapted {
        models.shared = score_shared(shared, trainer.as_mut(), data, test)?;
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
        origin,
        blanks,
        review: review.unwrap_or_default(),
        data: data.clone(),
        warnings,
    })
}
