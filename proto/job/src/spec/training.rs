//! How a job trains: rounds, the server's optimiser, and training at the agency between two rounds.
//!
//! Numbers and their bounds only; the arithmetic is in [`crate::model::state`] and at the agency.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Mistakes, SpecError};
use crate::model::server_rule::ServerRule;
use crate::serde_defaults::is_default;

/// Rounds, and the server's optimiser on the summed, clipped, noised gradients.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TrainingSpec {
    /// Number of training rounds, each with one secure sum. The default depends on the model, epsilon and the declared
    /// records.
    #[schemars(default = "follows")]
    pub rounds: u32,
    /// How many of the last `rounds` fit a scale and a shift of the model's scores instead of training, so that its
    /// probabilities or amounts are right on average. They cost what any round costs. The default is an eighth of the
    /// rounds (3 to 12) in a private job with a label that leaves `privacy.clip_norm` out, and otherwise 0. Needs
    /// manifest version 13.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(default = "follows")]
    pub calibration_rounds: u32,
    /// Learning rate of the first round. The default depends on the model, epsilon and the declared records. If the job
    /// sets no optimiser setting at all, the optimiser is chosen in the same way.
    #[schemars(default = "follows")]
    pub learning_rate: f32,
    /// Learning rate of the last round; linear in between. Defaults to `learning_rate`.
    pub final_learning_rate: Option<f32>,
    /// Heavy-ball momentum in `[0, 1)`; with Adam the decay of the first moment.
    pub momentum: f32,
    /// The server's optimiser; `sgd` by default.
    #[serde(alias = "optimizer", skip_serializing_if = "is_default")]
    pub optimiser: OptimiserKind,
    /// An adaptive step at the server by Reddi et al.; without it the rule is `optimiser`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerRule>,
    /// Seed of the initial model.
    pub seed: u64,
    /// Local training between rounds. Agencies then send a model update instead of one gradient. Required in mode
    /// `silo`, optional in mode `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local: Option<LocalSpec>,
    /// Tensors that every agency keeps for itself, by name, by layer (`"layers.1"`) or with `*` for any
    /// characters (`"*norm*"`): the last layer (FedPer, Arivazhagan et al. 2019, "Federated learning with
    /// personalization layers"), normalisations (FedBN, Li et al. 2021, "FedBN: Federated learning on
    /// non-IID features via local batch normalization"), or others. They are initialised from `seed`, are trained
    /// at the agency and never leave it: vectors, sums and the released model have the other tensors
    /// alone. Needs `local`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub personal: Vec<String>,
}

/// An update rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OptimiserKind {
    /// Heavy-ball SGD.
    #[default]
    Sgd,
    /// Adam (Kingma and Ba 2015, Algorithm 1). At the server, on the mean of what agencies sent:
    /// FedAdam (Reddi et al. 2021, "Adaptive federated optimization", Algorithm 2) with bias
    /// correction.
    Adam,
}

