//! The `[training]` section: rounds, the server's optimiser, and local training at the agencies.
//!
//! This module holds only the settings and their limits. The arithmetic is in `tributary_job::model::state` and in the node.

pub(super) mod agency_weight;
pub(super) mod algorithm;
pub mod calibration;
pub mod centring_rounds;
pub mod personal;
pub(super) mod pretrained;
mod recount;
pub mod scaffold;
pub mod server_rule;
pub(super) mod strategy;
pub mod tail_rounds;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::server_rule::ServerRule;
use self::strategy::StrategySpec;
use super::{ErrorCollector, SpecError};
use crate::serde_defaults::{is_default, number};

/// Rounds, and the server's optimiser, which is applied to the summed, clipped, noised gradients.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TrainingSpec {
    /// A named algorithm: `fedsgd`, `fedavg`, `fedprox`, `scaffold`, `fedavgm`, `fedadagrad`, `fedadam`, `fedyogi` or
    /// `own-intercept`. It stands for `exact_mean` and for that algorithm's `local`, `server`, `optimiser`, `momentum` and
    /// `learning_rate`. Settings that the file states override these.
    // A parsed job never has it, because the parser first replaces it by those settings.
    #[serde(skip_serializing, deserialize_with = "refuse_unexpanded")]
    #[schemars(!skip_serializing)]
    pub algorithm: Option<String>,
    /// Number of training rounds, each with one secure sum. The default depends on the model, epsilon and the declared
    /// records. With 0 and an `[evaluation]`, the job only evaluates its initial model.
    #[schemars(default = "no_schema_default")]
    pub rounds: u32,
    /// Number of final rounds, included in `rounds`, that recalibrate the model instead of training it. They fit a
    /// scale and a shift of its scores, so that predicted probabilities or values are correct on average, and have the
    /// same privacy cost as other rounds. The default is `rounds / 8`, clamped to between 3 and 12, in a private job
    /// that has a label and at least 12 rounds, and uses neither
    /// fairness attribution nor the tree method `random`. Otherwise the default is 0.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(default = "no_schema_default")]
    pub calibration_rounds: u32,
    /// Number of rounds, included in `rounds`, that measure what clipping removes from a numeric or count label. They
    /// precede the calibration rounds, and the result warns if the predictions are not means. Centred trees have as
    /// many such rounds again, after which they widen their clip. The default is 2 in a private job with at least 16
    /// rounds besides the calibration rounds, and 1 with at least 8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tail_rounds: Option<u32>,
    /// Number of first rounds, included in `rounds`, that measure the mean embedding of a private classifier on a
    /// frozen encoder or on a column of vectors. Later rounds subtract it before clipping, so that noise harms the
    /// model less. The default is 4 % of the rounds, in a job that has at least 12 rounds
    /// besides the calibration rounds. With early
    /// stopping it is less than `evaluation.every`. 0 turns it off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub centring_rounds: Option<u32>,
    /// Whether every training round also counts the usable records, so that the job is held if their total collapses.
    /// It adds at most 2 % to the noise, and has no effect in the modes `none` and `silo`. It is the default if the job
    /// has at least 20 rounds and omits a derived setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recount: Option<bool>,
    /// Whether the row account of a job on texts or pictures counts the files that agencies cannot use. It is on
    /// by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count_unusable_files: Option<bool>,
    /// With `data.label.targets`: whether the row account counts rows without any label and unreadable lists of codes, a job
    /// with a `min_weight_share` is held while no agency that offers a target takes part, and its results warn of targets
    /// whose agencies were missing. It is on by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_for_targets: Option<bool>,
    /// Learning rate of the first round. The default depends on the model, epsilon and the declared records. If the job
    /// has neither `server` nor `local`, the optimiser, momentum and final learning rate also get derived defaults.
    #[schemars(default = "no_schema_default")]
    pub learning_rate: f32,
    /// Learning rate of the last training round before any calibration rounds. The rate changes linearly from
    /// `learning_rate` to this value. Without a derived default, it equals `learning_rate`.
    pub final_learning_rate: Option<f32>,
    /// For a custom network: the first learning rate of all tensors outside `new_layers`. It falls in proportion to
    /// `learning_rate`. With Adam, a network with both pretrained and new layers gets at most 0.3
    /// times the default rate for random weights, and less if it is deep or has much noise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pretrained_learning_rate: Option<f32>,
    /// The tensors that keep `learning_rate` beside a `pretrained_learning_rate`, selected as in `personal`. With
    /// Adam, the default is those that do not start from trained values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_layers: Option<Vec<String>>,
    /// Heavy-ball momentum in `[0, 1)`. With Adam, this is the decay rate of the first moment (beta1).
    pub momentum: f32,
    /// Decoupled weight decay (Loshchilov and Hutter 2019): each training round first multiplies all parameters by
    /// `1 - learning_rate * weight_decay`. A fine-tuned tensor decays towards its base. It has no privacy cost, and
    /// does not apply to trees.
    #[serde(skip_serializing_if = "is_default")]
    pub weight_decay: f32,
    /// Soft thresholding, as in regularised dual averaging (Xiao 2010): a parameter stays at its initial value until
    /// its steps add up to more than this amount, and then moves by the excess. That removes the noise from the weights
    /// of rare words at no privacy cost. It needs the optimiser `sgd`. The default of a private linear classifier on
    /// words is 1.5 times the noise that a weight accumulates, and otherwise 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shrinkage: Option<f32>,
    /// The server's optimiser. Without a derived default, it is `sgd`.
    #[serde(alias = "optimizer", skip_serializing_if = "is_default")]
    pub optimiser: OptimiserKind,
    /// An adaptive server optimiser (FedAdagrad, FedAdam or FedYogi; Reddi et al. 2021), used instead of `optimiser`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerRule>,
    /// Seed of the initial model.
    pub seed: u64,
    /// Local training between rounds. Agencies then send a model update instead of one gradient. Required in mode
    /// `silo`, optional in mode `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local: Option<LocalSpec>,
    /// How the agencies' model updates are averaged. `records` needs `local` and mode `none`, without `local.scaffold`
    /// or adaptive clipping, and is then the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weighting: Option<Weighting>,
    /// For a language model: an agency that declares more records than this counts only as much as one with this many.
    /// It draws a correspondingly smaller sample from all of them in each round, and adds the usual noise. The tuning
    /// recipe sets a default for documents, which a value above every declared count turns off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_agency_weight: Option<u64>,
    /// The share of the agencies' total weight that a round needs, from 0 to 1. The aggregator holds the job while less
    /// is available. An agency's weight is its declared records, up to `max_agency_weight`, or equal for all if model
    /// updates are averaged equally. The default is two thirds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_weight_share: Option<f64>,
    /// Personalised tensors, which each agency trains locally and never sends. Select them by name, by layer
    /// (`"layers.1"`) or with the wildcard `*` (`"*norm*"`). Typical choices are the last layer (FedPer, Arivazhagan et
    /// al. 2019, "Federated learning with personalization layers") and the normalisation layers (FedBN, Li et al. 2021,
    /// "FedBN: Federated learning on non-IID features via local batch normalization"). They are initialised from
    /// `seed`, and are excluded from the sums and the released model. Needs `local`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub personal: Vec<String>,
    /// Whether each step uses the exact mean over the agencies that answered, as published algorithms do. Otherwise the sum is
    /// divided as if all had answered. Without noise, each number is then sent in 8 bytes, so that nothing is visibly rounded
    /// and nothing needs to be clipped. Such a job gets no learning-rate schedule, calibration, centring, shrinkage or adaptive
    /// clipping unless it states them. Its default clip norm with noise is 1.
    #[serde(skip_serializing_if = "is_default")]
    pub exact_mean: bool,
    /// The Python strategy of a simulation. `tributary.fit` and `tributary.sweep` set it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub strategy: Option<StrategySpec>,
}

