//! Computes what is written for a batch of records: a model's predictions, or its inputs. This module reads and writes no
//! file.

use tributary_data::sums::rows_per_call;
use tributary_job::LabelScale;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelValues};
use tributary_model_files::columns::{input_names, network_shape, output_names};
use tributary_training::Trainer;
use tributary_training::scoring::evaluation::predict;
use tributary_training::scoring::numeric_targets::to_label_units;

use super::labelled::BatchRows;
use super::output::Layout;
use super::{Request, booster, network};
use crate::classifier::{Adapted, SharedModel, Table};
use crate::error::InferenceError;

/// A model that is applied to one batch after another.
pub(super) struct Outputs<'a> {
    pub shared: SharedModel<'a>,
    pub adapted: Option<&'a Adapted>,
    /// The columns that the model reads.
    pub spec: &'a DataSpec,
    pub request: &'a Request,
    /// It is created for the first batch, so that a table's errors come before those of the machine.
    pub trainer: Option<Box<dyn Trainer>>,
}

impl Outputs<'_> {
    /// Returns the names and the shape of a row's values.
    pub fn layout(&self) -> Layout {
        let model = self.shared.model;
        if self.request.xgboost.is_some() {
            return Layout::flat(booster::input_names(self.spec));
        }
        if self.request.inputs {
            return Layout::flat(input_names(self.spec));
        }
        let labelled = self.adapted.map_or(&model.data, |adapted| &adapted.data);
        let mut layout = Layout::flat(output_names(&model.model, labelled));
        if labelled.targets_are_features() && model.model.has_own_loss() {
            layout.shape = network_shape(&model.model, labelled);
        }
        layout.is_wide = needs_64_bits(labelled) && !model.model.has_own_loss();
        let tasks = labelled.label.tasks().into_iter().zip(labelled.predicted_tasks());
        for (task, _) in tasks.filter(|(_, is_predicted)| !is_predicted) {
            layout.is_empty[task.outputs].fill(true);
        }
        layout
    }

    /// Returns the number of records in a batch. It is what a trainer gets in one call in any case, so batches do not change
    /// how it rounds.
    pub fn batch_records(&self, layout: &Layout) -> usize {
        rows_per_call(self.spec.input_width().max(layout.names.len()))
    }

    /// Returns the values `[records, names]` of a batch.
    pub fn compute(
        &mut self,
        table: &Table,
        batch: &BatchRows,
    ) -> Result<Vec<f64>, InferenceError> {
        let widen = |values: Vec<f32>| Vec::from_iter(values.into_iter().map(f64::from));
        let SharedModel { host, path, model, file, assets, .. } = self.shared;
        let (data, rows, norm) = (&table.dataset, table.all_rows(), &model.normalisation);
        if self.request.xgboost.is_some() {
            return Ok(widen(booster::inputs(self.spec, data, &batch.numbers)));
        }
        if self.request.inputs {
            let mut values = Vec::new();
            data.features(&rows, norm, &mut values);
            return Ok(widen(values));
        }
        // A trainer of trees is cheap to create, and would keep every batch in its cache.
        let kept = self.trainer.take().filter(|_| model.model.family().forest().is_none());
        let trainer = kept.map_or_else(|| host.create_trainer(model, assets), Ok)?;
        let trainer = self.trainer.insert(trainer).as_mut();
        if let Some(adapted) = self.adapted {
            let records = self.shared.records(trainer, adapted, (table, &rows))?;
            let found = adapted.regression.predict(&records);
            return found.map(widen).map_err(|error| InferenceError::file(path, error));
        }
        if model.data.targets_are_features() {
            return Ok(network::predict(trainer, (model, &file.parameters), data)?);
        }
        let values = predict(trainer, &file.parameters, data, &rows, norm)?;
        // Convert predicted numbers and counts from the training scale to the label's units.
        let Some(scale) = LabelScale::from_data(&model.data, norm) else {
            return Ok(widen(values));
        };
        Ok(to_label_units(&scale, &values, Some(&batch.exposures)))
    }
}

/// Whether a model predicts a number whose range is small for its size, as a day of Unix seconds is. Within this limit, 32 bits
/// resolve a hundred-thousandth of the range.
fn needs_64_bits(data: &DataSpec) -> bool {
    const MAX_SIZE_PER_RANGE: f64 = 100.0;
    let is_far_from_zero =
        |min: f64, max: f64| min.abs().max(max.abs()) > MAX_SIZE_PER_RANGE * (max - min);
    if let LabelValues::Number { min, max } = data.label.values {
        return is_far_from_zero(min, max);
    }
    data.targets_are_features()
        && data.features.iter().any(|feature| match *feature {
            FeatureSpec::Numeric { min, max, .. }
            | FeatureSpec::Block { min, max, .. }
            | FeatureSpec::Array { min, max, .. } => is_far_from_zero(min, max),
            FeatureSpec::Category { .. }
            | FeatureSpec::Vector { .. }
            | FeatureSpec::Words { .. } => false,
        })
}