/// Local training: SGD over shuffled minibatches (McMahan et al. 2017, "Communication-efficient
/// learning of deep networks from decentralized data", Algorithm 1).
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LocalSpec {
    /// Passes over the agency's records in a round.
    pub epochs: u32,
    /// Number of records per minibatch.
    pub batch_size: u32,
    /// Learning rate at the agency; the server's multiplies the mean change.
    pub learning_rate: f32,
    /// Heavy-ball momentum in `[0, 1)`; not with Adam, whose decays are 0.9 and 0.999.
    #[serde(default)]
    pub momentum: f32,
    /// The local optimiser; `sgd` by default. Its state is reset in every round.
    #[serde(default, alias = "optimizer", skip_serializing_if = "is_default")]
    pub optimiser: OptimiserKind,
    /// Training round r (from 0) trains at `learning_rate * decay^r`; in `(0, 1]`, 1 if left
    /// out.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub decay: f32,
    /// FedProx (Li et al. 2020, "Federated optimization in heterogeneous networks", Algorithm 2): mu of
    /// the term `mu / 2 |w - w_shared|^2` that ties an agency's model to the shared one. 0, if left
    /// out, is FedAvg.
    #[serde(default, skip_serializing_if = "is_default")]
    pub proximal: f32,
    /// SCAFFOLD (Karimireddy et al. 2020, "SCAFFOLD: Stochastic controlled averaging for federated
    /// learning", Algorithm 1, option II): every agency keeps an estimate of its own mean gradient, its
    /// control variate, and corrects its steps by it. All agencies take equally many steps: those of
    /// `epochs` passes over as many records as an agency has on average. In mode `none` alone, and with
    /// plain steps at the agencies and at the server.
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
    /// Whether the server's rule has a second moment, which is as long as the model and part of every state.
    pub fn has_second_moment(&self) -> bool {
        self.server.is_some() || self.optimiser == OptimiserKind::Adam
    }

    /// Rounds that train: all but those that calibrate.
    pub fn fitting_rounds(&self) -> u32 {
        self.rounds.saturating_sub(self.calibration_rounds)
    }

    /// Learning rate of a 0-based training round; linear from first to last, `+ - * /` only.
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
        let mut mistakes = Mistakes::default();
        let rounds = (1..=100_000).contains(&self.rounds);
        mistakes.require(rounds, "training.rounds", "between 1 and 100,000");
        let text = "must be finite and positive";
        mistakes.require(is_rate(self.learning_rate), "training.learning_rate", text);
        let last = self.final_learning_rate.is_none_or(is_rate);
        mistakes.require(last, "training.final_learning_rate", text);
        let momentum = (0.0..1.0).contains(&self.momentum);
        mistakes.require(momentum, "training.momentum", "must be in [0, 1)");
        if let Some(rule) = &self.server {
            mistakes.check(rule.validate().map_err(|error| error.within("training.server")));
            let text = "training.server has beta1 instead: leave it out";
            mistakes.require(self.momentum == 0.0, "training.momentum", text);
            let text = "training.server takes its place: leave it out";
            mistakes.require(self.optimiser == OptimiserKind::Sgd, "training.optimiser", text);
        }
        mistakes.check(self.local.as_ref().map_or(Ok(()), LocalSpec::validate));
        mistakes.into_result()
    }
}

fn is_rate(rate: f32) -> bool {
    rate.is_finite() && rate > 0.0
}

impl LocalSpec {
    pub(super) fn validate(&self) -> Result<(), SpecError> {
        let mut mistakes = Mistakes::default();
        let momentum_fits_optimiser = self.optimiser != OptimiserKind::Adam || self.momentum == 0.0;
        for (field, is_valid, bounds) in [
            ("epochs", (1..=1000).contains(&self.epochs), "between 1 and 1000"),
            ("batch_size", (1..=1_048_576).contains(&self.batch_size), "between 1 and 1,048,576"),
            ("learning_rate", is_rate(self.learning_rate), "must be finite and positive"),
            ("momentum", (0.0..1.0).contains(&self.momentum), "must be in [0, 1)"),
            ("momentum", momentum_fits_optimiser, "has no meaning with adam: leave it out"),
            ("decay", self.decay > 0.0 && self.decay <= 1.0, "must be in (0, 1]"),
            ("proximal", (0.0..=1e6).contains(&self.proximal), "must be between 0 and 1e6"),
        ] {
            mistakes.require(is_valid, &format!("training.local.{field}"), bounds);
        }
        mistakes.into_result()
    }
}

impl LocalSpec {
    /// Learning rate at the agency in a 0-based training round.
    pub fn learning_rate_at(&self, round: u32) -> f32 {
        let exponent = i32::try_from(round).unwrap_or(i32::MAX);
        self.learning_rate * self.decay.powi(exponent)
    }
}

/// The schema default of derived settings, so that the settings reference shows none.
pub(super) fn follows() -> Option<u32> {
    None
}