/// Refuses `training.algorithm` in a job that did not come from a job file, where nothing would apply its preset.
fn refuse_unexpanded<'de, D: serde::Deserializer<'de>>(_: D) -> Result<Option<String>, D::Error> {
    Err(serde::de::Error::custom("training.algorithm is allowed only in a job file"))
}

/// The weight of an agency's model update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Weighting {
    /// In proportion to the agency's declared records, as in FedAvg (McMahan et al. 2017, Algorithm 1).
    Records,
    /// The same for all agencies.
    Equal,
}

/// An update rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OptimiserKind {
    /// Heavy-ball SGD.
    #[default]
    Sgd,
    /// Adam (Kingma and Ba 2015, Algorithm 1). As the server's optimiser, it is applied to the agencies' mean gradient
    /// or model update, which is FedAdam (Reddi et al. 2021, "Adaptive federated optimization", Algorithm 2) with bias
    /// correction.
    Adam,
}

/// Local training: SGD over shuffled minibatches (McMahan et al. 2017, "Communication-efficient
/// learning of deep networks from decentralized data", Algorithm 1).
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LocalSpec {
    /// Passes over the agency's records in a round; 1 by default.
    #[serde(default = "number::<1>")]
    pub epochs: u32,
    /// The minibatches that every agency takes in a round, whatever its size. It replaces `epochs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steps: Option<u32>,
    /// Number of records per minibatch.
    pub batch_size: u32,
    /// The local learning rate. The server's learning rate then multiplies the mean model update.
    pub learning_rate: f32,
    /// Heavy-ball momentum in `[0, 1)`. It cannot be used with the local optimiser Adam, which has the fixed decay
    /// rates beta1 = 0.9 and beta2 = 0.999.
    #[serde(default)]
    pub momentum: f32,
    /// The local optimiser; `sgd` by default. Its state is reset in every round.
    #[serde(default, alias = "optimizer", skip_serializing_if = "is_default")]
    pub optimiser: OptimiserKind,
    /// Decay factor of the local learning rate, in `(0, 1]`; 1 by default. Training round r, counted from 0, uses the
    /// rate `learning_rate * decay^r`.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub decay: f32,
    /// FedProx (Li et al. 2020, "Federated optimization in heterogeneous networks", Algorithm 2): the coefficient mu of
    /// the penalty `(mu / 2) * |w - w_shared|^2`, which keeps an agency's model close to the shared one. The default,
    /// 0, gives plain federated averaging (FedAvg).
    #[serde(default, skip_serializing_if = "is_default")]
    pub proximal: f32,
    /// Whether to use SCAFFOLD (Karimireddy et al. 2020, "SCAFFOLD: Stochastic controlled averaging for federated
    /// learning", Algorithm 1, option II). Each agency corrects its steps with a control variate, an estimate of its
    /// own mean gradient. All agencies take the same number of steps: by default, those of `epochs` passes over the
    /// mean number of records per agency. Requires mode `none`, and plain SGD at the agencies and the server.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scaffold: bool,
}

