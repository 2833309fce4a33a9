//! Training alone: the best model that some records give without a federation and without privacy.
//!
//! Simulations and an agency's own comparison both use this module. The candidates are a regression, the shared model's own
//! network and boosted trees, and validation records choose among them. No part of such a model may leave an agency.

mod head;
mod inputs;
mod lbfgs;
mod linear;
mod model;
pub mod own;
mod redraw;
mod regression;
mod split;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::Arc;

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
use crate::scoring::gain::p_value;
use crate::scoring::parts::MAX_PARTS;
use crate::trainer::{Trainer, TrainerError};
use head::Head;
use inputs::Inputs;
use linear::{Linear, LinearFits, regression_name};
use model::Predictor;
use own::OwnModel;

pub use model::Model;
pub use split::{ValidationSplit, split};

/// The warning about a language model whose base is the result of a job. No other base can take its place.
pub const FEDERATED_BASE_WARNING: &str = "\"alone\" uses the same base as the shared model, and a job has trained that base, so \
    the gain covers only the later stages. For the whole gain, also compare the base's own job with training alone";

/// Hidden layer widths of the baseline network when the job trains trees and so has no network of its own.
const DEFAULT_HIDDEN_LAYERS: [u32; 1] = [32];

/// Adam's initial learning rate, except for a pretrained language model.
const LEARNING_RATE: f32 = 2e-3;

/// Maximum number of passes in small batches. Validation usually ends the training earlier.
const MAX_PASSES: f64 = 20.0;

/// Another candidate replaces the regression only at this p-value, which corresponds to one standard error. The others have
/// stopped their training where the validation records favour them, so on a small table they often win by chance.
const MAX_P_VALUE: f64 = 1.0 / 6.0;

/// Which models are trained. Only [`Method::Best`] is a fair alternative to joining; the others serve experiments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// A regression, the network and boosted trees, each to convergence.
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
    /// Whether the model's base or tensor file is the result of a job, and must be replaced.
    pub drops_base: bool,
    /// The network's initial parameters, unless they are drawn from the seed or the base is dropped.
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
}

/// A candidate that has not seen the validation records, and its mean loss on them.
type Validated = (Candidate, f64);

