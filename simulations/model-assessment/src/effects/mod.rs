//! Feature importance and feature effects of a tabular model.
//!
//! Importance is permutation importance (Breiman 2001, "Random forests", section 10), and an effect is a partial
//! dependence (Friedman 2001, "Greedy function approximation", section 8.2). Both are computed directly on one table in
//! this process, and describe the model's behaviour, not causal relations in the data. This module uses a trainer and
//! its inputs, and is independent of rounds and reports.

mod column;
mod predictor;
mod sample;

use serde::{Deserialize, Serialize};
use tributary_data::Dataset;
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, LabelValues, ModelSpec};
use tributary_training::trees::ForestProbe;
use tributary_training::{Trainer, TrainerError};

use column::{Column, MAX_POINTS, columns};
use predictor::{ForestPredictor, InputPredictor, Predictor};
use sample::Sample;
use tributary_federation::draws::{shuffle, stream};

/// Maximum number of sampled rows.
const MAX_ROWS: usize = 2000;

/// Minimum number of rows that must fit within `MAX_MULTIPLICATIONS`. A model that is too large for this is not
/// analysed, because a mean over fewer rows is unreliable.
const MIN_ROWS: usize = 100;

/// Limit on the total number of multiplications for all predictions. It corresponds to 2 seconds on one core, at the
/// measured rate of 20 billion per second.
const MAX_MULTIPLICATIONS: f64 = 4e10;

/// Approximate cost of traversing one tree level, in multiplications.
const TREE_LEVEL_COST: usize = 16;

/// Maximum number of partial dependence curves. The most important columns are chosen.
const MAX_CURVES: usize = 10;

/// Maximum number of classes whose probabilities are shown. The most frequent classes are chosen.
const MAX_CLASSES: usize = 3;

/// Seed for row sampling and permutations.
const SEED: u64 = 1;

/// Feature importance and partial dependence, measured on rows of the test table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Effects {
    /// Number of sampled rows.
    pub rows: u64,
    /// Loss on the sampled rows, with no column shuffled.
    pub loss: f64,
    /// Every column, the most important first.
    pub importance: Vec<Importance>,
    /// Names of the outputs that the curves show, such as the probability of a class.
    pub answers: Vec<String>,
    /// Partial dependence curves of the most important columns, in order of importance.
    pub curves: Vec<Curve>,
}

/// The permutation importance of a column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Importance {
    /// The column.
    pub column: String,
    /// Increase in loss when the column's cells are shuffled among the rows.
    pub loss_rise: f64,
}

/// The partial dependence of the predictions on a column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Curve {
    /// The column.
    pub column: String,
    /// The points, in ascending order of value for a numeric column and in descending order of frequency for a
    /// categorical one.
    pub points: Vec<Point>,
}

/// The mean predictions when the curve's column is set to `value` in every sampled row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Point {
    /// The value.
    pub value: Value,
    /// The mean of each of [`Effects::answers`], over the sampled rows: a probability or, for a numeric label, a value
    /// in the label's unit.
    pub means: Vec<f64>,
}

/// A column value in the table's own units.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Value {
    /// A value of a numeric column.
    Number(f64),
    /// A value of a categorical column.
    Category(String),
}

/// Measures the feature effects of one model, or the average over several agencies' models. `models` holds each model's
/// parameters. Returns `None` for text, images and unlabelled data, and for a model that is too large to analyse in a
/// few seconds or whose loss is not finite.
///
/// # Errors
/// As [`Trainer::predict`].
pub fn measure(
    trainer: &mut dyn Trainer,
    (model, spec): (&ModelSpec, &DataSpec),
    models: &[Vec<f32>],
    table: &Dataset,
    norm: &Normalisation,
) -> Result<Option<Effects>, TrainerError> {
    let Some(columns) = columns(model, spec) else { return Ok(None) };
    let Some(max_rows) = affordable_rows(model, models, columns.len()) else { return Ok(None) };
    let mut rows: Vec<u32> = (0..table.len() as u32).collect();
    shuffle(&mut rows, &mut stream(SEED, "rows for effects", &[]));
    rows.truncate(max_rows);
    let sample = Sample::new(table, rows, norm);
    if let (ModelSpec::Trees(trees), [parameters]) = (model, models) {
        let probe = ForestProbe::new((trees, spec), parameters, table, sample.rows())?;
        let mut predictor = ForestPredictor { probe, sample: &sample };
        return measure_with(&mut predictor, spec, &columns, (table, &sample));
    }
    let mut predictor = InputPredictor::new(trainer, models, &sample, (table, norm));
    measure_with(&mut predictor, spec, &columns, (table, &sample))
}

