//! The predictions of a custom network without a label.

use tributary_data::Dataset;
use tributary_model_files::description::ModelDescription;
use tributary_training::scoring::network::AppliedNetwork;
use tributary_training::trainer::NetworkValues;
use tributary_training::{Trainer, TrainerError};

/// Returns each row's outputs. `data` need not have the targets. A network with its own loss
/// gives its output as it is, and one with `model.target` gives the target columns in their own units.
pub(super) fn predict(
    trainer: &mut dyn Trainer,
    (model, parameters): (&ModelDescription, &[f32]),
    data: &Dataset,
) -> Result<Vec<f64>, TrainerError> {
    let (normalisation, width) = (&model.normalisation, model.data.input_width());
    let rows = Vec::from_iter(0..data.len() as u32);
    let mut network = AppliedNetwork { trainer, parameters, data, normalisation };
    let values = network.values(&rows, width, NetworkValues::Outputs)?;
    let outputs = (values.len() / rows.len().max(1)).max(1);
    if model.model.has_own_loss() {
        return Ok(values.into_iter().map(f64::from).collect());
    }
    // The targets are the last of a record's values.
    let first_target = width.saturating_sub(outputs);
    let mut moments = normalisation.mean.iter().zip(&normalisation.inverse_sd);
    let encodings = model.data.features.iter().flat_map(|feature| {
        let moments = if feature.is_standardised() { moments.next() } else { None };
        std::iter::repeat_n((feature, moments.unwrap_or((&0.0, &1.0))), feature.width())
    });
    let encodings: Vec<_> = encodings.skip(first_target).collect();
    let decoded = values.into_iter().zip(encodings.iter().cycle());
    Ok(decoded
        .map(|(value, (feature, (mean, inverse_sd)))| {
            feature.decode(f64::from(value / **inverse_sd + **mean))
        })
        .collect())
}