impl Task<'_> {
    /// Returns the network that the trainer must compute. It is the job's, or, if the job trains trees, a Cox model for
    /// survival targets and a multilayer perceptron for other targets.
    pub fn network(&self) -> Cow<'_, ModelSpec> {
        match self.model {
            ModelSpec::Trees(trees) if !trees.intervals.is_empty() => {
                Cow::Owned(ModelSpec::Cox(Cox { intervals: trees.intervals.clone() }))
            }
            ModelSpec::Trees(_) => {
                Cow::Owned(ModelSpec::Mlp(Mlp { hidden: DEFAULT_HIDDEN_LAYERS.to_vec() }))
            }
            ModelSpec::Graph(network) if self.drops_base => {
                Cow::Owned(ModelSpec::Graph(redraw::redraw(network)))
            }
            model => Cow::Borrowed(model),
        }
    }

    /// Returns a warning if a base that should be dropped is still used, because nothing can replace it.
    pub fn warning(&self) -> Option<&'static str> {
        (self.lacks_network() && regression_name(self.data).is_none() && !self.fits_each_task())
            .then_some(FEDERATED_BASE_WARNING)
    }

    /// Trains the candidates on `sources` deterministically, and returns them, best first. The sources may have labels that
    /// the job does not list. `trainer` computes the [`Self::network`], and `positions` is as in [`split()`]. A classifier of
    /// words has only [its own regression](own), which needs no trainer, so its data may be [widened](own::widen).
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
        if !self.fits_each_task() {
            return self.train_candidates(trainer, sources, positions, on_step);
        }
        let mut fit = |sources: &[Source<'_>]| {
            let own = OwnModel::fit_alone((&mut *trainer, !self.drops_base), self.data, sources)?;
            let model = own.map(|own| Model::from(Predictor::Own(Box::new(own))));
            Ok::<_, TrainerError>(
                model.map(|model| Candidate { name: "logistic regression", model }),
            )
        };
        let complete = fit(sources)?;
        let is_network_linear = is_linear(self.model) || self.model.text_features().is_some();
        if self.data.has_words()
            || (complete.is_some() && (is_network_linear || self.lacks_network()))
        {
            return Ok(Vec::from_iter(complete));
        }
        let splits = split(sources, positions, self.method);
        let [training, validation] = &split::select(sources, &splits);
        let validated = fit(training)?;
        let mut candidates = self.train_candidates(trainer, sources, positions, on_step)?;
        if let Some((complete, validated)) = complete.zip(validated) {
            let rank = match candidates.first() {
                Some(best) => self.is_beaten(trainer, &validated.model, &best.model, validation)?,
                None => false,
            };
            candidates.insert(rank.into(), complete);
        }
        Ok(candidates)
    }

    /// Whether the regression is the one with an agency's [own] features and tasks.
    fn fits_each_task(&self) -> bool {
        self.method == Method::Best && own::serves_as_alone(self.data)
    }

    /// As [`Self::train`], with the regression on the job's features, which needs a single label.
    fn train_candidates(
        &self,
        trainer: &mut dyn Trainer,
        sources: &[Source<'_>],
        positions: Option<&[Vec<f64>]>,
        on_step: &mut dyn FnMut(&Training),
    ) -> Result<Vec<Candidate>, TrainerError> {
        let splits = split(sources, positions, self.method);
        let listed_splits = split::keep_listed(sources, &splits, self.data);
        let [all, listed] = [&splits, &listed_splits].map(|splits| split::select(sources, splits));
        let normalisation = &exact_normalisation(sources);
        let [all, listed] = [&all, &listed].map(|[training, validation]| Records {
            training,
            validation,
            normalisation,
            is_cyclic: self.method == Method::Cyclic,
        });
        let (network, mut initial) = (self.network(), self.initial_parameters());
        let head = self.find_head(&network, &initial);
        let fits = match self.choose_inputs(head.as_ref(), splits != listed_splits) {
            Some(inputs) => Linear::fit(trainer, inputs, self.data, all)?,
            None => None,
        };
        let (validated, complete) =
            fits.map(|LinearFits { validated, complete }| (validated, Arc::new(complete))).unzip();
        let name = regression_name(self.data).unwrap_or_default();
        let has_listed_rows = listed.training.iter().any(|source| !source.rows.is_empty());
        let is_linear = head.as_ref().map_or(is_linear(&network), |head| head.is_whole_model);
        let (mut rivals, mut regression) = (Vec::new(), None);
        match (&head, validated.as_ref().zip(complete.as_ref())) {
            (Some(head), Some((_, complete))) if is_linear || !has_listed_rows => {
                head.write(&complete.listed_layer(self.data), &mut initial);
                regression = Some(Predictor::Parameters(initial.clone(), normalisation.clone()));
            }
            // A head is fitted before the pretrained layers below it are tuned, because it needs far larger steps than they do.
            (Some(head), Some((validated, _))) => {
                head.write(&validated.listed_layer(self.data), &mut initial);
            }
            (None, Some((_, complete))) => regression = Some(Predictor::Linear(complete.clone())),
            (_, None) => {}
        }
        let is_replaced = (is_linear && regression.is_some())
            || (self.lacks_network() && self.warning().is_none());
        if has_listed_rows && !is_replaced {
            let is_pretrained = head.is_some() && complete.is_some();
            let takes_small_steps = is_pretrained || (self.data.text.is_some() && !is_linear);
            rivals.push(self.train_network(
                trainer,
                listed,
                (initial, takes_small_steps),
                on_step,
            )?);
        }
        rivals.extend(self.train_trees(listed));
        // A NaN loss ranks last.
        rivals.sort_by(|a, b| a.1.total_cmp(&b.1));
        let mut candidates: Vec<Candidate> = rivals.into_iter().map(|rival| rival.0).collect();
        if let Some((regression, validated)) = regression.zip(validated) {
            let validated = Predictor::Linear(Arc::new(validated)).into();
            let rank = match candidates.first() {
                Some(best) => {
                    self.is_beaten(trainer, &validated, &best.model, listed.validation)?.into()
                }
                None => 0,
            };
            candidates.insert(rank, Candidate { name, model: regression.into() });
        }
        let own_codes = complete.filter(|linear| linear.has_own_codes());
        candidates.iter_mut().for_each(|one| one.model.own_codes.clone_from(&own_codes));
        Ok(candidates)
    }

    /// Whether the network cannot be trained without the base that must be dropped.
    fn lacks_network(&self) -> bool {
        self.drops_base && self.model.family().custom_network().is_none()
    }

    fn initial_parameters(&self) -> Vec<f32> {
        if let Some(start) = self.start.filter(|_| !self.drops_base) {
            return start.to_vec();
        }
        let (inputs, outputs) = (self.data.feature_width(), self.data.output_width());
        ParameterLayout::from_model(&self.network(), inputs, outputs).initial_parameters(self.seed)
    }

    /// Returns the network's last layer, if it is to be fitted as a regression.
    fn find_head(&self, network: &ModelSpec, initial: &[f32]) -> Option<Head> {
        let is_pretrained = has_base(network) && !self.drops_base;
        let is_wanted = match self.method {
            Method::Best => !self.lacks_network(),
            Method::Brief => is_pretrained,
            Method::Cyclic => false,
        };
        let head = is_wanted.then(|| Head::find(network, self.data, initial))??;
        (is_pretrained || head.is_whole_model).then_some(head)
    }

    /// Returns what the regression reads, or `None` if none is fitted.
    fn choose_inputs(&self, head: Option<&Head>, has_own_codes: bool) -> Option<Inputs> {
        regression_name(self.data)?;
        if let Some(head) = head {
            return Some(Inputs::Head(head.clone()));
        }
        // On pictures and other arrays, a regression is slow and far worse than a network.
        let is_useful = !self.data.has_arrays() && self.model.image().is_none();
        let is_needed = has_own_codes || self.lacks_network() || is_linear(self.model);
        (self.lacks_network() || (self.method == Method::Best && (is_useful || is_needed)))
            .then(|| Inputs::from_data(self.data))
    }

    fn train_network(
        &self,
        trainer: &mut dyn Trainer,
        mut records: Records<'_>,
        (initial, takes_small_steps): (Vec<f32>, bool),
        on_step: &mut dyn FnMut(&Training),
    ) -> Result<Validated, TrainerError> {
        let model = self.network();
        // Fewer than ten records leave none for validation.
        if records.validation.iter().all(|source| source.rows.is_empty()) {
            records.validation = records.training;
        }
        let schedule: &mut dyn Schedule = if takes_small_steps {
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
        let name = match (model.as_ref(), regression_name(self.data)) {
            (model, Some(name)) if is_linear(model) => name,
            (ModelSpec::Cox(_), _) => "proportional hazards",
            _ => "neural network",
        };
        let model = Predictor::Parameters(parameters, records.normalisation.clone()).into();
        Ok((Candidate { name, model }, loss))
    }

    fn train_trees(&self, records: Records<'_>) -> Option<Validated> {
        // The bins of trees cover values from -1 to 1, which those of a scaled vector can exceed.
        if self.method != Method::Best || self.data.has_vectors() {
            return None;
        }
        let task = (self.data, self.model.family().intervals());
        let trees = BoostedTrees::fit(task, records.training, records.validation, self.seed)?;
        let (loss, model) = (trees.loss(), Predictor::Trees(Box::new(trees)).into());
        Some((Candidate { name: "boosted trees", model }, loss))
    }

    /// Whether the validation records show that a rival has a lower loss than the regression.
    fn is_beaten(
        &self,
        trainer: &mut dyn Trainer,
        regression: &Model,
        rival: &Model,
        validation: &[Source<'_>],
    ) -> Result<bool, TrainerError> {
        let mut differences = Vec::new();
        for source in validation {
            let own = regression.score(trainer, self.data, *source)?;
            let other = rival.score(trainer, self.data, *source)?;
            differences.extend(own.parts.iter().zip(&other.parts).filter_map(|(own, other)| {
                Some((own.log_loss? - other.log_loss?) * own.records as f64)
            }));
        }
        let merge = |first: usize| differences.iter().skip(first).step_by(MAX_PARTS).sum();
        let merged: Vec<f64> = (0..differences.len().min(MAX_PARTS)).map(merge).collect();
        Ok(p_value(&merged) <= MAX_P_VALUE)
    }
}

fn is_linear(model: &ModelSpec) -> bool {
    matches!(model, ModelSpec::Mlp(Mlp { hidden }) if hidden.is_empty())
}

fn has_base(model: &ModelSpec) -> bool {
    model.base_sha256().is_some() || model.base_files().is_some()
}

/// Computes the feature normalisation from the noise-free means and variances of the pooled datasets.
pub fn exact_normalisation(sources: &[Source<'_>]) -> Normalisation {
    let mut sums: Vec<f64> = Vec::new();
    for Source { dataset, rows } in sources {
        let dataset_sums = dataset.statistics_contribution(rows);
        sums.resize(dataset_sums.len(), 0.0);
        sums.iter_mut().zip(dataset_sums).for_each(|(sum, v)| *sum += v);
    }
    Normalisation::from_sums(&sums, Noise::InSums(0.0))
}
