//! Models, parameters and batches for the trainer conformance suite, all from fixed seeds.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use tributary_job::ParameterLayout;
use tributary_job::family::{Mlp, ModelSpec};
use tributary_training::batch::{Batch, MICROBATCH, Rows};
use tributary_training::trainer::{ClippedSum, Trainer};

use super::oracle::{LabelKind, OracleModel};
use super::{Model, SuiteConfig};

/// A trainer with a model and parameters for it.
pub(super) struct Case {
    pub(super) trainer: Box<dyn Trainer>,
    pub(super) model: ModelSpec,
    pub(super) inputs: usize,
    pub(super) outputs: usize,
    pub(super) parameters: Vec<f32>,
    pub(super) label_kind: LabelKind,
}

/// Owned rows and labels.
#[derive(Clone)]
pub(super) struct Records {
    pub(super) width: usize,
    pub(super) values: Vec<f32>,
    pub(super) labels: Vec<f32>,
    /// Number of values per label.
    pub(super) label_width: usize,
}

/// Returns the fully connected test models. They cover logistic regression, one and two hidden layers, odd and even
/// widths (many libraries have special kernels for small widths), a network as large as that of a real job, and
/// multiclass outputs.
pub(super) fn perceptrons() -> Vec<Model> {
    // Each entry is (hidden layer widths, inputs, outputs).
    let models: [(&[u32], usize, usize); 9] = [
        (&[], 7, 1),
        (&[5], 3, 1),
        (&[10], 5, 1),
        (&[8, 4], 6, 1),
        (&[33, 17], 19, 1),
        (&[64], 82, 1),
        (&[], 30, 10),
        (&[9], 5, 2),
        (&[16], 12, 17),
    ];
    let model = |(hidden, inputs, outputs): &(&[u32], usize, usize)| {
        (ModelSpec::Mlp(Mlp { hidden: hidden.to_vec() }), *inputs, *outputs)
    };
    models.iter().map(model).collect()
}

/// Builds one case per model, which holds the model's trainer and initial parameters.
pub(super) fn cases(config: &SuiteConfig<'_>) -> Vec<Case> {
    config.models.iter().map(|model| case(config, model)).collect()
}

/// Builds a case with the model's initial parameters. A survival model gets random parameters instead, because its
/// initial parameters give every record the same prediction.
fn case(config: &SuiteConfig<'_>, (model, inputs, outputs): &Model) -> Case {
    let trainer = (config.make)(model, *inputs, *outputs);
    let mut parameters =
        ParameterLayout::from_model(model, *inputs, *outputs).initial_parameters(11);
    assert_eq!(trainer.dimension(), parameters.len(), "dimension of {model:?}");
    if model.family().is_time_to_event() {
        let mut random = Random::new(11);
        parameters.fill_with(|| random.uniform_symmetric(0.5));
    }
    Case {
        trainer,
        model: model.clone(),
        inputs: *inputs,
        outputs: *outputs,
        parameters,
        label_kind: config.label_kind,
    }
}

impl Case {
    /// Returns `count` random records of this model's input width.
    pub(super) fn random_records(&self, count: usize, scale: f32, seed: u64) -> Records {
        self.random_with_width(count, self.inputs, scale, seed)
    }

    /// Returns records of the given width, with values uniform in `[-scale, scale]` and uniformly random labels. Some
    /// survival times exceed the end of the last interval.
    pub(super) fn random_with_width(
        &self,
        count: usize,
        width: usize,
        scale: f32,
        seed: u64,
    ) -> Records {
        let mut random = Random::new(seed);
        let values = (0..count * width).map(|_| random.uniform_symmetric(scale)).collect();
        let horizon = self.horizon();
        let label_width = self.label_kind.width();
        let label = |at: usize| match (self.label_kind, horizon) {
            (LabelKind::Classes | LabelKind::Weighted(_), None) => {
                random.below(self.outputs.max(2)) as f32
            }
            // A survival label is the observed time, negated if the record is censored.
            (_, Some(horizon)) => random.uniform_symmetric(horizon * 1.3),
            // A count label has two values: the scaled count, then the exposure's offset on the log scale.
            (LabelKind::Count, None) if at.is_multiple_of(2) => random.below(5) as f32 / 4.0,
            (LabelKind::Count | LabelKind::Number, None) => random.uniform_symmetric(1.5),
        };
        Records {
            width,
            values,
            labels: (0..count * label_width).map(label).collect(),
            label_width,
        }
    }

