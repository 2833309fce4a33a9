//! Training objectives: for each label type the number of outputs, the loss with its first and second derivatives, and
//! the prediction.
//!
//! Labels come from [`Dataset::training_targets`](tributary_data::Dataset::training_targets): 1 or 0, a class index, or
//! a number or count in the units of [`LabelScale`](tributary_job::LabelScale), in which a model output of 0 predicts
//! the mean label. The losses of all objectives that are not [bounded](Target::bounded) have a common scale: a
//! prediction error of one standard deviation of the label has gradient 1/4, and the curvature is at most 1/4 (as for
//! the logistic loss) except for counts and survival events. Clip norms and learning rates therefore mean the same for
//! every label type.
//!
//! Each record's results depend on that record alone. This module is independent of models and datasets.

use std::ops::Range;
use std::sync::Arc;

use tributary_job::model::label_scale::{MAX_LABELS, deviance};
use tributary_job::spec::{DataSpec, LabelValues};

use crate::numerics::softmax;

/// The residual, in standard deviations, that has a gradient of 1, unless the objective is [bounded](Target::bounded).
const RESIDUAL_SCALE: f32 = 4.0;

/// The residual at which a bounded gradient saturates at 1. It is smaller than `RESIDUAL_SCALE`, so that gradients are
/// larger relative to the noise.
const BOUNDED_RESIDUAL_SCALE: f32 = 1.0;

/// Upper limit on the log of an expected count. The count is in label units, and one label unit is at least 4 times the
/// mean count.
const MAX_LOG_RATE: f32 = 4.0;

/// The training objective of a model.
#[derive(Debug, Clone, PartialEq)]
pub struct Target {
    kind: Kind,
    /// Class weights, scaled to a maximum of 1; empty if all are equal.
    weights: Vec<f32>,
    /// The magnitude at which the gradient of a number, a count or an event saturates.
    bound: Option<f32>,
    /// Whether each record of a count label has its own unit.
    is_balanced: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// One output, the log-odds of the positive value: logistic loss.
    Binary,
    /// One output for each class: softmax cross-entropy.
    Classes(usize),
    /// Regression with one output. The loss is the squared error divided by 8.
    Number,
    /// Poisson regression with one output, the log of the rate relative to the mean rate. The loss is the negative
    /// log-likelihood.
    Count,
    /// Survival with one output, the log hazard ratio of an event that occurs at most once. The loss is the Poisson
    /// loss of a count of 0 or 1, divided by 4 (Holford 1980, "The analysis of rates and of survivorship using
    /// log-linear models").
    Event,
    /// The outputs of each of several tasks, which are binary or multiclass. The loss is the sum over the tasks whose label
    /// is not NaN. It is not divided by their number, which would make one label change the gradients of the others.
    Tasks(Arc<[Range<usize>]>),
}

impl Target {
    /// Returns the objective for a job's label, or `None` for survival times and self-supervised models.
    #[must_use]
    pub fn from_spec(data: &DataSpec) -> Option<Self> {
        let kind = match &data.label.values {
            LabelValues::Binary { .. } if data.label.duration.is_none() => Kind::Binary,
            LabelValues::Classes(classes) => Kind::Classes(classes.len()),
            LabelValues::Targets(_) => {
                Kind::Tasks(data.label.tasks().into_iter().map(|task| task.outputs).collect())
            }
            LabelValues::Number { .. } => Kind::Number,
            LabelValues::Count { .. } => Kind::Count,
            LabelValues::Binary { .. } | LabelValues::NextToken => return None,
        };
        let weights = data.label.weights().into_iter().map(|weight| weight as f32).collect();
        Some(Self { kind, weights, bound: None, is_balanced: data.balances_exposures() })
    }

    /// Returns the unweighted classification objective. One output means binary classification.
    #[must_use]
    pub fn classes(outputs: usize) -> Self {
        let kind = if outputs == 1 { Kind::Binary } else { Kind::Classes(outputs) };
        Self { kind, weights: Vec::new(), bound: None, is_balanced: false }
    }

