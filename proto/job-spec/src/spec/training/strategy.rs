//! `training.strategy`: marks a simulated job in which a researcher's Python object replaces parts of each round.
//!
//! The job holds only the object's name and the list of its methods, never code. This module decides with which privacy
//! modes and algorithms each method can be combined. The simulator calls the methods.

use serde::{Deserialize, Serialize};

use super::{OptimiserKind, Weighting};
use crate::family::layout::MAX_PARAMETERS;
use crate::serde_defaults::is_default;
use crate::spec::{JobSpec, PrivacyMode, SpecError, check_line, require};

const FIELD: &str = "training.strategy";

/// Maximum characters in a strategy's name.
const MAX_NAME_CHARS: usize = 64;

/// The name of a strategy, and which methods it has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StrategySpec {
    /// The name in results.
    pub name: String,
    /// Whether it replaces each agency's local training.
    #[serde(skip_serializing_if = "is_default")]
    pub train: bool,
    /// Whether it replaces the mean of the agencies' updates.
    #[serde(skip_serializing_if = "is_default")]
    pub aggregate: bool,
    /// Whether it replaces the server's optimiser.
    #[serde(skip_serializing_if = "is_default")]
    pub server_step: bool,
    /// Whether it scores the final model at each agency.
    #[serde(skip_serializing_if = "is_default")]
    pub evaluate: bool,
    /// The number of further values that follow an agency's update in its vector. They are clipped, noised and averaged with it.
    #[serde(skip_serializing_if = "is_default")]
    pub shared_values: u32,
}

impl JobSpec {
    /// Returns the number of values that a strategy sends beside each update.
    #[must_use]
    pub fn shared_values(&self) -> usize {
        self.training.strategy.as_ref().map_or(0, |strategy| strategy.shared_values as usize)
    }

    /// Returns why no real federation accepts the job, if it needs the researcher's Python process.
    #[must_use]
    pub fn refusal_at_nodes(&self) -> Option<SpecError> {
        let strategy = self.training.strategy.as_ref();
        strategy.map(StrategySpec::refusal).or_else(|| self.model.refusal_at_nodes())
    }
}

impl StrategySpec {
    fn refusal(&self) -> SpecError {
        let problem = format!(
            "the Python strategy {:?} exists only in simulations, because real agencies run no submitted code: to train \
             with a built-in algorithm instead, remove this setting",
            self.name
        );
        SpecError::new(FIELD, problem)
    }
}

/// Checks `training.exact_mean`, and the strategy of a job that has one.
pub(in crate::spec) fn check(job: &JobSpec) -> Result<(), SpecError> {
    let (training, has_trees) = (&job.training, job.model.family().forest().is_some());
    let problem = "trees are grown by boosting, so they take neither a named algorithm nor a strategy: use the family \
        \"mlp\" or your own network";
    let is_named = training.exact_mean || training.strategy.is_some();
    require(!(has_trees && is_named), "model.family", problem)?;
    check_python_module(job)?;
    let Some(strategy) = &training.strategy else { return Ok(()) };
    check_line("training.strategy.name", &strategy.name, MAX_NAME_CHARS)?;
    let refuse_unless = |is_valid: bool, problem: &str| require(is_valid, FIELD, problem);
    refuse_unless(training.exact_mean, "needs a named algorithm, such as \"fedavg\"")?;
    refuse_unless(
        !training.local.is_some_and(|local| local.scaffold),
        "cannot be combined with SCAFFOLD: use \"fedavg\", and keep the control variates in `train`",
    )?;
    refuse_unless(
        strategy.shared_values == 0 || strategy.train,
        "only the method `train` can send shared values: add that method, or remove them",
    )?;
    refuse_unless(
        u64::from(strategy.shared_values) <= MAX_PARAMETERS,
        "there are more shared values than a model may have parameters",
    )?;
    check_privacy(job, strategy)?;
    refuse_unless(
        training.local.is_some() || !(strategy.train || strategy.aggregate),
        "the methods `train` and `aggregate` work on model updates, and FedSGD sends gradients: use an algorithm with local \
         training, such as \"fedavg\"",
    )?;
    if strategy.train {
        let has_module = job.model.family().custom_network().is_some();
        refuse_unless(
            job.data.text.is_none() && (has_module || job.model.base_sha256().is_none()),
            "the method `train` would receive neither the tokenizer nor the base of a built-in model for texts: pass your own \
             module, with the tokens as an array",
        )?;
        refuse_unless(
            training.local.is_none_or(|local| local.proximal == 0.0),
            "the method `train` replaces local training, so FedProx's proximal term would have no effect: use \"fedavg\", and \
             add the term in `train`",
        )?;
    }
    refuse_unless(
        !strategy.aggregate || training.weighting != Some(Weighting::Records),
        "the method `aggregate` chooses the agencies' weights itself: remove training.weighting",
    )?;
    let has_own_optimiser = training.server.is_some()
        || training.optimiser != OptimiserKind::Sgd
        || training.momentum != 0.0
        || training.weight_decay != 0.0
        || training.final_learning_rate.or(training.pretrained_learning_rate).is_some()
        || training.shrinkage.is_some();
    refuse_unless(
        !(strategy.server_step && has_own_optimiser),
        "the method `server_step` replaces the server's optimiser, so its momentum, adaptive rule, schedule and weight decay \
         would have no effect: use \"fedavg\", \"fedprox\" or \"fedsgd\" without those settings",
    )
}