fn one() -> f32 {
    1.0
}

fn is_one(value: &f32) -> bool {
    *value == 1.0
}

impl TrainingSpec {
    /// Whether the server's optimiser keeps a second-moment vector, which is as long as the model and is part of the
    /// model state after every round.
    pub fn has_second_moment(&self) -> bool {
        self.server.is_some() || self.optimiser == OptimiserKind::Adam
    }

    /// Whether the model state has a vector beside the parameters and their momentum: a second moment, or the steps before
    /// their shrinkage.
    pub fn has_third_vector(&self) -> bool {
        self.has_second_moment() || self.shrinkage.is_some_and(|threshold| threshold > 0.0)
    }

    /// Returns the weight, at most 1, of the model update of an agency that declares `records`. `max_records` is the
    /// largest count that any agency declares.
    #[must_use]
    pub fn update_weight(&self, records: u64, max_records: u64) -> f64 {
        match self.weighting {
            Some(Weighting::Records) => records as f64 / max_records.max(1) as f64,
            Some(Weighting::Equal) | None => 1.0,
        }
    }

    /// Returns the number of training rounds before the final tail rounds and the calibration rounds.
    pub fn fitting_rounds(&self) -> u32 {
        self.rounds.saturating_sub(self.calibration_rounds).saturating_sub(self.tail_round_count())
    }

    /// Returns the number of rounds of each measurement of the label's tails.
    pub fn tail_round_count(&self) -> u32 {
        self.tail_rounds.unwrap_or(0)
    }

    /// Returns the learning rate of a training round counted from 0. It is interpolated linearly with only `+ - * /`,
    /// so all parties compute the same bits.
    pub fn learning_rate_at(&self, round: u32) -> f32 {
        let last = self.final_learning_rate.unwrap_or(self.learning_rate);
        let rounds = self.fitting_rounds();
        if rounds <= 1 {
            return self.learning_rate;
        }
        let progress = round.min(rounds - 1) as f32 / (rounds - 1) as f32;
        self.learning_rate + (last - self.learning_rate) * progress
    }

