//! Logistic, linear and Poisson regression with a ridge penalty, which cross-validation chooses.
//!
//! This module needs no trainer. A *point* has the weights `[columns, outputs]` of the centred and scaled inputs, followed by
//! the intercepts.

use tributary_data::sparse::SparseRows;
use tributary_job::model::label_scale::deviance;

use super::lbfgs::{dot, minimise};
use crate::built_in::design::{Design, add_scaled};
use crate::numerics::softmax::softmax;
use crate::numerics::target::sigmoid;

/// The penalties of the summed loss, for inputs with a total variance of 1. Each is the inverse of scikit-learn's `C`.
const PENALTIES: [f32; 11] = [10.0, 3.0, 1.0, 0.3, 0.1, 0.03, 0.01, 3e-3, 1e-3, 3e-4, 1e-4];
/// The weakest penalty is chosen whose score lacks at most this share of the best gain over the first penalty. With rare
/// classes, accuracy still rises where the score has become flat.
const SLACK: f64 = 0.02;
/// Number of penalties that are always tried, because the scores of the strongest ones may differ only by chance.
const MIN_PENALTIES: usize = 3;
/// The penalty of an intercept, which only keeps that of an absent class finite.
const INTERCEPT_PENALTY: f32 = 1e-3;
/// The constant input of the intercepts. It gives them about the curvature of the inputs' main directions.
const INTERCEPT_INPUT: f32 = 0.25;
/// No further fold is fitted once this many records are scored.
const ENOUGH_SCORED: usize = 800;
/// The tolerances of [`minimise`] during the search, and for the result. They grow with the first ten outputs, because
/// far more of a loss over many classes can be removed.
const SEARCH_TOLERANCE: f64 = 1e-3;
const FINAL_TOLERANCE: f64 = 1e-4;
/// The floor of probabilities, which avoids slow subnormal numbers.
const MIN_PROBABILITY: f32 = 1e-12;
/// The limit of the logarithm of an expected count, which keeps the loss of a long trial step finite.
const MAX_LOG_COUNT: f32 = 30.0;

/// A record's label, in the units of [training](tributary_data::Dataset::training_targets).
#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Class(usize),
    Number(f32),
    /// Its expectation is `exp(output + offset)`.
    Count {
        count: f32,
        offset: f32,
    },
}

/// What a regression knows of a record besides its inputs.
pub(super) struct Example {
    pub outcome: Outcome,
    pub weight: f32,
    /// The validation records are fold 0.
    pub fold: usize,
}

/// The parameters of a fitted regression.
#[derive(Debug, Clone)]
pub(super) struct Layer {
    /// `[outputs, inputs]`.
    pub weights: Vec<f32>,
    pub biases: Vec<f32>,
}

/// Fixed scores, which a regression corrects.
#[derive(Default)]
pub(super) struct Offsets {
    /// `[records, outputs]`, or nothing.
    pub values: Vec<f32>,
    /// The penalty of the intercepts, if it is not the negligible one.
    pub intercept_penalty: Option<f32>,
}

/// The records of a regression, of which there must be some.
pub(super) struct Regression {
    design: Design,
    examples: Vec<Example>,
    width: usize,
    outputs: usize,
    /// The mean of each column of the design.
    means: Vec<f32>,
    /// The factor that gives the inputs a total variance of 1.
    scale: f32,
    offsets: Offsets,
}

impl Regression {
    pub fn new(inputs: SparseRows, examples: Vec<Example>, width: usize, outputs: usize) -> Self {
        let (design, count) = (Design::new(&inputs, width), inputs.len());
        let means = design.multiply_transposed(&vec![1.0 / count as f32; count], 1);
        let values = (0..count).flat_map(|row| inputs.row(row).1);
        let square =
            (values.map(|value| f64::from(*value).powi(2)).sum::<f64>() / count as f64) as f32;
        // The variance of equal inputs is only a rounding error.
        let variance = (square - dot(&means, &means)).max(1e-6 * square);
        let scale = if variance > 0.0 { variance.sqrt().recip() } else { 1.0 };
        Self { design, examples, width, outputs, means, scale, offsets: Offsets::default() }
    }

    /// Adds offsets to the outputs. The inputs then keep their scale, which states how far they may correct the offsets.
    pub fn with_offsets(self, offsets: Offsets) -> Self {
        Self { offsets, scale: 1.0, ..self }
    }

    /// Returns the fit on all records with this penalty. A rough one has the tolerance of a search.
    pub fn fit_with(&self, penalty: f32, is_rough: bool) -> Layer {
        let mut point = vec![0.0; (self.means.len() + 1) * self.outputs];
        let tolerance = if is_rough { SEARCH_TOLERANCE } else { FINAL_TOLERANCE };
        let objective = |point: &[f32]| self.objective(point, penalty, None);
        minimise(&objective, &mut point, self.looseness() * tolerance);
        self.to_layer(&point)
    }

    fn looseness(&self) -> f64 {
        self.outputs.min(10) as f64
    }