/// Refuses what a module without steps cannot do. Its gradients exist only for whole batches, so clipping bounds the influence
/// of an agency's update, but of no single record.
fn check_python_module(job: &JobSpec) -> Result<(), SpecError> {
    let Some(module) = job.model.python_module() else { return Ok(()) };
    let bounds_update = matches!(job.privacy.mode, PrivacyMode::Silo | PrivacyMode::None);
    let problem = format!(
        "DP-SGD needs each record's own gradient, and this module has none: {}",
        module.reason
    );
    require(bounds_update, "privacy.mode", problem)?;
    let problem = format!(
        "evaluation rounds add up each record's own scores, and this module has none: {}",
        module.reason
    );
    require(job.evaluation.is_none(), "evaluation", problem)
}

/// Refuses the privacy modes whose epsilon would not hold with the strategy's methods.
///
/// `server_step` sees only the noisy sum, so it is post-processing in every mode. Whatever `train` returns is clipped as one
/// vector before noise is added, which bounds the influence of the whole agency but of no single record. `aggregate` sees
/// each agency's vector, which carries only a share of the noise.
fn check_privacy(job: &JobSpec, strategy: &StrategySpec) -> Result<(), SpecError> {
    let mode = job.privacy.mode;
    let problem = "the method `aggregate` sees each agency's own update, so there is neither secure aggregation nor \
        differential privacy: train without an epsilon";
    require(!strategy.aggregate || !mode.is_private(), FIELD, problem)?;
    let problem = "the method `train` returns an agency's whole update, so clipping cannot bound the influence of one record \
        or person: use agency-level privacy (mode \"silo\"), or train without an epsilon";
    let bounds_update = matches!(mode, PrivacyMode::Silo | PrivacyMode::None);
    require(!strategy.train || bounds_update, FIELD, problem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{JOB, manifest};
    use crate::spec::LocalSpec;

    fn job(mode: PrivacyMode, strategy: StrategySpec) -> JobSpec {
        let mut job = JobSpec::from_full_toml(JOB).unwrap();
        let local = "epochs = 1\nbatch_size = 8\nlearning_rate = 0.1";
        let has_local = matches!(mode, PrivacyMode::Silo | PrivacyMode::None);
        job.training.local = has_local.then(|| toml::from_str::<LocalSpec>(local).unwrap());
        (job.training.exact_mean, job.training.momentum) = (true, 0.0);
        job.training.strategy = Some(StrategySpec { name: "Mine".into(), ..strategy });
        job.privacy.mode = mode;
        job
    }

    #[test]
    fn each_method_is_allowed_only_in_the_modes_whose_epsilon_holds() {
        let none = StrategySpec::default;
        let allowed = |strategy: StrategySpec| {
            let modes = PrivacyMode::ALL.into_iter();
            Vec::from_iter(modes.filter(|mode| check(&job(*mode, strategy.clone())).is_ok()))
        };
        assert_eq!(allowed(StrategySpec { server_step: true, ..none() }), PrivacyMode::ALL);
        assert_eq!(
            allowed(StrategySpec { train: true, ..none() }),
            [PrivacyMode::Silo, PrivacyMode::None]
        );
        assert_eq!(allowed(StrategySpec { aggregate: true, ..none() }), [PrivacyMode::None]);
    }

    #[test]
    fn a_real_manifest_refuses_a_strategy() {
        let mut manifest = manifest(JOB);
        manifest.spec = job(PrivacyMode::Record, StrategySpec::default());
        manifest.version = crate::version::MANIFEST_VERSION;
        let problem = manifest.validate().unwrap_err().to_string();
        assert!(problem.contains("exists only in simulations"), "{problem}");
    }
}
