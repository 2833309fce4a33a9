//! The `[privacy]` section: the privacy mode, clip norm, sampling rate and noise. The accounting is in `tributary-dp`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_dp::{Compact, NoiseScope, Wording};

use super::{ErrorCollector, SpecError, require};
use crate::serde_defaults::not_given;

/// The privacy unit and threat model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PrivacyMode {
    /// Protects the addition or removal of one record. The nodes' noise shares add up to the noise of central
    /// differential privacy.
    Record,
    /// Protects the addition or removal of all of one person's records at an agency, with distributed noise.
    Person,
    /// Protects the addition or removal of one record, or of one person's records if `data.person_column` is set. Every
    /// node adds the full noise and trusts no other party.
    RecordLocal,
    /// Protects an agency's whole model update, with distributed noise. Intended for hundreds of agencies.
    Silo,
    /// Behaves as if a trusted aggregator added the noise. A baseline for simulations; real jobs cannot use it.
    Central,
    /// Secure aggregation only, without differential privacy. A node's policy must allow it explicitly.
    None,
}

impl PrivacyMode {
    /// Every mode, the default first.
    pub const ALL: [Self; 6] =
        [Self::Record, Self::Person, Self::RecordLocal, Self::Silo, Self::Central, Self::None];

    /// Returns the name used in job files.
    pub fn name(self) -> &'static str {
        match self {
            Self::Record => "record",
            Self::Person => "person",
            Self::RecordLocal => "record-local",
            Self::Silo => "silo",
            Self::Central => "central",
            Self::None => "none",
        }
    }

    /// Returns whether the mode provides differential privacy.
    pub fn is_private(self) -> bool {
        self != Self::None
    }

    /// Returns whose noise the guarantee relies on: that of all nodes together, of each node alone, or of the
    /// aggregator.
    pub fn noise(self) -> NoiseScope {
        match self {
            Self::RecordLocal => NoiseScope::Local,
            Self::Central => NoiseScope::Central,
            Self::Record | Self::Person | Self::Silo | Self::None => NoiseScope::Distributed,
        }
    }

    /// Describes the guarantee in the wording of a job's model card.
    pub fn guarantee_in(self, wording: Wording) -> &'static str {
        wording.pick(self.guarantee(), self.legacy_guarantee())
    }

    /// Describes the guarantee in a sentence. Model cards store this text, so never reword it.
    ///
    /// "Protects the presence of" means differential privacy for adding or removing that privacy unit.
    pub fn guarantee(self) -> &'static str {
        match self {
            Self::Record => {
                "protects the presence of any one record against the aggregator (even if it \
                 colludes with the tolerated number of agencies), every agency and the public; \
                 the agencies' noise shares add up"
            }
            Self::Person => {
                "protects the presence of any one person (all of their records at one agency) \
                 against the aggregator (even if it colludes with the tolerated number of \
                 agencies), every agency and the public"
            }
            Self::RecordLocal => {
                "protects the presence of any one record (or person) against everyone, even if \
                 the aggregator and all other agencies collude; the noise is larger by the square \
                 root of the number of agencies"
            }
            Self::Silo => {
                "protects an agency's whole contribution against the aggregator (even \
                if it colludes with the tolerated number of agencies), every other agency and the \
                public"
            }
            Self::Central => "trusts the aggregator completely, as a baseline for simulations",
            Self::None => "hides an agency's vector within one sum; no differential privacy",
        }
    }
}

/// Privacy parameters. In every mode except `none`, set exactly one of `epsilon` and `noise_multiplier`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PrivacySpec {
    /// The mode.
    pub mode: PrivacyMode,
    /// Target epsilon for the whole job, including the statistics round. The noise multiplier is calibrated to it.
    #[serde(default)]
    pub epsilon: Option<f64>,
    /// Noise multiplier of a training round: the standard deviation of the honest agencies' noise divided by the
    /// sensitivity. Epsilon is computed from it.
    #[serde(default)]
    pub noise_multiplier: Option<f64>,
    /// Delta for the whole job. Needed in every mode but `none`.
    #[serde(default = "not_given")]
    pub delta: f64,
    /// The L2 norm to which each privacy unit's gradient or model update is clipped. The default depends on the model;
    /// in mode `none` it is 10.
    #[serde(default = "not_given")]
    pub clip_norm: f64,
    /// Poisson sampling rate of records per training round. The default depends on the declared records; in mode `none`
    /// it is 1, except for adapters and for custom networks with many records.
    #[serde(default = "not_given")]
    pub sampling_rate: f64,
    /// Noise multiplier of the statistics round, which estimates the features' means and variances before training. The
    /// job's planned privacy cost includes `secure_aggregation.max_attempts` attempts of this round. The default is the
    /// larger of 20 and the multiplier at which these attempts use 8 % of the job's privacy budget, measured as mu^2 in
    /// Gaussian differential privacy rather than as epsilon. In a job without `epsilon`, the default is 20. For boosted
    /// trees, the default multiplier uses about a tenth of the budget (a thirtieth with method `random`).
    #[serde(default = "default_statistics_noise")]
    #[schemars(default = "not_given")]
    pub statistics_noise_multiplier: f64,
    /// Adaptive clipping. The clip norm starts at `clip_norm` and then tracks a quantile of the privacy units' gradient
    /// or update norms. Mode `none` allows only `{ quantile = 1.0 }`, which raises the clip norm after every round that
    /// clips a gradient. That is the default of a custom network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adaptive_clip: Option<AdaptiveClip>,
    /// Compact encoding sends about 10 bits per parameter instead of 32, for half a percent more noise. Private training of
    /// 4,096 parameters or more has it by default, except with trees. This setting (`compact = { resolution = 4 }`) gives it to
    /// a smaller model too, or makes it more precise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compact: Option<Compact>,
    /// Whether a large `epsilon` (above 25 at a delta of 1e-6) gets the least noise that meets it. Otherwise the job gets up to
    /// twice as much. It is the default for such an epsilon.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub least_noise: bool,
}

