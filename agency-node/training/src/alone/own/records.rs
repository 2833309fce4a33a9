//! The records of an agency's own regression: their inputs, their labels, and the shared model's scores.

use std::ops::Range;

use tributary_data::sparse::SparseRows;
use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, FeatureSpec, MAX_INPUTS};

use crate::alone::inputs::Inputs;
use crate::alone::split::training_folds;
use crate::batch::{MICROBATCH, Rows};
use crate::local::Source;
use crate::scoring::evaluation::predict;
use crate::scoring::network::AppliedNetwork;
use crate::trainer::{NetworkValues, Trainer, TrainerError};

/// The number of buckets of a text. A job has far fewer, because each of its weights gets noise.
const BUCKETS: usize = 1 << 16;

/// A larger array is a picture or a signal, which an adapted model reads only through the shared model.
const MAX_ARRAY_ELEMENTS: usize = 256;

/// The floors of a probability whose logarithm is taken: for yes or no, whose complement has little precision, and for a class.
const MIN_PROBABILITIES: (f32, f32) = (1e-7, 1e-20);

/// Records to predict.
#[derive(Debug, Default)]
pub struct Records {
    /// The unscaled inputs, in which a missing number is NaN.
    pub(super) inputs: SparseRows,
    /// The number of columns of `inputs`.
    pub(super) width: usize,
    /// The [`shared_scores`] of all records; empty without a shared model.
    pub shared: Vec<f32>,
    /// Whether the inputs include large arrays, as they must in a model without a shared one.
    pub(super) has_large_arrays: bool,
}

/// Records to learn from.
#[derive(Debug, Default)]
pub struct Examples {
    /// Their inputs.
    pub records: Records,
    /// `[records, tasks]`, with NaN for a missing label.
    pub(super) labels: Vec<f32>,
    /// Each record's fold in a cross-validation, from 0.
    pub(super) folds: Vec<usize>,
    /// For each record, whether the shared model is known not to have learned from it.
    pub(super) is_unseen: Vec<bool>,
}

/// Returns the specification with which an agency's own regression reads a table, if it differs from the job's: its texts
/// have more buckets. Both give the same rows.
#[must_use]
pub fn widen(data: &DataSpec) -> Option<DataSpec> {
    let texts = Some(data.words().count()).filter(|texts| *texts > 0)?;
    let spare = MAX_INPUTS.saturating_sub(data.input_width()) / texts;
    let mut wide = data.clone();
    for feature in &mut wide.features {
        if let FeatureSpec::Words { buckets, .. } = feature {
            *buckets = (*buckets as usize + spare).min(BUCKETS) as u32;
        }
    }
    Some(wide)
}

/// Returns a model's outputs `[records, outputs]`. A classifier's are logits, which for classes have the mean 0.
///
/// # Errors
/// If the trainer fails.
pub fn shared_scores(
    trainer: &mut dyn Trainer,
    (parameters, normalisation): (&[f32], &Normalisation),
    data: &DataSpec,
    Source { dataset, rows }: Source<'_>,
) -> Result<Vec<f32>, TrainerError> {
    if data.targets_are_features() {
        let mut network = AppliedNetwork { trainer, parameters, data: dataset, normalisation };
        return network.values(rows, data.input_width(), NetworkValues::Outputs);
    }
    let mut scores = predict(trainer, parameters, dataset, rows, normalisation)?;
    let tasks = data.label.tasks();
    for row in scores.chunks_exact_mut(data.output_width()) {
        tasks.iter().for_each(|task| convert_to_logits(&mut row[task.outputs.clone()]));
    }
    Ok(scores)
}

fn convert_to_logits(probabilities: &mut [f32]) {
    // `clamp` keeps NaN, which the caller reports.
    if let [yes] = probabilities {
        let floored = |probability: f32| probability.clamp(MIN_PROBABILITIES.0, 1.0);
        *yes = (floored(*yes) / floored(1.0 - *yes)).ln();
        return;
    }
    probabilities.iter_mut().for_each(|value| *value = value.clamp(MIN_PROBABILITIES.1, 1.0).ln());
    let mean = probabilities.iter().sum::<f32>() / probabilities.len() as f32;
    probabilities.iter_mut().for_each(|value| *value -= mean);
}

