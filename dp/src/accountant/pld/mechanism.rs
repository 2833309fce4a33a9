//! The supported mechanisms and the domains of their parameters.

use crate::accountant::{MAX_NOISE_MULTIPLIER, MIN_NOISE_MULTIPLIER};
use crate::error::{DpError, check_range};

/// Maximum number of privacy units in a `SampledGroup`.
const MAX_GROUP: u16 = 1024;
/// Maximum sigma of a discrete Gaussian, whose atoms are enumerated. A larger sigma is rejected; the caller can use the
/// continuous Gaussian instead, which then gives the same result.
const MAX_DISCRETE_SIGMA: f64 = 1e5;

/// One release of a mechanism. Sensitivities are 1 unless stated.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum LossMechanism {
    /// Gaussian noise without subsampling.
    Gaussian {
        /// Standard deviation of the noise divided by the sensitivity.
        noise_multiplier: f64,
    },
    /// Gaussian noise on a Poisson sample.
    SampledGaussian {
        /// Probability that a unit is in the sample, in (0, 1].
        sampling_rate: f64,
        /// Standard deviation of the noise divided by the sensitivity.
        noise_multiplier: f64,
    },
    /// Like `SampledGaussian`, for a group of units that are sampled independently and clipped separately: a mixture of
    /// Gaussians with binomial weights.
    SampledGroup {
        /// Probability that a unit is in the sample, in (0, 1].
        sampling_rate: f64,
        /// Standard deviation of the noise divided by the sensitivity to one unit.
        noise_multiplier: f64,
        /// Number of units in the group, 1 to 1024.
        group: u16,
    },
    /// Discrete Gaussian noise on one integer.
    DiscreteGaussian {
        /// Parameter sigma, at most 1e5.
        sigma: f64,
        /// Integer sensitivity, at least 1.
        sensitivity: u32,
    },
    /// Laplace noise.
    Laplace {
        /// The scale of the noise divided by the sensitivity.
        scale: f64,
    },
    /// Discrete Laplace noise on one integer: `Pr[x] ~ exp(-a |x|)`.
    DiscreteLaplace {
        /// The parameter a.
        parameter: f64,
        /// Integer sensitivity, at least 1.
        sensitivity: u32,
    },
}

/// Which of two neighbouring datasets produced the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    /// The dataset with the unit. The loss is measured against the dataset without it.
    Remove,
    /// The dataset without the unit.
    Add,
}

impl LossMechanism {
    /// Returns the noise multiplier if this is a Gaussian mechanism without sampling or with sampling rate 1.
    pub(super) fn as_plain_gaussian(&self) -> Option<f64> {
        match *self {
            Self::Gaussian { noise_multiplier } => Some(noise_multiplier),
            Self::SampledGaussian { sampling_rate: 1.0, noise_multiplier } => {
                Some(noise_multiplier)
            }
            _ => None,
        }
    }

    /// Whether adding and removing a privacy unit have the same privacy loss distribution.
    pub(super) fn is_symmetric(&self) -> bool {
        !matches!(self, Self::SampledGaussian { .. } | Self::SampledGroup { .. })
    }

    /// Checks that all parameters are within their domains.
    pub(super) fn validate(&self) -> Result<(), DpError> {
        let check_noise = |z: f64| {
            let (low, high) = (MIN_NOISE_MULTIPLIER, MAX_NOISE_MULTIPLIER);
            check_range("noise_multiplier", z, low, high, "between 0.01 and 1e9")
        };
        let check_rate =
            |q: f64| check_range("sampling_rate", q, f64::MIN_POSITIVE, 1.0, "in (0, 1]");
        let check_sensitivity = |s: u32| match s {
            0 => Err(DpError::parameter("sensitivity", s, "at least 1")),
            _ => Ok(()),
        };
        match *self {
            Self::Gaussian { noise_multiplier } => check_noise(noise_multiplier),
            Self::SampledGaussian { sampling_rate, noise_multiplier } => {
                check_rate(sampling_rate)?;
                check_noise(noise_multiplier)
            }
            Self::SampledGroup { sampling_rate, noise_multiplier, group } => {
                if group == 0 || group > MAX_GROUP {
                    return Err(DpError::parameter("group", group, "between 1 and 1024"));
                }
                check_rate(sampling_rate)?;
                check_noise(noise_multiplier)
            }
            Self::DiscreteGaussian { sigma, sensitivity } => {
                check_sensitivity(sensitivity)?;
                check_range("sigma", sigma, 0.1, MAX_DISCRETE_SIGMA, "between 0.1 and 1e5")
            }
            Self::Laplace { scale } => {
                check_range("scale", scale, 1e-3, 1e9, "between 1e-3 and 1e9")
            }
            Self::DiscreteLaplace { parameter, sensitivity } => {
                check_sensitivity(sensitivity)?;
                check_range("parameter", parameter, 1e-9, 1e3, "between 1e-9 and 1e3")?;
                let total = parameter * f64::from(sensitivity);
                check_range("parameter times sensitivity", total, 1e-9, 1e3, "between 1e-9 and 1e3")
            }
        }
    }
}