    /// Returns the survival objective. A label holds the event indicator and the log of the baseline hazard integrated
    /// over the record's follow-up time.
    #[must_use]
    pub fn event() -> Self {
        Self { kind: Kind::Event, weights: Vec::new(), bound: None, is_balanced: false }
    }

    /// Bounds each gradient's L2 norm by 1 (`sqrt 2` for multiclass) for any label, for use in unclipped sums.
    /// Classification is unaffected. The gradients of other label types saturate as in the Huber loss (Huber 1964,
    /// "Robust estimation of a location parameter"): at a residual of one standard deviation for a continuous target,
    /// of one label unit (at least 4 times the mean) for a count, and of one event for survival.
    #[must_use]
    pub fn bounded(self) -> Self {
        self.bounded_at(1.0)
    }

    /// As [`Target::bounded`], but the gradients saturate at `bound`. The caller must clip them.
    #[must_use]
    pub fn bounded_at(self, bound: f32) -> Self {
        Self { bound: Some(bound), ..self }
    }

    /// Number of outputs.
    #[must_use]
    pub fn outputs(&self) -> usize {
        match &self.kind {
            Kind::Classes(classes) => *classes,
            Kind::Tasks(tasks) => tasks.last().map_or(0, |task| task.end),
            _ => 1,
        }
    }

    /// Number of values per label: 2 for counts and events, whose second value is an offset (the expected count is
    /// `exp(output + offset)`), one for each of several tasks, and otherwise 1.
    #[must_use]
    pub fn label_width(&self) -> usize {
        match &self.kind {
            Kind::Count | Kind::Event => MAX_LABELS,
            Kind::Tasks(tasks) => tasks.len(),
            _ => 1,
        }
    }

    /// Replaces a record's outputs with the gradient of its loss with respect to them. An invalid label or a non-finite
    /// output gives NaN.
    pub fn gradient(&self, outputs: &mut [f32], label: &[f32]) {
        let (Some(output), Some(observed)) = (outputs.first_mut(), label.first()) else { return };
        match self.kind {
            Kind::Binary => *output = sigmoid(*output) - observed,
            Kind::Number => {
                *output = self.clamp_gradient((*output - observed) / self.residual_scale())
            }
            Kind::Count => {
                *output = self.clamp_gradient(self.expected_count(*output, label) - observed)
            }
            Kind::Event => {
                *output = self.clamp_gradient(
                    (self.expected_count(*output, label) - observed) / self.residual_scale(),
                )
            }
            Kind::Classes(_) => softmax::gradient(outputs, *observed),
            Kind::Tasks(ref tasks) => return apply_to_tasks(tasks, outputs, label, Self::gradient),
        }
        self.apply_class_weight(outputs, *observed);
    }

    /// For classification, computes [`Target::gradient`] divided by the largest norm that any label could give it at
    /// these outputs. The result's norm is at most 1, and can reach 1 however uncertain the model is. The divisor does
    /// not depend on the label, so, unlike with clipping, the expected gradient is still 0 at the true probabilities.
    /// Other label types get the ordinary gradient.
    pub fn normalised_gradient(&self, outputs: &mut [f32], label: &[f32]) {
        let Some(observed) = label.first() else { return };
        match (&self.kind, &mut *outputs) {
            (Kind::Binary, [output]) => {
                let p = sigmoid(*output);
                *output = (p - observed) / p.max(1.0 - p);
            }
            (Kind::Classes(_), outputs) => {
                softmax::gradient(outputs, *observed);
                let probability =
                    |(class, g): (usize, &f32)| g + f32::from(class as f32 == *observed);
                let probabilities = outputs.iter().enumerate().map(probability);
                let (sum_of_squares, min_probability) =
                    probabilities.fold((0.0, 1.0), |(sum_of_squares, min_probability), p| {
                        (sum_of_squares + p * p, p.min(min_probability))
                    });
                // For the label k, the squared gradient norm is `1 + sum(p^2) - 2 p_k`, largest for the least probable
                // class.
                let max_squared_norm: f32 = 1.0 + sum_of_squares - 2.0 * min_probability;
                let factor = 1.0 / max_squared_norm.sqrt();
                outputs.iter_mut().for_each(|gradient| *gradient *= factor);
            }
            _ => return self.gradient(outputs, label),
        }
        self.apply_class_weight(outputs, *observed);
    }

