//! Centralised gradient-boosted trees, the usual baseline for tabular data.
//!
//! These models are for comparison only. Their splits depend directly on the records, so no part of such a model may
//! leave an agency. The method is histogram-based XGBoost (Chen and Guestrin 2016) with row subsampling per tree
//! (Friedman 2002, "Stochastic gradient boosting"). Training is deterministic for a given seed.

mod columns;
mod split;
mod target;
mod tree;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use tributary_job::spec::DataSpec;

use crate::local::Source;
use crate::scoring::evaluation::Evaluation;
use crate::scoring::numeric_targets;
use crate::survival::times::SurvivalTimes;
use crate::trainer::EventLosses;
use columns::{Bins, Column, columns};
pub use target::Target;
use tree::{Tree, TreeBuilder};
use tributary_data::dataset::Dataset;

/// Maximum number of trees per output.
const MAX_TREES: usize = 1000;
/// Hyperparameters for models with one output.
const SINGLE_OUTPUT: Hyperparameters =
    Hyperparameters { learning_rate: 0.1, patience: 20, records_per_tree: 32_768 };
/// Hyperparameters for models with several outputs. Each output has its own trees, so these values trade a little
/// quality for speed.
const MULTI_OUTPUT: Hyperparameters =
    Hyperparameters { learning_rate: 0.3, patience: 10, records_per_tree: 16_384 };
/// Maximum number of features. Wider tables, such as images, train slowly and gain little from trees.
const MAX_COLUMNS: usize = 256;

/// Hyperparameters of boosting.
struct Hyperparameters {
    /// Learning rate, which scales the leaf values.
    learning_rate: f64,
    /// Number of boosting rounds without a lower validation loss after which training stops.
    patience: usize,
    /// Expected number of records sampled per tree.
    records_per_tree: usize,
}

/// The source of the training targets.
#[derive(Debug)]
enum Labels {
    /// The values of the label column.
    Column,
    /// Survival times, with their baseline hazard.
    Times(SurvivalTimes, Vec<f32>),
}

/// A trained model.
#[derive(Debug)]
pub struct BoostedTrees {
    target: Target,
    label_source: Labels,
    columns: Vec<Column>,
    /// Scores before the first tree, one for each output.
    base_scores: Vec<f32>,
    /// The trees. Tree `i` adds to the score of output `i % outputs`.
    trees: Vec<Tree>,
    /// Mean validation loss.
    loss: f64,
}

