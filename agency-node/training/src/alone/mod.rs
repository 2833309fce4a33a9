//! Training alone: the best model that some records give without a federation and without privacy.
//!
//! Simulations and an agency's own comparison both use this module. The candidates are the shared model's own network and
//! boosted trees, and validation records choose between them. No part of such a model may leave an agency.

mod head;
mod lbfgs;
mod regression;
mod split;

use std::borrow::Cow;

use tributary_job::family::{Cox, Mlp};
use tributary_job::model::state::Noise;
use tributary_job::spec::recipe::local_learning_rate;
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_job::{Normalisation, ParameterLayout};

use crate::boosting::BoostedTrees;
use crate::local::Source;
use crate::local::validated::{
    self, AveragedSteps, Records, Schedule, Settings, Training, WholePasses,
};
use crate::scoring::classes::{Decision, decide};
use crate::scoring::evaluation::{Evaluation, evaluate, predict};
use crate::trainer::{Trainer, TrainerError};
use head::Head;

pub use split::{ValidationSplit, split};

/// Hidden layer widths of the baseline network when the job trains trees and so has no network of its own.
const DEFAULT_HIDDEN_LAYERS: [u32; 1] = [32];

/// Adam's initial learning rate, except for a pretrained language model.
const LEARNING_RATE: f32 = 2e-3;

/// Maximum number of passes in small batches. Validation usually ends the training earlier.
const MAX_PASSES: f64 = 20.0;

/// Which models are trained. Only [`Method::Best`] is a fair alternative to joining; the others serve experiments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// The network and boosted trees, each to convergence.
    Best,
    /// Only the network, and on a table only for a few passes.
    Brief,
    /// As [`Method::Brief`], but each pass visits the sources in turn.
    Cyclic,
}

/// What is trained.
#[derive(Debug, Clone, Copy)]
pub struct Task<'a> {
    /// The shared model.
    pub model: &'a ModelSpec,
    /// Its data.
    pub data: &'a DataSpec,
    /// The network's initial parameters, unless they are drawn from the seed.
    pub start: Option<&'a [f32]>,
    /// The seed of all random choices.
    pub seed: u64,
    /// The candidates.
    pub method: Method,
}

/// A trained candidate.
#[derive(Debug)]
pub struct Candidate {
    /// Display name of the model family.
    pub name: &'static str,
    /// The model.
    pub model: Model,
    /// Mean validation loss, by which candidates are ranked.
    loss: f64,
}

/// A model that can be scored.
#[derive(Debug)]
pub enum Model {
    /// The parameters for a trainer, and the standardisation of its features.
    Parameters(Vec<f32>, Normalisation),
    /// Boosted trees, which need no trainer.
    Trees(Box<BoostedTrees>),
}

impl Model {
    /// Returns the metrics on some records and, for a classifier, its decision on each.
    ///
    /// # Errors
    /// As [`evaluate`].
    pub fn score(
        &self,
        trainer: &mut dyn Trainer,
        data: &DataSpec,
        Source { dataset, rows }: Source<'_>,
    ) -> Result<(Evaluation, Vec<Decision>), TrainerError> {
        if data.class_count().is_none() {
            let evaluation = match self {
                Self::Parameters(values, norm) => evaluate(trainer, values, dataset, rows, norm)?,
                Self::Trees(trees) => trees.evaluate(dataset, rows),
            };
            return Ok((evaluation, Vec::new()));
        }
        let probabilities = match self {
            Self::Parameters(values, norm) => predict(trainer, values, dataset, rows, norm)?,
            Self::Trees(trees) => trees.predict(dataset, rows),
        };
        let (outputs, labels) = (data.output_width(), dataset.labels(rows));
        Ok((
            Evaluation::from_probabilities(&probabilities, outputs, &labels),
            decide(&probabilities, outputs, &labels),
        ))
    }
}

