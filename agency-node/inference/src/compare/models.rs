//! Scores the models of a comparison on the same test records: the shared one, the adapted one, and the agency alone.

use std::path::Path;

use tributary_job::family::Mlp;
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::ModelFile;
use tributary_training::Trainer;
use tributary_training::alone::own::{self, TooLarge, shared_outputs};
use tributary_training::alone::{Method, Task};
use tributary_training::local::Source;
use tributary_training::scoring::evaluation::predict;
use tributary_training::scoring::parts::Scores;

use super::{rows, start};
use crate::classifier::{Adapted, SharedModel, Table, read_model, regression_spec};
use crate::error::InferenceError;
use crate::learning::has_federated_base;

/// The seed of the training, which makes a comparison repeatable.
const SEED: u64 = 1;

/// The warning about a custom network that lacks outputs for the agency's own targets or classes.
const NO_NETWORK_WARNING: &str = "\"alone\" is only a regression, because the job's network has no outputs for your own \
    targets or classes. A network that you train alone may be better.";

/// Some rows of a table.
pub(crate) type Part<'a> = (&'a Table, &'a [u32]);

/// As [`read_model`], for a model that can be applied by itself.
pub(super) fn read_whole_model(
    path: &Path,
) -> Result<(ModelDescription, ModelFile, Option<Adapted>), InferenceError> {
    let (model, file, adapted) = read_model(path)?;
    if !model.personal.is_empty() && model.agency.is_none() {
        let problem = "lacks the personalised parameters, which stay at each agency: use `tributary node model compare`";
        return Err(InferenceError::file(path, problem));
    }
    Ok((model, file, adapted))
}

/// Scores a model as `predict` applies it, on the given parts of some records. Also returns a classifier's probabilities.
pub(super) fn score_model(
    (shared, adapted): (SharedModel<'_>, Option<&Adapted>),
    trainer: &mut dyn Trainer,
    (table, rows): Part<'_>,
    parts: &[Vec<u32>],
) -> Result<(Scores, Option<Vec<f32>>), InferenceError> {
    let test = Source { dataset: &table.dataset, rows };
    let (parameters, norm) = (&shared.file.parameters[..], &shared.model.normalisation);
    let data = adapted.map_or(&shared.model.data, |adapted| &adapted.data);
    let probabilities = match adapted {
        Some(adapted) => {
            let records = shared.records(trainer, adapted, (table, rows))?;
            let predicted = adapted.regression.predict(&records);
            predicted.map_err(|error| InferenceError::file(shared.path, error))?
        }
        None if data.label.targets().is_empty() => {
            let scores = Scores::measure_in_parts(trainer, (parameters, norm), data, test, parts)?;
            return Ok((scores, None));
        }
        None => predict(trainer, parameters, test.dataset, rows, norm)?,
    };
    let scores = Scores::from_probabilities_in_parts(&probabilities, data, test, parts);
    Ok((scores, Some(probabilities)))
}

/// Scores the shared model on records that were read with `data`. That may have further classes, which the model never
/// predicts, and further tasks, whose scores mean nothing. Returns `None` if the model has none of the tasks.
pub(crate) fn score_shared(
    SharedModel { model, file, .. }: SharedModel<'_>,
    trainer: &mut dyn Trainer,
    data: &DataSpec,
    (table, rows): Part<'_>,
) -> Result<Option<Scores>, InferenceError> {
    let (test, norm) = (Source { dataset: &table.dataset, rows }, &model.normalisation);
    if data.label == model.data.label {
        return Ok(Some(Scores::measure(trainer, (&file.parameters, norm), data, test)?));
    }
    if model.data.label.targets().is_empty() {
        return Ok(None);
    }
    let (tasks, outputs) = (data.label.tasks(), shared_outputs(&data.label, &model.data));
    let (known, mut padded) =
        (predict(trainer, &file.parameters, test.dataset, rows, norm)?, Vec::new());
    for row in known.chunks_exact(model.data.output_width()) {
        let start = padded.len();
        for (task, outputs) in tasks.iter().zip(&outputs) {
            padded.extend_from_slice(&row[outputs.clone()]);
            padded.resize(start + task.outputs.end, 0.0);
        }
    }
    Ok(Some(Scores::from_probabilities(&padded, data, test)))
}

/// Scores an adapted model on records that were read with its own label.
pub(crate) fn score_adapted(
    shared: SharedModel<'_>,
    trainer: &mut dyn Trainer,
    adapted: &Adapted,
    (table, rows): Part<'_>,
) -> Result<Scores, InferenceError> {
    let records = shared.records(trainer, adapted, (table, rows))?;
    let scores = adapted.regression.score(&adapted.data, &records, table.for_regression(rows));
    scores.map_err(|error| InferenceError::file(shared.path, error))
}

/// Trains the best model that the `training` records give without the federation, and returns its scores and its name. All
/// tables were read with `data`, and `trainer` computes the shared model.
pub(crate) fn score_alone(
    (shared, mut trainer): (SharedModel<'_>, Box<dyn Trainer>),
    data: &DataSpec,
    (training, test): (&[Part<'_>], Part<'_>),
    on_status: &dyn Fn(&str),
    warnings: &mut Vec<String>,
) -> Result<(Scores, &'static str), InferenceError> {
    let SharedModel { host, path, model, assets, .. } = shared;
    on_status("training alone");
    let has_job_label = data.label == model.data.label;
    let is_fixed = model.model.family().custom_network().is_some()
        || model.model.family().forest().is_some_and(|_| model.data.label.targets().is_empty())
        || matches!(model.model, ModelSpec::Cox(_));
    let linear = ModelSpec::Mlp(Mlp { hidden: Vec::new() });
    let family = if is_fixed && !has_job_label { &linear } else { &model.model };
    let mut start = None;
    if !own::serves_as_alone(data) || !data.has_words() {
        if *family == model.model {
            start = start::find_carried((path, model), assets, SEED, warnings)?;
        } else {
            warnings.push(NO_NETWORK_WARNING.to_owned());
        }
    }
    let spec = &if test.0.wide.is_some() { regression_spec(data) } else { data.clone() };
    let task = Task {
        model: family,
        data: spec,
        drops_base: has_federated_base(family, assets),
        start: start.as_deref(),
        seed: SEED,
        method: Method::Best,
    };
    warnings.extend(task.warning().map(str::to_owned));
    let network = task.network().into_owned();
    if network != model.model || !has_job_label {
        let own = ModelDescription { model: network, data: data.clone(), ..model.clone() };
        trainer = host.create_trainer(&own, assets)?;
    }
    let sources: Vec<Source<'_>> =
        training.iter().map(|(table, rows)| table.for_regression(rows)).collect();
    let candidates = task.train(trainer.as_mut(), &sources, None, &mut |state| {
        on_status(&format!("training alone: {:.1} passes", state.passes));
    })?;
    let best = candidates.first();
    let best = best.ok_or_else(|| InferenceError::Data(format!("the table {TooLarge}")))?;
    if !best.model.has_own_codes() {
        warnings
            .extend(sources.iter().filter_map(|source| rows::describe_unlearned(*source, data)));
    }
    Ok((best.model.score(trainer.as_mut(), spec, test.0.for_regression(test.1))?, best.name))
}