/// Permutes each column in turn, then computes the partial dependence curves of the most important ones.
fn measure_with(
    predictor: &mut dyn Predictor,
    spec: &DataSpec,
    columns: &[Column<'_>],
    (table, sample): (&Dataset, &Sample),
) -> Result<Option<Effects>, TrainerError> {
    let loss = predictor.loss(None)?;
    let mut importances = Vec::with_capacity(columns.len());
    for (number, column) in columns.iter().enumerate() {
        let mut order: Vec<usize> = (0..sample.len()).collect();
        shuffle(&mut order, &mut stream(SEED, "cells of a column", &[number as u64]));
        let loss_increase = predictor.loss(Some((column, &order)))? - loss;
        if !loss_increase.is_finite() {
            return Ok(None);
        }
        importances.push((column, loss_increase));
    }
    importances.sort_by(|(_, a), (_, b)| b.total_cmp(a));
    let named_outputs = outputs_to_show(spec, sample.labels());
    let output_indices: Vec<usize> = named_outputs.iter().map(|(output, _)| *output).collect();
    let mut curves = Vec::new();
    for (column, _) in importances.iter().take(MAX_CURVES) {
        let (values, source_rows): (Vec<_>, Vec<_>) =
            column.values(&table.columns(), sample.rows()).into_iter().unzip();
        let points =
            values.into_iter().zip(predictor.means(column, &source_rows, &output_indices)?);
        let points: Vec<Point> = points.map(|(value, means)| Point { value, means }).collect();
        let is_finite = points.iter().flat_map(|point| &point.means).all(|mean| mean.is_finite());
        // A curve needs at least two points.
        if is_finite && points.len() > 1 {
            curves.push(Curve { column: column.name.clone(), points });
        }
    }
    let importance = |(column, loss_rise): (&Column<'_>, f64)| {
        let column = column.name.clone();
        Importance { column, loss_rise }
    };
    Ok(Some(Effects {
        rows: sample.len() as u64,
        loss,
        importance: importances.into_iter().map(importance).collect(),
        answers: named_outputs.into_iter().map(|(_, name)| name).collect(),
        curves,
    }))
}

/// Returns the number of rows that can be analysed in a few seconds, or `None` if that is fewer than `MIN_ROWS`.
fn affordable_rows(model: &ModelSpec, models: &[Vec<f32>], columns: usize) -> Option<usize> {
    let cost_per_row = match model {
        // A row follows a single path through each tree.
        ModelSpec::Trees(trees) => trees.trees as usize * trees.depth as usize * TREE_LEVEL_COST,
        _ => models.first().map_or(0, Vec::len),
    };
    let prediction_passes = (columns + MAX_CURVES * MAX_POINTS) * models.len();
    let rows = MAX_MULTIPLICATIONS / (cost_per_row.max(1) as f64 * prediction_passes.max(1) as f64);
    (rows >= MIN_ROWS as f64).then_some(MAX_ROWS.min(rows as usize))
}

/// Returns the index and name of each output to show.
fn outputs_to_show(spec: &DataSpec, labels: &[f32]) -> Vec<(usize, String)> {
    let column = &spec.label.column;
    match &spec.label.values {
        LabelValues::Binary { .. } if spec.label.duration.is_some() => {
            vec![(0, "probability of the event by the end of the last interval".to_owned())]
        }
        LabelValues::Binary { positive, .. } => {
            vec![(0, format!("probability that {column} is {positive}"))]
        }
        LabelValues::Classes(classes) => {
            let records = |class: usize| labels.iter().filter(|l| **l as usize == class).count();
            let mut classes_by_frequency: Vec<_> = classes.iter().enumerate().collect();
            classes_by_frequency
                .sort_by_cached_key(|(class, _)| std::cmp::Reverse(records(*class)));
            let name = |(class, name)| (class, format!("probability that {column} is {name}"));
            classes_by_frequency.into_iter().take(MAX_CLASSES).map(name).collect()
        }
        LabelValues::Targets(_) => Vec::new(),
        LabelValues::Number { .. } | LabelValues::Count { .. } | LabelValues::NextToken => {
            vec![(0, column.clone())]
        }
    }
}

#[cfg(test)]
mod tests;