    /// Chooses the penalty, and returns the fit without fold 0 and the fit on all records.
    ///
    /// The criterion is the squared error, which for classes is the Brier score. The log loss would be dominated by the rare
    /// classes that a fold's fit has not seen.
    pub fn fit(&self) -> [Layer; 2] {
        let mut folds: Vec<usize> = self.examples.iter().map(|example| example.fold).collect();
        folds.sort_unstable();
        let last_fold = folds.into_iter().take(ENOUGH_SCORED).max().unwrap_or(0);
        let mut point = vec![0.0; (self.means.len() + 1) * self.outputs];
        let mut points = vec![point.clone(); last_fold + 1];
        let (mut best, mut best_score, mut first_score) = (0, f64::INFINITY, None);
        let looseness = self.looseness();
        for (index, penalty) in PENALTIES.into_iter().enumerate() {
            let mut score = 0.0;
            for (fold, point) in points.iter_mut().enumerate() {
                minimise(
                    &|point| self.objective(point, penalty, Some(fold)),
                    point,
                    looseness * SEARCH_TOLERANCE,
                );
                score += self.score(point, fold);
            }
            best_score = best_score.min(score);
            if score <= best_score + SLACK * (*first_score.get_or_insert(score) - best_score) {
                best = index;
                point.clone_from(&points[0]);
            } else if index + 1 >= MIN_PENALTIES {
                break;
            }
        }
        let validated = self.to_layer(&point);
        minimise(
            &|point| self.objective(point, PENALTIES[best], None),
            &mut point,
            looseness * FINAL_TOLERANCE,
        );
        [validated, self.to_layer(&point)]
    }

    fn to_layer(&self, point: &[f32]) -> Layer {
        let mut weights = vec![0.0; self.outputs * self.width];
        for (column, values) in self.design.columns.iter().zip(point.chunks(self.outputs)) {
            for (output, value) in values.iter().enumerate() {
                weights[output * self.width + column] = self.scale * value;
            }
        }
        Layer { weights, biases: self.biases(point) }
    }

    /// Returns the biases for inputs that are not centred.
    fn biases(&self, point: &[f32]) -> Vec<f32> {
        let mut biases = vec![0.0; self.outputs];
        let factors = self.means.iter().map(|mean| -self.scale * mean).chain([INTERCEPT_INPUT]);
        for (values, factor) in point.chunks(self.outputs).zip(factors) {
            add_scaled(&mut biases, values, factor);
        }
        biases
    }

    /// Returns each record's predictions minus its label, `[records, outputs]`, and its loss.
    fn residuals(&self, point: &[f32]) -> (Vec<f32>, Vec<f32>) {
        let (mut residuals, biases) =
            (self.design.multiply(point, self.outputs), self.biases(point));
        let mut losses = Vec::with_capacity(self.examples.len());
        let mut offsets = self.offsets.values.chunks(self.outputs);
        for (row, example) in residuals.chunks_mut(self.outputs).zip(&self.examples) {
            row.iter_mut()
                .zip(&biases)
                .for_each(|(logit, bias)| *logit = self.scale * *logit + bias);
            offsets.next().into_iter().for_each(|offsets| add_scaled(row, offsets, 1.0));
            losses.push(example.outcome.write_residuals(row));
        }
        (residuals, losses)
    }

    /// Returns the penalised loss of the records outside the fold `left_out`, and its gradient.
    fn objective(&self, point: &[f32], penalty: f32, left_out: Option<usize>) -> (f64, Vec<f32>) {
        let (mut residuals, losses) = self.residuals(point);
        let (mut value, mut totals) = (0.0, vec![0.0; self.outputs]);
        for ((row, loss), example) in
            residuals.chunks_mut(self.outputs).zip(losses).zip(&self.examples)
        {
            let weight = if left_out == Some(example.fold) { 0.0 } else { example.weight };
            value += f64::from(weight * loss);
            add_scaled(&mut totals, row, weight);
            row.iter_mut().for_each(|residual| *residual *= weight * self.scale);
        }
        let mut gradient = self.design.multiply_transposed(&residuals, self.outputs);
        for (row, mean) in gradient.chunks_mut(self.outputs).zip(&self.means) {
            add_scaled(row, &totals, -self.scale * mean);
        }
        let (weights, intercepts) = point.split_at(gradient.len());
        let intercept_penalty = self.offsets.intercept_penalty.unwrap_or(INTERCEPT_PENALTY);
        add_scaled(&mut gradient, weights, penalty);
        gradient.extend(
            totals
                .iter()
                .zip(intercepts)
                .map(|(total, intercept)| INTERCEPT_INPUT * total + intercept_penalty * intercept),
        );
        let squares =
            penalty * dot(weights, weights) + intercept_penalty * dot(intercepts, intercepts);
        (value + f64::from(squares) / 2.0, gradient)
    }

    /// Returns a fold's summed squared error.
    fn score(&self, point: &[f32], fold: usize) -> f64 {
        let (residuals, _) = self.residuals(point);
        let rows = residuals.chunks(self.outputs).zip(&self.examples);
        let scored = rows.filter(|(_, example)| example.fold == fold);
        scored.map(|(row, example)| f64::from(example.weight * dot(row, row))).sum()
    }
}

impl Outcome {
    /// Replaces a record's outputs by the gradient of its loss, and returns that loss.
    fn write_residuals(self, outputs: &mut [f32]) -> f32 {
        match self {
            Self::Class(class) if outputs.len() == 1 => {
                let sign = if class == 1 { 1.0 } else { -1.0 };
                let probability = sigmoid(sign * outputs[0]).max(MIN_PROBABILITY);
                outputs[0] = sign * (probability - 1.0);
                -probability.ln()
            }
            Self::Class(class) => {
                softmax(outputs);
                outputs.iter_mut().for_each(|value| *value = value.max(MIN_PROBABILITY));
                let probability = outputs[class];
                outputs[class] -= 1.0;
                -probability.ln()
            }
            Self::Number(number) => {
                outputs[0] -= number;
                outputs[0].powi(2) / 2.0
            }
            Self::Count { count, offset } => {
                let expected = (outputs[0] + offset).clamp(-MAX_LOG_COUNT, MAX_LOG_COUNT).exp();
                outputs[0] = expected - count;
                (deviance(count.into(), expected.into()) / 2.0) as f32
            }
        }
    }
}