    /// The class weight of a record with this label, at most 1. It is 1 in a job without class weights.
    #[must_use]
    pub fn weight(&self, label: f32) -> f32 {
        self.weights.get(label as usize).copied().unwrap_or(1.0)
    }

    /// Replaces a record's outputs with the diagonal of its loss's Hessian. Where a bounded gradient saturates, the
    /// curvature stays constant, so that Newton steps do not grow.
    pub fn curvature(&self, outputs: &mut [f32], label: &[f32]) {
        let (Some(output), Some(observed)) = (outputs.first_mut(), label.first()) else { return };
        match self.kind {
            Kind::Binary => {
                let p = sigmoid(*output);
                *output = p * (1.0 - p);
            }
            Kind::Number => *output = 1.0 / self.residual_scale(),
            Kind::Count => *output = self.expected_count(*output, label).min(1.0),
            Kind::Event => {
                *output = self.expected_count(*output, label).min(self.residual_scale())
                    / self.residual_scale()
            }
            Kind::Classes(_) => {
                softmax::softmax(outputs);
                outputs.iter_mut().for_each(|p| *p *= 1.0 - *p);
            }
            Kind::Tasks(ref tasks) => {
                return apply_to_tasks(tasks, outputs, label, Self::curvature);
            }
        }
        self.apply_class_weight(outputs, *observed);
    }

    /// Writes a record's [`Target::gradient`] and then its [`Target::curvature`] into `derivatives`, which is twice as
    /// long as `outputs`. Probabilities are computed only once.
    pub fn derivatives(&self, outputs: &[f32], label: &[f32], derivatives: &mut [f32]) {
        let (gradient, curvature) = derivatives.split_at_mut(outputs.len());
        match (&self.kind, outputs, label) {
            (Kind::Binary, [output], [observed]) => {
                let (p, weight) = (sigmoid(*output), self.weight(*observed));
                (gradient[0], curvature[0]) = ((p - observed) * weight, p * (1.0 - p) * weight);
            }
            (Kind::Classes(_), _, [observed]) => {
                gradient.copy_from_slice(outputs);
                softmax::gradient(gradient, *observed);
                for (class, (curvature, gradient)) in
                    curvature.iter_mut().zip(&*gradient).enumerate()
                {
                    let p = gradient + f32::from(class as f32 == *observed);
                    *curvature = p * (1.0 - p);
                }
                self.apply_class_weight(derivatives, *observed);
            }
            _ => {
                gradient.copy_from_slice(outputs);
                curvature.copy_from_slice(outputs);
                self.gradient(gradient, label);
                self.curvature(curvature, label);
            }
        }
    }

    /// Returns a record's unweighted, unbounded loss. For a count it is half the deviance, which is 0 for an exact
    /// prediction. For a number it is the squared error divided by 8.
    #[must_use]
    pub fn loss(&self, outputs: &[f32], label: &[f32]) -> f64 {
        let (Some(output), Some(observed)) = (outputs.first(), label.first()) else {
            return f64::NAN;
        };
        let (output_f64, truth) = (f64::from(*output), f64::from(*observed));
        match self.kind {
            // ln(1 + exp(-z)) for a positive label, without overflow.
            Kind::Binary => {
                let z = if *observed > 0.5 { output_f64 } else { -output_f64 };
                (-z).max(0.0) + (-z.abs()).exp().ln_1p()
            }
            Kind::Number => (output_f64 - truth).powi(2) / (2.0 * f64::from(RESIDUAL_SCALE)),
            Kind::Count => deviance(truth, f64::from(self.expected_count(*output, label))) / 2.0,
            Kind::Event => {
                (f64::from(self.expected_count(*output, label)) - truth * output_f64)
                    / f64::from(RESIDUAL_SCALE)
            }
            Kind::Tasks(ref tasks) => {
                let known = tasks.iter().zip(label).filter(|(_, label)| !label.is_nan());
                let loss = |(task, label): (&Range<usize>, &f32)| {
                    Self::classes(task.len()).loss(&outputs[task.clone()], &[*label])
                };
                known.map(loss).sum()
            }
            Kind::Classes(classes) => {
                let max_logit = outputs.iter().copied().fold(f32::NEG_INFINITY, f32::max);
                let sum: f64 = outputs.iter().map(|z| f64::from(z - max_logit).exp()).sum();
                let true_logit =
                    softmax::class(*observed, classes).and_then(|class| outputs.get(class));
                true_logit
                    .map_or(f64::NAN, |true_logit| sum.ln() - f64::from(true_logit - max_logit))
            }
        }
    }