/// Adaptive clipping (Andrew et al. 2021, "Differentially private learning with adaptive clipping"): each training
/// round also releases a noisy count of the privacy units that were not clipped, and every party computes the next clip
/// norm from that count.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AdaptiveClip {
    /// Target fraction of privacy units that are not clipped: in (0, 1) with noise, and 1 without.
    pub quantile: f64,
    /// The clip norm's learning rate. Each round multiplies the norm by `1 - learning_rate * (b - quantile)`, where b
    /// is the noisy fraction of unclipped privacy units.
    pub learning_rate: f64,
    /// Standard deviation of the noise that honest agencies add to the count of unclipped privacy units. The default is
    /// a twentieth of the expected batch size. With `fixed_multiple`, it is at least the noise multiplier or an estimate of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count_noise: Option<f64>,
    /// If set, the first six training rounds (at most a quarter) take no step, and search for the quantile instead. The
    /// clip norm then stays at this multiple of it, and `learning_rate` has no effect. Needs `model.loss`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fixed_multiple: Option<f64>,
}

impl Default for AdaptiveClip {
    fn default() -> Self {
        Self { quantile: 0.5, learning_rate: 0.2, count_noise: None, fixed_multiple: None }
    }
}

pub(super) fn default_statistics_noise() -> f64 {
    20.0
}

impl PrivacySpec {
    /// Whether the job has no noise, and raises its clip norm until no gradient is clipped.
    pub fn widens_clip_norm(&self) -> bool {
        self.adaptive_clip.is_some() && !self.mode.is_private()
    }

    pub(super) fn validate(&self) -> Result<(), SpecError> {
        let positive = |v: f64| v.is_finite() && v > 0.0;
        let mut errors = ErrorCollector::default();
        let rate_is_valid = positive(self.sampling_rate) && self.sampling_rate <= 1.0;
        let delta_is_valid = self.delta > 0.0 && self.delta < 0.01;
        for (field, value, is_valid, bounds) in [
            (
                "clip_norm",
                self.clip_norm,
                (1e-20..=1e20).contains(&self.clip_norm),
                "between 1e-20 and 1e20",
            ),
            ("sampling_rate", self.sampling_rate, rate_is_valid, "in (0, 1]"),
            ("delta", self.delta, delta_is_valid, "in (0, 0.01)"),
        ] {
            let problem = if value.is_nan() {
                format!(
                    "is missing or not a number: mode {:?} needs a value {bounds}",
                    self.mode.name()
                )
            } else {
                format!("must be {bounds}")
            };
            errors.require(is_valid, &format!("privacy.{field}"), &problem);
        }
        errors.check(self.adaptive_clip.as_ref().map_or(Ok(()), |clip| clip.validate(self.mode)));
        if let Some(compact) = self.compact {
            let text = "saves bytes at the cost of more noise, but mode \"none\" has no noise: remove `compact`";
            errors.require(self.mode.is_private(), "privacy.compact", text);
            let is_in_range = (0.25..=100.0).contains(&compact.resolution);
            errors.require(
                is_in_range,
                "privacy.compact.resolution",
                "must be between 0.25 and 100",
            );
        }
        errors.check(match (self.mode, self.epsilon, self.noise_multiplier) {
            (PrivacyMode::None, None, None) => Ok(()),
            (PrivacyMode::None, ..) => Err(SpecError::new(
                "privacy.mode",
                "mode \"none\" has no noise: choose another mode, or remove epsilon and noise_multiplier",
            )),
            (_, Some(e), None) if positive(e) => self.validate_statistics(),
            (_, None, Some(z)) if positive(z) => self.validate_statistics(),
            _ => Err(SpecError::new(
                "privacy",
                "give exactly one of epsilon and noise_multiplier, as a positive number",
            )),
        });
        errors.into_result()
    }

    fn validate_statistics(&self) -> Result<(), SpecError> {
        let (noise, field) =
            (self.statistics_noise_multiplier, "privacy.statistics_noise_multiplier");
        require(noise.is_finite() && noise > 0.0, field, "must be finite and positive")
    }
}

impl AdaptiveClip {
    /// Returns the only rule of mode `none`.
    pub(super) fn widening() -> Self {
        Self { quantile: 1.0, ..Self::default() }
    }

    fn validate(&self, mode: PrivacyMode) -> Result<(), SpecError> {
        let field = |name: &str| format!("privacy.adaptive_clip.{name}");
        if !mode.is_private() {
            let problem = "mode \"none\" supports only { quantile = 1.0 }: write that, or remove `adaptive_clip`";
            return require(*self == Self::widening(), "privacy.adaptive_clip", problem);
        }
        let mut errors = ErrorCollector::default();
        let quantile_is_valid = self.quantile > 0.0 && self.quantile < 1.0;
        errors.require(quantile_is_valid, &field("quantile"), "must be in (0, 1) with noise");
        let rate_is_valid = self.learning_rate > 0.0 && self.learning_rate <= 1.0;
        errors.require(rate_is_valid, &field("learning_rate"), "must be in (0, 1]");
        let noise_is_valid = self.count_noise.is_none_or(|v| (1e-3..=1e9).contains(&v));
        errors.require(noise_is_valid, &field("count_noise"), "must be between 0.001 and 1e9");
        let multiple_is_valid = self.fixed_multiple.is_none_or(|v| (0.1..=10.0).contains(&v));
        errors.require(multiple_is_valid, &field("fixed_multiple"), "must be between 0.1 and 10");
        errors.into_result()
    }
}