    /// Returns the end of a survival model's last interval.
    fn horizon(&self) -> Option<f32> {
        self.model.family().intervals().last().map(|end| *end as f32)
    }

    /// Returns the model's description for the oracle, the suite's independent f64 implementation.
    pub(super) fn oracle_model(&self) -> OracleModel {
        OracleModel::new(&self.model, self.inputs, self.outputs, self.label_kind)
    }

    /// Returns the gradient sum with each privacy unit clipped separately. `lengths` holds each unit's number of rows.
    pub(super) fn clipped_units(
        &mut self,
        records: &Records,
        lengths: &[u32],
        clip: f64,
    ) -> ClippedSum {
        let batch = Batch::with_units(records.batch().rows(), &records.labels, lengths);
        let batch = batch.expect("the privacy units should cover all rows");
        let sum = self.trainer.clipped_gradient_sum(&self.parameters, &batch, clip);
        sum.expect("the trainer should accept valid input")
    }

    /// Number of predicted values per row.
    pub(super) fn prediction_width(&self) -> usize {
        // A model that predicts values of the row itself, such as an autoencoder, has `outputs == 0`, and reports one
        // mean squared error per row.
        self.outputs.max(1)
    }

    /// Returns one row's predicted values as `f32` bit patterns, for exact comparison.
    pub(super) fn predicted_bits(&mut self, records: &Records, row: usize) -> Vec<u32> {
        let outputs = self.prediction_width();
        let predicted = self.predict(records);
        predicted[row * outputs..(row + 1) * outputs].iter().map(|p| p.to_bits()).collect()
    }

    /// Returns finite records whose gradient is exactly zero. For a classifier, the predicted probability of every
    /// wrong class is exactly 0.
    pub(super) fn saturated_records(&mut self, count: usize) -> Records {
        if self.predicts_row_values() {
            // A network without biases maps zero inputs to zero outputs.
            let zeros = self.constant_records(count, 0.0);
            assert_eq!(
                norm(&self.clipped_sum(&zeros, 1.0)),
                0.0,
                "a zero residual must give a zero gradient"
            );
            return zeros;
        }
        if self.horizon().is_some() {
            // Censored at time zero, so there is no follow-up.
            let mut censored = self.random_records(count, 1.0, 9);
            censored.labels.fill(-0.0);
            assert_eq!(
                norm(&self.clipped_sum(&censored, 1.0)),
                0.0,
                "zero follow-up time must give a zero gradient"
            );
            return censored;
        }
        if self.label_kind.width() > 1 {
            // The count is zero, and the offset of -1e9 on the log scale makes the expected count zero too.
            let mut unexposed = self.random_records(count, 1.0, 9);
            unexposed.labels.chunks_mut(2).for_each(|label| label.copy_from_slice(&[0.0, -1e9]));
            assert_eq!(
                norm(&self.clipped_sum(&unexposed, 1.0)),
                0.0,
                "zero exposure must give a zero gradient"
            );
            return unexposed;
        }
        if self.label_kind == LabelKind::Number {
            let mut exactly_predicted = self.random_records(count, 1.0, 9);
            exactly_predicted.labels = self.predict(&exactly_predicted);
            assert_eq!(
                norm(&self.clipped_sum(&exactly_predicted, 1.0)),
                0.0,
                "a zero residual must give a zero gradient"
            );
            return exactly_predicted;
        }
        let outputs = self.outputs;
        let mut candidates = self.random_records(4 * MICROBATCH, 1e4, 9);
        let predicted = self.predict(&candidates);
        let mut saturated_indices = Vec::new();
        for (i, row) in predicted.chunks_exact(outputs).enumerate() {
            if row.iter().all(|p| matches!(p, 0.0 | 1.0)) {
                let class = row.iter().position(|p| *p == 1.0);
                candidates.labels[i] =
                    if outputs == 1 { row[0] } else { class.unwrap_or(0) as f32 };
                saturated_indices.push(i);
            }
        }
        let saturated = candidates.select(saturated_indices.into_iter().cycle().take(count));
        assert_eq!(saturated.len(), count, "the fixture needs records with saturated predictions");
        assert_eq!(
            norm(&self.clipped_sum(&saturated, 1.0)),
            0.0,
            "records with saturated predictions must have a zero gradient"
        );
        saturated
    }