    /// Converts a record's outputs to predictions: class probabilities, or the probability of the positive class.
    /// Numbers and log rates are unchanged; [`LabelScale::prediction`](tributary_job::LabelScale::prediction) converts
    /// their units.
    pub fn convert_to_predictions(&self, outputs: &mut [f32]) {
        match self.kind {
            Kind::Binary => outputs.iter_mut().for_each(|z| *z = sigmoid(*z)),
            Kind::Classes(_) => softmax::softmax(outputs),
            Kind::Tasks(ref tasks) => tasks.iter().for_each(|task| {
                Self::classes(task.len()).convert_to_predictions(&mut outputs[task.clone()]);
            }),
            Kind::Number | Kind::Count | Kind::Event => {}
        }
    }

    /// Returns the expected count, in label units, for an output and the label's offset.
    pub(crate) fn expected_count(&self, output: f32, label: &[f32]) -> f32 {
        let log_rate = output + label.get(1).copied().unwrap_or_default();
        // Avoid `min`, which would replace NaN with a finite rate.
        if log_rate > MAX_LOG_RATE {
            // With balanced exposures a count can exceed the limit, and its gradient must still be able to change sign.
            let count = label.first().copied().filter(|_| self.is_balanced).unwrap_or_default();
            log_rate.exp().min(MAX_LOG_RATE.exp().max(2.0 * count))
        } else {
            log_rate.exp()
        }
    }

    /// Returns the residual, in standard deviations, that has a gradient of 1.
    fn residual_scale(&self) -> f32 {
        if self.bound.is_some() { BOUNDED_RESIDUAL_SCALE } else { RESIDUAL_SCALE }
    }

    fn clamp_gradient(&self, gradient: f32) -> f32 {
        // `clamp` propagates NaN.
        self.bound.map_or(gradient, |bound| gradient.clamp(-bound, bound))
    }

    fn apply_class_weight(&self, values: &mut [f32], label: f32) {
        if let Some(weight) = self.weights.get(label as usize) {
            values.iter_mut().for_each(|value| *value *= weight);
        }
    }
}

/// Replaces each task's outputs with a derivative of its loss, which is 0 if its label is missing. The derivative is computed
/// in either case, so the time does not show which labels a record has.
fn apply_to_tasks(
    tasks: &[Range<usize>],
    outputs: &mut [f32],
    labels: &[f32],
    derivative: impl Fn(&Target, &mut [f32], &[f32]),
) {
    for (task, label) in tasks.iter().zip(labels) {
        let (outputs, is_known) = (&mut outputs[task.clone()], !label.is_nan());
        derivative(&Target::classes(task.len()), outputs, &[if is_known { *label } else { 0.0 }]);
        outputs.iter_mut().for_each(|value| *value *= f32::from(is_known));
    }
}