impl Records {
    /// Returns their number.
    #[must_use]
    pub fn len(&self) -> usize {
        self.inputs.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inputs.is_empty()
    }

    /// Appends the inputs of some records, which were read with `data`. Those of a tokenized text are its n-grams, followed
    /// with `uses_encoder` by the features of the trainer's frozen encoder, if it has one.
    ///
    /// # Errors
    /// If the encoder fails.
    pub fn append(
        &mut self,
        (trainer, uses_encoder): (&mut dyn Trainer, bool),
        data: &DataSpec,
        Source { dataset, rows }: Source<'_>,
    ) -> Result<(), TrainerError> {
        let (inputs, unscaled) = (Inputs::from_data(data), Normalisation::identity(0));
        let first_encoded = inputs.width(data);
        let skipped = if self.has_large_arrays { Vec::new() } else { large_arrays(data) };
        let encoded_width = trainer.frozen_encoder().filter(|_| uses_encoder).map(|e| e.width());
        self.width = first_encoded + encoded_width.unwrap_or(0);
        let (mut read, mut encoded) = (SparseRows::default(), Vec::new());
        for part in rows.chunks(MICROBATCH.min(dataset.rows_per_call())) {
            read.clear();
            match data.text {
                Some(_) => inputs.add(trainer, (dataset, part), &unscaled, &mut read)?,
                None => dataset.add_sparse_features(part, &unscaled, &mut read),
            }
            if let Some(encoder) = trainer.frozen_encoder().filter(|_| uses_encoder) {
                encoded =
                    encoder.encode(Rows::new(&dataset.tokens(part), dataset.token_width())?)?;
            }
            let mut encoded = encoded.chunks(encoded_width.unwrap_or(1).max(1));
            for (columns, values) in read.rows() {
                let is_kept = |at: u32| !skipped.iter().any(|array| array.contains(&(at as usize)));
                let own = columns.iter().copied().zip(values.iter().copied());
                let features = encoded.next().unwrap_or_default().iter().copied();
                let encoded = (first_encoded as u32..).zip(features);
                self.inputs.push_entries(own.filter(|entry| is_kept(entry.0)).chain(encoded));
            }
        }
        Ok(())
    }
}

impl Examples {
    /// As [`Records::append`], with the labels.
    ///
    /// # Errors
    /// If the encoder fails.
    pub fn append(
        &mut self,
        encoder: (&mut dyn Trainer, bool),
        data: &DataSpec,
        source: Source<'_>,
        is_unseen: bool,
    ) -> Result<(), TrainerError> {
        self.records.append(encoder, data, source)?;
        // A table that is read for scoring gives an unlisted value of a single yes-or-no label an index above 1.
        let is_binary = data.output_width() == 1;
        let to_known = |label: f32| if is_binary && label > 1.0 { f32::NAN } else { label };
        self.labels.extend(source.dataset.task_labels(source.rows).into_iter().map(to_known));
        self.folds.extend(training_folds(source).into_iter().map(|fold| fold - 1));
        self.is_unseen.resize(self.records.len(), is_unseen);
        Ok(())
    }

    /// Returns the labels `[records, tasks]`, with NaN for a missing one.
    #[must_use]
    pub fn labels(&self) -> &[f32] {
        &self.labels
    }
}

fn large_arrays(data: &DataSpec) -> Vec<Range<usize>> {
    let (mut arrays, mut end) = (Vec::new(), 0);
    for feature in &data.features {
        end += feature.width();
        if feature.is_array() && feature.width() > MAX_ARRAY_ELEMENTS {
            arrays.push(end - feature.width()..end);
        }
    }
    arrays
}