    /// Returns `count` rows filled with `value`.
    pub(super) fn constant_records(&self, count: usize, value: f32) -> Records {
        let (width, label_width) = (self.inputs, self.label_kind.width());
        Records {
            width,
            values: vec![value; count * width],
            labels: vec![0.0; count * label_width],
            label_width,
        }
    }

    pub(super) fn clipped_sum(&mut self, records: &Records, clip: f64) -> Vec<f64> {
        let sum = self.trainer.clipped_gradient_sum(&self.parameters, &records.batch(), clip);
        sum.expect("the trainer should accept valid input").sum
    }

    pub(super) fn unclipped_sum(&mut self, records: &Records) -> Vec<f64> {
        let sum = self.trainer.gradient_sum(&self.parameters, &records.batch());
        sum.expect("the trainer should accept valid input")
    }

    /// Returns the trainer's predictions or, if the model predicts values of its input row instead of a label, each
    /// row's mean squared error.
    pub(super) fn predict(&mut self, records: &Records) -> Vec<f32> {
        let rows = records.batch().rows();
        if !self.predicts_row_values() {
            return self
                .trainer
                .predict(&self.parameters, rows)
                .expect("the trainer should accept valid input");
        }
        let losses = self
            .trainer
            .window_losses(&self.parameters, rows)
            .expect("the trainer should accept valid input");
        losses.iter().map(|loss| (loss.nats / loss.tokens as f64) as f32).collect()
    }

    fn predicts_row_values(&self) -> bool {
        self.model.family().targets_are_features()
    }
}

impl Records {
    pub(super) fn len(&self) -> usize {
        self.labels.len() / self.label_width
    }

    /// The label of a record.
    pub(super) fn label(&self, i: usize) -> &[f32] {
        &self.labels[i * self.label_width..(i + 1) * self.label_width]
    }

    /// Overwrites the first number of a record's label.
    pub(super) fn set_label(&mut self, i: usize, label: f32) {
        self.labels[i * self.label_width] = label;
    }

    pub(super) fn batch(&self) -> Batch<'_> {
        let rows = Rows::new(&self.values, self.width).expect("the values should form whole rows");
        Batch::new(rows, &self.labels).expect("every row should have one label")
    }

    pub(super) fn row(&self, i: usize) -> &[f32] {
        &self.values[i * self.width..(i + 1) * self.width]
    }

    /// The records at these indices, in this order.
    pub(super) fn select(&self, indices: impl IntoIterator<Item = usize>) -> Self {
        let (values, labels) = (Vec::new(), Vec::new());
        let mut out = Self { width: self.width, values, labels, label_width: self.label_width };
        for i in indices {
            out.values.extend_from_slice(self.row(i));
            out.labels.extend_from_slice(self.label(i));
        }
        out
    }

    /// Overwrites the record at index `to` with the record at index `from` of `other`.
    pub(super) fn replace_record(&mut self, to: usize, other: &Self, from: usize) {
        self.values[to * self.width..(to + 1) * self.width].copy_from_slice(other.row(from));
        self.labels[to * self.label_width..(to + 1) * self.label_width]
            .copy_from_slice(other.label(from));
    }
}

/// A seeded random number generator.
pub(super) struct Random(ChaCha20Rng);

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Self(ChaCha20Rng::seed_from_u64(seed))
    }

    /// Returns a uniform value in `[-scale, scale]`.
    pub(super) fn uniform_symmetric(&mut self, scale: f32) -> f32 {
        ((f64::from(self.0.next_u32()) / 2_147_483_648.0 - 1.0) * f64::from(scale)) as f32
    }

    pub(super) fn below(&mut self, count: usize) -> usize {
        self.0.next_u32() as usize % count
    }

    pub(super) fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.0.next_u32() as usize % from.len()]
    }
}

/// L2 norm.
pub(super) fn norm(values: &[f64]) -> f64 {
    values.iter().map(|v| v * v).sum::<f64>().sqrt()
}

/// L2 norm of the difference.
pub(super) fn distance(a: &[f64], b: &[f64]) -> f64 {
    norm(&a.iter().zip(b).map(|(x, y)| x - y).collect::<Vec<_>>())
}