impl BoostedTrees {
    /// Trains on `training` with early stopping on `validation`, and keeps the trees up to the boosting round with the
    /// lowest validation loss. For a survival target, `intervals` holds the end time of each time interval. Returns
    /// `None` for a text dataset, more than `MAX_COLUMNS` features (as with images), an unsupported [`Target`], or an
    /// empty training or validation set.
    pub fn fit(
        (spec, intervals): (&DataSpec, &[f64]),
        training: &[Source<'_>],
        validation: &[Source<'_>],
        seed: u64,
    ) -> Option<Self> {
        let target = Target::from_spec(spec)?;
        let columns = columns(spec);
        let label_source = match SurvivalTimes::new(intervals) {
            Some(times) => {
                let baseline = times.estimate_baseline(&labels(training));
                Labels::Times(times, baseline)
            }
            None if spec.label.duration.is_some() => return None,
            None => Labels::Column,
        };
        let (labels, validation_labels) =
            (label_source.targets(training), label_source.targets(validation));
        if columns.len() > MAX_COLUMNS || labels.is_empty() || validation_labels.is_empty() {
            return None;
        }
        let (bins, validation_bins) =
            (Bins::from_sources(&columns, training), Bins::from_sources(&columns, validation));
        let offsets = [training, validation].map(|records| label_source.offsets(records));
        let exposure = offsets[0].iter().map(|offset| f64::from(*offset).exp()).sum();
        let (base, outputs) = (target.base_scores(&labels, exposure), target.outputs());
        let (mut scores, mut validation_scores) =
            (initial_scores(&base, &offsets[0]), initial_scores(&base, &offsets[1]));
        let mut model = Self {
            target,
            label_source,
            columns,
            base_scores: base,
            trees: Vec::new(),
            loss: f64::INFINITY,
        };
        let Hyperparameters { learning_rate, patience, records_per_tree } =
            if outputs > 1 { MULTI_OUTPUT } else { SINGLE_OUTPUT };
        let sampling_rate = records_per_tree as f64 / labels.len() as f64;
        let (mut rng, mut best_round) = (ChaCha20Rng::seed_from_u64(seed), 0);
        // `means` holds each record's predictions: its scores after the inverse link function.
        let (mut means, mut gradients) = (Vec::new(), Vec::new());
        for round in 0..=MAX_TREES {
            target.means(&validation_scores, &mut means);
            let loss = target.loss(&means, &validation_labels).filter(|loss| loss.is_finite())?;
            if loss < model.loss {
                (model.loss, best_round) = (loss, round);
            } else if round >= best_round + patience {
                break;
            }
            let mut sampled_rows = sample_rows(labels.len(), sampling_rate, &mut rng);
            target.means(&scores, &mut means);
            for output in 0..outputs {
                target.gradients(&means, &labels, output, &mut gradients);
                let (columns, gradients) = (&model.columns[..], &gradients[..]);
                let tree = Tree::grow(
                    TreeBuilder { columns, bins: &bins, gradients, learning_rate },
                    &mut sampled_rows,
                );
                tree.add_to_scores(&bins, &mut scores, (output, outputs));
                tree.add_to_scores(&validation_bins, &mut validation_scores, (output, outputs));
                model.trees.push(tree);
            }
        }
        model.trees.truncate(best_round * outputs);
        if let Labels::Times(..) = model.label_source {
            // Report the same loss as other survival models, not the Poisson deviance.
            let rows = validation
                .iter()
                .map(|source| model.evaluate_survival(source.dataset, source.rows));
            let evaluations: Vec<Evaluation> = rows.collect();
            let losses = evaluations
                .iter()
                .map(|evaluation| evaluation.log_loss.unwrap_or(0.0) * evaluation.records as f64);
            model.loss = losses.sum::<f64>() / validation_labels.len() as f64;
        }
        Some(model)
    }

    /// Returns the mean validation loss, defined as [`Evaluation::log_loss`].
    pub fn loss(&self) -> f64 {
        self.loss
    }

    /// Evaluates the model on the given rows.
    pub fn evaluate(&self, dataset: &Dataset, rows: &[u32]) -> Evaluation {
        if let Labels::Times(..) = self.label_source {
            return self.evaluate_survival(dataset, rows);
        }
        let (means, outputs) = (self.predict(dataset, rows), self.target.outputs());
        match self.target {
            Target::Binary | Target::Classes(_) => {
                Evaluation::from_probabilities(&means, outputs, &dataset.labels(rows))
            }
            Target::Number | Target::Count => {
                let predictions = means.into_iter().map(f64::from).collect();
                numeric_targets::evaluate_predictions(dataset, rows, predictions)
            }
        }
    }

    /// Returns the predicted probabilities or means, `[rows, outputs]`.
    pub(crate) fn predict(&self, dataset: &Dataset, rows: &[u32]) -> Vec<f32> {
        let (records, mut means) = ([Source { dataset, rows }], Vec::new());
        self.target.means(&self.scores(&records, &self.label_source.offsets(&records)), &mut means);
        means
    }

    /// Evaluates a survival model on the given rows.
    fn evaluate_survival(&self, dataset: &Dataset, rows: &[u32]) -> Evaluation {
        let Labels::Times(times, baseline) = &self.label_source else {
            return Evaluation::default();
        };
        let outputs = self.scores(&[Source { dataset, rows }], &vec![0.0; rows.len()]);
        let (labels, mut total) = (dataset.labels(rows), EventLosses::default());
        for record in outputs.iter().copied().zip(labels.iter().copied()) {
            times.add_loss(baseline, record, &mut total);
        }
        Evaluation::from_event_losses(&total, &outputs, &labels)
    }

    /// Returns the raw scores `[records, outputs]`: the base scores plus each record's offset and all trees' leaf
    /// values.
    fn scores(&self, records: &[Source<'_>], offsets: &[f32]) -> Vec<f32> {
        let mut scores = initial_scores(&self.base_scores, offsets);
        let bins = Bins::from_sources(&self.columns, records);
        let outputs = self.target.outputs();
        for (tree_index, tree) in self.trees.iter().enumerate() {
            tree.add_to_scores(&bins, &mut scores, (tree_index % outputs, outputs));
        }
        scores
    }
}

impl Labels {
    /// Returns the records' labels in the encoding of [`Target`].
    fn targets(&self, sources: &[Source<'_>]) -> Vec<f32> {
        match self {
            Self::Column => labels(sources),
            Self::Times(times, baseline) => {
                // `training_labels` gives two values per record: the event indicator, then the score offset.
                times.training_labels(baseline, &labels(sources)).into_iter().step_by(2).collect()
            }
        }
    }

    /// Returns each record's score offset: the log exposure for counts, or the log of the record's expected number of
    /// events under the baseline hazard for survival times.
    fn offsets(&self, sources: &[Source<'_>]) -> Vec<f32> {
        let exposures = |Source { dataset, rows }: &Source<'_>| match dataset.exposures(rows) {
            Some(all) => all.into_iter().map(|exposure| exposure.ln() as f32).collect(),
            None => vec![0.0; rows.len()],
        };
        match self {
            Self::Column => sources.iter().flat_map(exposures).collect(),
            Self::Times(times, baseline) => times
                .training_labels(baseline, &labels(sources))
                .into_iter()
                .skip(1)
                .step_by(2)
                .collect(),
        }
    }
}

/// Returns a Poisson sample of `count` rows.
fn sample_rows(count: usize, rate: f64, rng: &mut ChaCha20Rng) -> Vec<u32> {
    let mut rows: Vec<u32> = (0..count as u32).collect();
    if rate < 1.0 {
        // A branch on each draw would be mispredicted.
        let mut sampled = 0;
        for row in 0..count as u32 {
            rows[sampled] = row;
            sampled += usize::from(f64::from(rng.next_u32()) < rate * f64::from(u32::MAX));
        }
        rows.truncate(sampled);
    }
    rows
}

/// Returns each record's scores before the first tree: the base scores plus the record's offset.
fn initial_scores(base: &[f32], offsets: &[f32]) -> Vec<f32> {
    offsets.iter().flat_map(|offset| base.iter().map(move |score| score + offset)).collect()
}

fn labels(sources: &[Source<'_>]) -> Vec<f32> {
    sources.iter().flat_map(|source| source.dataset.labels(source.rows)).collect()
}

#[cfg(test)]
mod tests;
