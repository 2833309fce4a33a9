//! Adapts a classifier: fits the agency's own regression on top of the shared model's scores.

use std::path::Path;

use tributary_job::spec::{DataSpec, TargetSpec};
use tributary_model_files::adapted::create_folder;
use tributary_model_files::adapted_classifier::{
    self, Candidate, ClassifierCard, RecordCounts, Regression, Report, Strength, StrengthSource,
};
use tributary_training::alone::own::{
    Examples, FIXED_WEIGHT, MIN_UNSEEN_RECORDS, OwnModel, Shared,
};
use tributary_training::scoring::tasks::count_labels;

use super::absent_cases;
use super::request::Request;
use super::targets::{OwnTargets, find_own_targets};
use crate::classifier::{Adapted, SharedModel, Table, label_warnings, regression_spec};
use crate::compare::models::{Part, score_adapted, score_alone, score_shared};
use crate::compare::rows::find_copied;
use crate::compare::tasks::Models;
use crate::error::InferenceError;
use crate::held_out::HeldOut;
use crate::host::read_table;
use crate::learning::{load, local_spec};

/// Adapts the model to the records of `table`, writes it into `options.folder()`, and returns its card. Without
/// `options.validation`, the records that are `held_out` choose the weight of the shared model.
pub(super) fn run(
    shared: SharedModel<'_>,
    (path, held_out): (&Path, Result<&HeldOut<'_>, &str>),
    options: &Request,
    on_status: &dyn Fn(&str),
) -> Result<ClassifierCard, InferenceError> {
    let SharedModel { host, model, file, assets, .. } = shared;
    on_status("reading the records");
    let learned: Vec<&Path> = [path].into_iter().chain(options.validation.as_deref()).collect();
    let OwnTargets { mut data, empty_lists, unlisted, mut warnings } =
        find_own_targets(shared, options, &learned)?;
    let shared = SharedModel { empty_lists: &empty_lists, ..shared };
    let spec = local_spec(&data).for_scoring();
    let own = shared.read(path, &spec, &mut warnings)?;
    let mut read = |path: &Option<_>| {
        let path: Option<&Path> = path.as_ref().map(std::path::PathBuf::as_path);
        path.map(|path| shared.read(path, &spec, &mut warnings)).transpose()
    };
    let (validation, test) = (read(&options.validation)?, read(&options.test)?);
    let mut is_unseen = vec![false; own.dataset.len()];
    if let (Ok(rule), None, None) = (held_out, &validation, options.strength) {
        warnings.extend_from_slice(&rule.warnings);
        is_unseen = find_held_out(shared, (path, &own), rule)?;
    }
    let mut own_rows = own.all_rows();
    let mut validation_rows = validation.as_ref().map(Table::all_rows).unwrap_or_default();
    remove_copies((&own, &mut own_rows), ("validation", validation.as_ref()), &mut warnings);
    remove_copies((&own, &mut own_rows), ("test", test.as_ref()), &mut warnings);
    if let Some(validation) = &validation {
        remove_copies((validation, &mut validation_rows), ("test", test.as_ref()), &mut warnings);
    }
    let (unseen, seen): (Vec<u32>, Vec<u32>) =
        own_rows.iter().partition(|row| is_unseen[**row as usize]);
    let unseen_part =
        validation.as_ref().map_or((&own, &unseen[..]), |table| (table, &validation_rows[..]));
    let training: [Part<'_>; 2] = [(&own, &seen), unseen_part];
    create_folder(options.folder()).map_err(InferenceError::Settings)?;

    on_status("applying the shared model");
    let mut trainer = host.create_trainer(model, assets)?;
    let (wide, mut examples) = (regression_spec(&data), Examples::default());
    for ((table, rows), is_unseen) in training.into_iter().zip([false, true]) {
        if !rows.is_empty() {
            examples.append(
                (trainer.as_mut(), true),
                &wide,
                table.for_regression(rows),
                is_unseen,
            )?;
            examples.records.shared.extend(shared.scores(trainer.as_mut(), (table, rows))?);
        }
    }
    if examples.labels().iter().all(|label| label.is_nan()) {
        let problem =
            format!("leaves no label to learn from: it needs one in {}", data.label.name());
        return Err(InferenceError::file(path, problem));
    }
    if let Some(column) = find_target_without_no(&data, examples.labels()) {
        let problem = format!(
            "has only the answer yes in {column}. An empty cell is a missing label: if it means no, write no into it"
        );
        return Err(InferenceError::file(path, problem));
    }
    // At the strength 0, the user has asked to drop the shared predictions.
    if options.strength != Some(0.0) {
        warnings.extend(absent_cases::describe((&data, &model.data), &examples, &unlisted));
    }
    on_status("fitting the regression");
    let base = Shared { data: &model.data, weight: options.strength };
    let fitted = OwnModel::fit(&wide, &examples, Some(base));
    let (regression, losses) = fitted.map_err(|error| InferenceError::file(path, error))?;
    let strength = describe_strength(regression.weight(), &losses, options);
    if strength.source == StrengthSource::Fixed && !model.data.label.targets().is_empty() {
        let reason = held_out.err().filter(|_| validation.is_none());
        warnings.push(describe_fixed_weight(reason));
    }
    // The model now predicts the unoffered targets for which this agency has labels.
    let counts = count_labels(data.label.tasks().len(), examples.labels());
    for (column, task) in data.label.columns().zip(data.label.first_tasks()) {
        data.unoffered_targets.retain(|name| name != column || counts[task] == 0);
    }
    let adapted = Adapted { data, records: examples.records.len(), regression };
    warnings.extend(label_warnings(model, file, Some(&adapted)));

    let (mut models, data) = (Models::default(), &adapted.data);
    if let Some(test) = &test {
        on_status("scoring the models");
        let test = (test, &test.all_rows()[..]);
        models.shared = score_shared(shared, trainer.as_mut(), data, test)?;
        models.adapted = Some(score_adapted(shared, trainer.as_mut(), &adapted, test)?);
        if !options.no_alone {
            let parts: Vec<Part<'_>> =
                training.into_iter().filter(|part| !part.1.is_empty()).collect();
            let alone =
                score_alone((shared, trainer), data, (&parts, test), on_status, &mut warnings)?;
            models.alone = Some(alone.0);
        }
    }
    let records = RecordCounts {
        training: seen.len(),
        validation: unseen_part.1.len(),
        test: test.as_ref().map_or(0, |test| test.dataset.len()),
    };
    let scores = models.table(data, &model.data, examples.labels());
    // Another command may have written into the folder during the training.
    create_folder(options.folder()).map_err(InferenceError::Settings)?;
    host.record_assets(options.folder(), assets)?;
    copy_frozen_tensors(shared, options.folder())?;
    let Adapted { data, records: count, regression } = adapted;
    let regression = Regression { data, records: count, tensors: regression.to_tensors() };
    let report = Report { records, strength, scores, warnings };
    adapted_classifier::write(options.folder(), (shared.path, model, file), regression, report)
        .map_err(|error| InferenceError::Settings(error.to_string()))
}

/// Returns a yes-or-no target whose labels `[records, tasks]` are too many to be all yes by chance. A column of ticks and
/// blanks has such labels, from which a model would learn that every record is a case.
fn find_target_without_no(data: &DataSpec, labels: &[f32]) -> Option<String> {
    const MIN_LABELS: usize = 20;
    let (targets, tasks) = (data.label.targets(), data.label.tasks().len());
    let lacks_no = |(target, task): &(&TargetSpec, usize)| {
        let mut known = labels.iter().skip(*task).step_by(tasks).filter(|label| !label.is_nan());
        target.positive.is_some()
            && known.clone().count() >= MIN_LABELS
            && known.all(|label| *label == 1.0)
    };
    let found = targets.iter().zip(data.label.first_tasks()).find(lacks_no);
    found.map(|(target, _)| target.column.clone())
}

/// Returns for each row of a table whether the shared model's jobs held it out.
fn find_held_out(
    SharedModel { host, model, file, assets, .. }: SharedModel<'_>,
    (path, own): (&Path, &Table),
    rule: &HeldOut<'_>,
) -> Result<Vec<bool>, InferenceError> {
    let rows = own.all_rows();
    if model.data.label.targets().is_empty() {
        return Ok(vec![false; rows.len()]);
    }
    // The split may depend on everything that the job read of a record, so the table is read as the job did.
    let spec: &DataSpec = &rule.data().for_scoring();
    let as_in_job = read_table(host, path, (&model.model, spec), &file.metadata, |source| {
        load(path, source, spec, assets)
    })?;
    // A job with a single label has skipped the rows that lack it.
    let labels = own.dataset.task_labels(&rows);
    let first_labels = labels.iter().step_by(own.dataset.tasks().len().max(1));
    let is_read: Vec<bool> =
        first_labels.map(|label| spec.label.has_targets() || !label.is_nan()).collect();
    if is_read.iter().filter(|is_read| **is_read).count() != as_in_job.len() {
        let problem = "has other rows than the job reads of it: name the records that no job has trained on with --validation";
        return Err(InferenceError::file(path, problem));
    }
    let mut is_held_out = rule.select(as_in_job).1.into_iter();
    Ok(is_read.into_iter().map(|is_read| is_read && is_held_out.next() == Some(true)).collect())
}

/// Removes those of a table's `rows` that were copied into the table for another purpose.
fn remove_copies(
    (table, rows): (&Table, &mut Vec<u32>),
    (purpose, other): (&str, Option<&Table>),
    warnings: &mut Vec<String>,
) {
    let Some(other) = other else { return };
    let (is_copied, before) =
        (find_copied(table.widest(), other.widest(), &mut Vec::new()), rows.len());
    rows.retain(|row| !is_copied[*row as usize]);
    if rows.len() < before {
        warnings.push(format!(
            "{} {purpose} records are also in another of the tables, and count only as {purpose} records. If the shared \
             model has learned from them, it seems better than it is.",
            before - rows.len()
        ));
    }
}

fn describe_strength(value: f32, losses: &[(f32, f64)], options: &Request) -> Strength {
    let source = match options.strength {
        Some(_) => StrengthSource::Option,
        None if losses.is_empty() => StrengthSource::Fixed,
        None => StrengthSource::Validation,
    };
    let to_candidate =
        |&(strength, validation_loss): &(f32, f64)| Candidate { strength, validation_loss };
    Strength { value, source, candidates: losses.iter().map(to_candidate).collect() }
}

/// `reason` says why no record is known to be unseen, if none is.
fn describe_fixed_weight(reason: Option<&str>) -> String {
    let too_few = format!(
        "fewer than {MIN_UNSEEN_RECORDS} of the records that it has not seen have one of its labels"
    );
    format!(
        "The shared model has the fixed weight {FIXED_WEIGHT}, because {}. To choose the weight, name labelled records that no \
         job has trained on with --validation.",
        reason.unwrap_or(&too_few)
    )
}

/// Copies the frozen tensors that travelled with a custom network's job, because they are looked for beside the model.
fn copy_frozen_tensors(shared: SharedModel<'_>, out: &Path) -> Result<(), InferenceError> {
    let model = &shared.model.model;
    let Some(sha256) = model.base_sha256().filter(|_| model.carries_base()) else { return Ok(()) };
    let from = shared.assets.find("tensor file", sha256);
    let from = from.map_err(|error| InferenceError::file(shared.path, error))?;
    let to = out.join(tributary_model_files::tensor_file::FILE);
    std::fs::copy(from, &to).map(drop).map_err(InferenceError::io(&to))
}