    pub(super) fn validate(&self) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        let is_round_count_valid = (1..=100_000).contains(&self.rounds);
        errors.require(is_round_count_valid, "training.rounds", "must be between 1 and 100,000");
        let text = "must be finite and positive";
        errors.require(is_valid_learning_rate(self.learning_rate), "training.learning_rate", text);
        let is_final_rate_valid = self.final_learning_rate.is_none_or(is_valid_learning_rate);
        errors.require(is_final_rate_valid, "training.final_learning_rate", text);
        let momentum = (0.0..1.0).contains(&self.momentum);
        errors.require(momentum, "training.momentum", "must be in [0, 1)");
        let largest_rate = self.learning_rate.max(self.final_learning_rate.unwrap_or(0.0));
        let is_decay_valid = self.weight_decay == 0.0
            || (self.weight_decay > 0.0 && self.weight_decay * largest_rate < 1.0);
        let text = "must be at least 0, and below 1 divided by the learning rate";
        errors.require(is_decay_valid, "training.weight_decay", text);
        if let Some(threshold) = self.shrinkage.filter(|threshold| *threshold != 0.0) {
            let is_plain = !self.has_second_moment() && self.local.is_none();
            let text =
                "must be finite and at least 0, and needs the optimiser sgd without training.local";
            errors.require(
                is_valid_learning_rate(threshold) && is_plain,
                "training.shrinkage",
                text,
            );
        }
        if let Some(rule) = &self.server {
            errors.check(rule.validate().map_err(|error| error.within("training.server")));
            let text = "is replaced by training.server.beta1: remove training.momentum";
            errors.require(self.momentum == 0.0, "training.momentum", text);
            let text = "is replaced by training.server: remove training.optimiser";
            errors.require(self.optimiser == OptimiserKind::Sgd, "training.optimiser", text);
        }
        errors.check(self.local.as_ref().map_or(Ok(()), LocalSpec::validate));
        errors.into_result()
    }
}

fn is_valid_learning_rate(rate: f32) -> bool {
    rate.is_finite() && rate > 0.0
}

impl LocalSpec {
    /// Checks the range of each setting.
    ///
    /// # Errors
    /// With every setting that is out of range.
    pub fn validate(&self) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        let momentum_fits_optimiser = self.optimiser != OptimiserKind::Adam || self.momentum == 0.0;
        for (field, is_valid, bounds) in [
            ("epochs", (1..=1000).contains(&self.epochs), "must be between 1 and 1000"),
            (
                "steps",
                self.steps.is_none_or(|steps| (1..=1_000_000).contains(&steps)),
                "must be between 1 and 1,000,000",
            ),
            (
                "batch_size",
                (1..=1_048_576).contains(&self.batch_size),
                "must be between 1 and 1,048,576",
            ),
            (
                "learning_rate",
                is_valid_learning_rate(self.learning_rate),
                "must be finite and positive",
            ),
            ("momentum", (0.0..1.0).contains(&self.momentum), "must be in [0, 1)"),
            (
                "momentum",
                momentum_fits_optimiser,
                "does not apply to the adam optimiser: remove this setting",
            ),
            ("decay", self.decay > 0.0 && self.decay <= 1.0, "must be in (0, 1]"),
            ("proximal", (0.0..=1e6).contains(&self.proximal), "must be between 0 and 1e6"),
        ] {
            errors.require(is_valid, &format!("training.local.{field}"), bounds);
        }
        errors.into_result()
    }
}

impl LocalSpec {
    /// Returns the passes that a round begins over this many records. A policy limits those over its own declared records.
    #[must_use]
    pub fn passes_over(&self, records: u64) -> u32 {
        match (self.steps, records.div_ceil(self.batch_size.max(1).into())) {
            (None, _) => self.epochs,
            (Some(_), 0) => 0,
            (Some(steps), batches) => u64::from(steps).div_ceil(batches) as u32,
        }
    }

    /// Learning rate at the agency in a 0-based training round.
    pub fn learning_rate_at(&self, round: u32) -> f32 {
        let exponent = i32::try_from(round).unwrap_or(i32::MAX);
        self.learning_rate * self.decay.powi(exponent)
    }
}

/// Returns `None` as the schema default of a setting whose default is derived, so that the settings reference shows no
/// fixed default.
pub(super) fn no_schema_default() -> Option<u32> {
    None
}