pub(crate) fn sigmoid(z: f32) -> f32 {
    1.0 / (1.0 + (-z).exp())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_job::spec::LabelSpec;

    fn target(label: LabelSpec) -> Target {
        Target::from_spec(&DataSpec::new(label, Vec::new())).unwrap()
    }

    /// Returns each kind of objective with some valid labels for it.
    fn all_targets() -> Vec<(Target, Vec<Vec<f32>>)> {
        let mut weighted = LabelSpec::classes("y", ["a", "b", "c"]);
        weighted.class_weights = [("b".to_owned(), 4.0)].into();
        let classes: Vec<_> = (0..3).map(|class| vec![class as f32]).collect();
        vec![
            (target(LabelSpec::binary("y", "1", "0")), vec![vec![0.0], vec![1.0]]),
            (target(LabelSpec::classes("y", ["a", "b", "c"])), classes.clone()),
            (target(weighted), classes),
            (target(LabelSpec::number("y", 0.0, 9.0)), vec![vec![-0.7], vec![3.0], vec![30.0]]),
            (
                target(LabelSpec::count("y", 9.0)),
                vec![vec![0.0, -1.4], vec![0.5, 0.7], vec![9.0, 0.0]],
            ),
            (Target::event(), vec![vec![0.0, -1.4], vec![1.0, 0.7], vec![0.0, f32::NEG_INFINITY]]),
        ]
    }

    const OUTPUTS: [[f32; 3]; 4] = [[0.0; 3], [0.4, -1.2, 0.9], [-2.0, 1.5, 0.1], [1.1, 0.3, -3.0]];

    #[test]
    fn normalised_gradient_has_mean_zero_under_the_predicted_probabilities_and_maximum_norm_one() {
        for (outputs, classes) in OUTPUTS.iter().flat_map(|row| [(&row[..1], 2), (&row[..], 3)]) {
            let (target, mut probabilities) = (Target::classes(outputs.len()), outputs.to_vec());
            target.convert_to_predictions(&mut probabilities);
            let probabilities = if classes == 2 {
                vec![1.0 - probabilities[0], probabilities[0]]
            } else {
                probabilities
            };
            let (mut mean, mut max_squared_norm) = (vec![0.0; outputs.len()], 0.0f32);
            for (class, probability) in probabilities.iter().enumerate() {
                let mut gradient = outputs.to_vec();
                target.normalised_gradient(&mut gradient, &[class as f32]);
                mean.iter_mut().zip(&gradient).for_each(|(mean, g)| *mean += probability * g);
                max_squared_norm = max_squared_norm.max(gradient.iter().map(|g| g * g).sum());
            }
            assert!(
                mean.iter().all(|mean| mean.abs() < 1e-6) && (max_squared_norm - 1.0).abs() < 1e-5
            );
        }
    }

    /// Finite differences agree with the formulas.
    #[test]
    fn gradients_and_curvatures_are_derivatives_of_the_loss() {
        for (target, labels) in all_targets() {
            let width = target.outputs();
            for (label, outputs) in labels.iter().flat_map(|l| OUTPUTS.iter().map(move |o| (l, o)))
            {
                assert_eq!(label.len(), target.label_width());
                let evaluate = |f: fn(&Target, &mut [f32], &[f32]), outputs: &[f32]| {
                    let mut values = outputs[..width].to_vec();
                    f(&target, &mut values, label);
                    values
                };
                let (gradient, curvature) =
                    (evaluate(Target::gradient, outputs), evaluate(Target::curvature, outputs));
                let mut derivatives = vec![0.0; 2 * width];
                target.derivatives(&outputs[..width], label, &mut derivatives);
                let separate = gradient.iter().chain(&curvature);
                assert!(
                    derivatives.iter().zip(separate).all(|(a, b)| (a - b).abs() < 1e-6),
                    "{target:?}"
                );
                let weight = target.weight(label[0]);
                for i in 0..width {
                    let step = 1.0 / 64.0;
                    let perturbed = [-step, step].map(|step| {
                        let mut outputs = *outputs;
                        outputs[i] += step;
                        (
                            target.loss(&outputs[..width], label),
                            evaluate(Target::gradient, &outputs)[i],
                        )
                    });
                    let slope = (perturbed[1].0 - perturbed[0].0) / (2.0 * f64::from(step));
                    let found = f64::from(gradient[i] / weight);
                    assert!(
                        (slope - found).abs() < 2e-3 * (1.0 + found.abs()),
                        "{target:?} {slope} {found}"
                    );
                    let numeric_curvature = (perturbed[1].1 - perturbed[0].1) / (2.0 * step);
                    let is_capped = matches!(target.kind, Kind::Count | Kind::Event);
                    let is_saturated = is_capped && curvature[i] == 1.0;
                    assert!(
                        is_saturated || (numeric_curvature - curvature[i]).abs() < 2e-3,
                        "{target:?} {numeric_curvature}"
                    );
                }
            }
        }
    }

    /// Maximum L2 norm of one record's bounded gradient: that of p - y for binary labels, and at most `sqrt 2` for
    /// several classes, reached when a wrong class is predicted with certainty.
    fn gradient_norm(target: &Target) -> f64 {
        if matches!(target.kind, Kind::Classes(_)) { std::f64::consts::SQRT_2 } else { 1.0 }
    }

    /// Returns the maximum L2 norm of one record's curvature. For multiclass targets, `sum p^2 (1-p)^2 <= 4/27`,
    /// because `p (1-p)^2 <= 4/27` and the probabilities add up to 1.
    fn curvature_norm(target: &Target) -> f64 {
        match target.kind {
            Kind::Binary => 0.25,
            Kind::Number => f64::from(1.0 / target.residual_scale()),
            Kind::Classes(_) => (4.0_f64 / 27.0).sqrt(),
            Kind::Tasks(_) => 0.25 * (target.outputs() as f64).sqrt(),
            Kind::Count | Kind::Event => 1.0,
        }
    }

    #[test]
    fn bounded_gradients_and_curvatures_respect_their_norm_bounds() {
        for (target, mut labels) in all_targets() {
            let target = target.bounded();
            if !matches!(target.kind, Kind::Binary | Kind::Classes(_)) {
                labels.extend([vec![1e9, 0.0], vec![0.0, 30.0]].map(|mut label| {
                    label.truncate(target.label_width());
                    label
                }));
            }
            for (label, scale) in labels.iter().flat_map(|l| [0.1, 1.0, 1e3, 1e30].map(|s| (l, s)))
            {
                for outputs in OUTPUTS {
                    let outputs = outputs.map(|z| z * scale);
                    let norm = |f: fn(&Target, &mut [f32], &[f32])| {
                        let mut values = outputs[..target.outputs()].to_vec();
                        f(&target, &mut values, label);
                        values.iter().map(|v| f64::from(*v).powi(2)).sum::<f64>().sqrt()
                    };
                    assert!(norm(Target::gradient) <= gradient_norm(&target) + 1e-6, "{target:?}");
                    assert!(
                        norm(Target::curvature) <= curvature_norm(&target) + 1e-6,
                        "{target:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn nan_outputs_give_nan_gradients() {
        for (target, labels) in all_targets() {
            let mut outputs = vec![f32::NAN; target.outputs()];
            target.clone().bounded().gradient(&mut outputs, &labels[0]);
            assert!(outputs.iter().all(|value| value.is_nan()), "{target:?}");
        }
    }

    #[test]
    fn gradient_is_scaled_by_the_weight_of_the_true_class() {
        let mut label = LabelSpec::binary("y", "1", "0");
        label.class_weights = [("1".to_owned(), 4.0)].into();
        let weighted = target(label);
        let evaluate = |label: f32| {
            let mut outputs = [0.0];
            weighted.gradient(&mut outputs, &[label]);
            outputs[0]
        };
        // The unweighted gradients are 0.5 and -0.5, and the class weights 1 and 4 are scaled to 1/4 and 1.
        assert_eq!([evaluate(0.0), evaluate(1.0)], [0.125, -0.5]);
        let event = LabelSpec::time_to_event("y", "1", "0", "days");
        assert_eq!(Target::from_spec(&DataSpec::new(event, Vec::new())), None);
    }
}
