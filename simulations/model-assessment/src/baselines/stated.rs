//! Trains the job's own network as a baseline, with the hyperparameters that a benchmark states.

use tributary_data::Dataset;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::data::{Tables, all_rows};
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::spec::LocalSpec;
use tributary_job::{JobSpec, ParameterLayout};
use tributary_model_files::tensor_file;
use tributary_training::alone::exact_normalisation;
use tributary_training::local::{self, LocalTraining, Source};
use tributary_training::{Evaluation, evaluate};

/// Checks that a baseline of this job can be trained with these settings.
///
/// # Errors
/// If not. The message names the setting.
pub fn check_stated(job: &JobSpec, settings: &LocalSpec) -> Result<(), String> {
    settings.validate().map_err(|error| error.to_string().replace("training.local.", ""))?;
    if settings.scaffold || settings.proximal != 0.0 || settings.decay != 1.0 {
        return Err(
            "a baseline has no rounds, so it takes neither `scaffold` nor `proximal` nor `decay`"
                .into(),
        );
    }
    if job.model.family().forest().is_some() {
        return Err("trees are grown by boosting, so they take no epochs or batches".into());
    }
    Ok(())
}

/// Trains on the records of a `group` of agencies, from the job's own start, and evaluates the last model on each test table.
///
/// # Errors
/// If the trainer fails, or the training diverges.
pub fn train_stated(
    (job, settings): (&JobSpec, &LocalSpec),
    (tables, tests): (&Tables, &[&Dataset]),
    group: &[usize],
    kind: TrainerKind,
) -> Result<Vec<Evaluation>, SimulationError> {
    let datasets = group.iter().map(|at| &tables.silos[*at].1);
    let rows = Vec::from_iter(datasets.clone().map(all_rows));
    let sources =
        Vec::from_iter(datasets.zip(&rows).map(|(dataset, rows)| Source { dataset, rows }));
    let (normalisation, seed) = (exact_normalisation(&sources), job.training.seed);
    let initial =
        read_carried_start(job)?.unwrap_or_else(|| layout_of(job).initial_parameters(seed));
    let mut trainer = trainers::make(kind, (&job.model, &job.data), &tables.assets)?;
    let settings = LocalTraining::from_spec(settings, 0, seed);
    let model = local::train(trainer.as_mut(), &sources, &normalisation, initial, &settings)?;
    let score =
        |test: &&Dataset| evaluate(trainer.as_mut(), &model, test, &all_rows(test), &normalisation);
    Ok(tests.iter().map(score).collect::<Result<_, _>>()?)
}

/// Returns the starting parameters of a job that has a tensor file.
pub(super) fn read_carried_start(job: &JobSpec) -> Result<Option<Vec<f32>>, SimulationError> {
    let Some(bytes) = tensor_file::read(&job.model).map_err(SimulationError::settings)? else {
        return Ok(None);
    };
    let layout = layout_of(job);
    let mut parameters = layout.initial_parameters(job.training.seed);
    tensor_file::write_starting_values((&job.model, &layout), &bytes, &mut parameters)
        .map_err(SimulationError::settings)?;
    Ok(Some(parameters))
}

fn layout_of(job: &JobSpec) -> ParameterLayout {
    ParameterLayout::from_model(&job.model, job.data.feature_width(), job.data.output_width())
}