impl Task<'_> {
    /// Trains the candidates on `sources` deterministically, and returns them, best first. `trainer` computes the
    /// [`network`], and `positions` is as in [`split()`].
    ///
    /// # Errors
    /// If the trainer fails.
    pub fn train(
        &self,
        trainer: &mut dyn Trainer,
        sources: &[Source<'_>],
        positions: Option<&[Vec<f64>]>,
        on_step: &mut dyn FnMut(&Training),
    ) -> Result<Vec<Candidate>, TrainerError> {
        let splits = split(sources, positions, self.method);
        let (mut training, mut validation) = (Vec::new(), Vec::new());
        for (Source { dataset, .. }, (training_rows, validation_rows)) in
            sources.iter().zip(&splits)
        {
            training.push(Source { dataset, rows: training_rows });
            validation.push(Source { dataset, rows: validation_rows });
        }
        let normalisation = &exact_normalisation(sources);
        let records = Records {
            training: &training,
            validation: &validation,
            normalisation,
            is_cyclic: self.method == Method::Cyclic,
        };
        let mut candidates = vec![self.train_network(trainer, records, on_step)?];
        // The bins of trees cover values from -1 to 1, which those of a scaled vector can exceed.
        if self.method == Method::Best && !self.data.has_vectors() {
            let task = (self.data, self.model.family().intervals());
            let trees = BoostedTrees::fit(task, &training, &validation, self.seed);
            candidates.extend(trees.map(|trees| Candidate {
                name: "boosted trees",
                loss: trees.loss(),
                model: Model::Trees(Box::new(trees)),
            }));
        }
        // A NaN loss ranks last.
        candidates.sort_by(|a, b| a.loss.total_cmp(&b.loss));
        Ok(candidates)
    }

    fn train_network(
        &self,
        trainer: &mut dyn Trainer,
        mut records: Records<'_>,
        on_step: &mut dyn FnMut(&Training),
    ) -> Result<Candidate, TrainerError> {
        let (model, normalisation) = (network(self.model), records.normalisation.clone());
        let layout =
            ParameterLayout::from_model(&model, self.data.input_width(), self.data.output_width());
        let mut initial =
            self.start.map_or_else(|| layout.initial_parameters(self.seed), <[f32]>::to_vec);
        // A head is fitted before the pretrained layers below it are tuned, because it needs far larger steps than they do.
        let is_head_first = self.method == Method::Best || (has_base(&model) && !records.is_cyclic);
        let (mut is_head_fitted, mut is_linear) = (false, false);
        if let Some(head) = Head::find(&model, self.data, layout.total()).filter(|_| is_head_first)
        {
            let loss = head.fit(trainer, records, &mut initial)?;
            if let Some(loss) = loss.filter(|_| head.is_whole_model) {
                return Ok(Candidate {
                    name: "logistic regression",
                    model: Model::Parameters(initial, normalisation),
                    loss,
                });
            }
            (is_head_fitted, is_linear) = (loss.is_some(), head.is_whole_model);
        }
        // Fewer than ten records leave none for validation.
        if records.validation.iter().all(|source| source.rows.is_empty()) {
            records.validation = records.training;
        }
        let schedule: &mut dyn Schedule =
            if is_head_fitted || (self.data.text.is_some() && !is_linear) {
                let learning_rate = if model.tunes_language_model() {
                    local_learning_rate(&model)
                } else {
                    LEARNING_RATE
                };
                &mut AveragedSteps::new(
                    records,
                    &initial,
                    &Settings { learning_rate, max_passes: MAX_PASSES, seed: self.seed },
                )
            } else {
                &mut WholePasses::new(records, &initial, self.method != Method::Best)
            };
        let Training { parameters, loss, .. } =
            validated::train(trainer, records, initial, schedule, on_step)?;
        Ok(Candidate {
            name: display_name(&model),
            model: Model::Parameters(parameters, normalisation),
            loss,
        })
    }
}

/// Returns the job's network, or, if the job trains trees, a Cox model for survival targets and a multilayer perceptron
/// for other targets.
pub fn network(model: &ModelSpec) -> Cow<'_, ModelSpec> {
    match model {
        ModelSpec::Trees(trees) if !trees.intervals.is_empty() => {
            Cow::Owned(ModelSpec::Cox(Cox { intervals: trees.intervals.clone() }))
        }
        ModelSpec::Trees(_) => {
            Cow::Owned(ModelSpec::Mlp(Mlp { hidden: DEFAULT_HIDDEN_LAYERS.to_vec() }))
        }
        _ => Cow::Borrowed(model),
    }
}

/// Returns the display name of a baseline network.
fn display_name(model: &ModelSpec) -> &'static str {
    match model {
        ModelSpec::Mlp(Mlp { hidden }) if hidden.is_empty() => "logistic regression",
        ModelSpec::Cox(_) => "proportional hazards",
        _ => "neural network",
    }
}

fn has_base(model: &ModelSpec) -> bool {
    model.base_sha256().is_some() || model.base_files().is_some()
}

/// Computes the feature normalisation from the noise-free means and variances of the pooled datasets.
fn exact_normalisation(sources: &[Source<'_>]) -> Normalisation {
    let mut sums: Vec<f64> = Vec::new();
    for Source { dataset, rows } in sources {
        let dataset_sums = dataset.statistics_contribution(rows);
        sums.resize(dataset_sums.len(), 0.0);
        sums.iter_mut().zip(dataset_sums).for_each(|(sum, v)| *sum += v);
    }
    Normalisation::from_sums(&sums, Noise::InSums(0.0))
}
