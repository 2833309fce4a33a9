//! Derives the mechanism of one private release. The sensitivity is never an input: it is computed from the clip norm,
//! the scale and the rounding. A deserialised release is derived again from its parameters, and the result must equal
//! its stated fields.
//!
//! In the formulas, C is the clip norm, d the dimension, n the cohort size, z the noise multiplier, S a node's sum, and
//! r the ratio of the adaptive clipping count's sensitivity to the gradient's. A lane is one element of the securely
//! aggregated vector, and the clamp bounds a node's quantised coordinates. Wide encoding sends each noisy integer whole. A
//! value is in real units before it is multiplied by the scale s, and in integer units afterwards. Any other "unit" is
//! a privacy unit. `room` is the magnitude, in real units, that a node's coordinate must be able to reach without being
//! clamped.

use serde::{Deserialize, Serialize};

use super::bits::lane_bits;
use super::compact::sample_size_bound;
use super::parameters::ReleaseParameters;
use super::stored_compact::{BETA, rounded_distance};
use super::tau::discrete_sum_tau;
use super::{LANE_LIMIT, MIN_CLAMP, RESOLUTION, compare, exact};
use crate::accountant::{RdpCurve, SampledNoise, discrete_correction, subsampled_gaussian};
use crate::error::DpError;
use crate::noise::DiscreteGaussian;
use crate::rotation::{ROTATION_ERROR, Rotation};

/// Minimum sigma of a node's noise share. From this value upwards, a sum of discrete Gaussians is practically a single
/// discrete Gaussian.
pub(super) const MIN_SIGMA_LOCAL: f64 = 3.0;

/// Relative error allowance for a few correctly rounded operations.
pub(super) const SLACK: f64 = 8.0 * f64::EPSILON;

/// Relative headroom for f64 error in a node's own sum. It exceeds any job's `float_error`.
const ROOM_ROUNDING: f64 = 1.0 / 1024.0;

/// The part of the noise variance that is attributed to rounding a continuous Gaussian to integers, and is not counted
/// towards privacy: see [`Release::continuous`].
const DISCRETISATION_VARIANCE: f64 = 4.0;

/// A release and everything that follows from its [`ReleaseParameters`]. Only `+ - * /` and square roots are used, so
/// that every party derives bit-identical values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Stated")]
#[non_exhaustive]
pub struct Release {
    /// The parameters from which the release is derived.
    pub parameters: ReleaseParameters,
    /// The quantisation scale, in integer units per real unit. With clip norm C and dimension d it is
    /// `s = 100 sqrt(d) / C`, or less if [`room`](ReleaseParameters::room) requires it. With `compact` it is
    /// `resolution sqrt(d) / C`, and in exact encoding the number of steps of the [`Grid`](super::Grid).
    pub scale: f64,
    /// The scale `s_b = 2 r s C` of the count in the last coordinate, to which a privacy unit adds 1/2 if it is within
    /// the clip norm and -1/2 otherwise. Absent without adaptive clipping.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count_scale: Option<f64>,
    /// L2 sensitivity in integer units: `D = s C (1 + eta) + sqrt(d)`; with adaptive clipping it is `M + sqrt(d)`,
    /// where `M = sqrt((s C (1 + eta))^2 + (s_b / 2)^2)`. With `rounding`, M is larger by a millionth. With `compact` D
    /// is the smaller of `M + sqrt(d)` (with
    /// `s_b = 0` without adaptive clipping) and `sqrt(M'^2 + d/4 + sqrt(2 ln 10^15) (M' + sqrt(d)/2))`,
    /// `M' = M + sqrt(d) 2^-16`, which holds except with probability 10^-15 per release. In exact encoding `D = s C`.
    /// Here eta is the relative floating-point error of a node's sum.
    pub sensitivity: f64,
    /// Parameter of one node's discrete Gaussian: `z D / sqrt(h)`, rounded up, at least 3.
    pub sigma_local: f64,
    /// h = `min_survivors` - colluders: the assumed number of honest survivors, regardless of how many actually
    /// survive.
    pub honest_survivors: u16,
    /// Bound L on the magnitude of each coordinate of a node's sum before noise, in integer units.
    pub clamp: i64,
    /// [`Self::tau_with`] for h noise shares.
    pub tau: f64,
    /// Bound of the sum's noise in every coordinate, exceeded with probability at most 1e-6 per
    /// release, when all n nodes survive. In integer units.
    pub noise_tail: f64,
    /// Bits b of a lane of secure aggregation: the smallest in 8..=32 with `n L + noise_tail < 2^(b-1)`, so that the
    /// sum is recovered exactly from its value modulo 2^b unless the noise exceeds `noise_tail`. In compact encoding, both
    /// terms are counted in steps.
    pub lane_bits: u8,
    /// In compact encoding, the odd number K of integer units in a step, with `K <= sigma_local / 3`. The caller applies a
    /// [`Rotation`] before the clamp, and [`Self::round_to_steps`] after the noise. Absent in other encodings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<i64>,
}

impl Release {
    /// Derives a release.
    ///
    /// If [`room`](ReleaseParameters::room) requires a coarser scale, the noise grows in real units, because each
    /// rounding error is larger: `D / s = C (1 + eta) + sqrt(d) / s`. The privacy cost is unchanged.
    ///
    /// The clamp is the smaller of two bounds: the largest coordinate that a batch can reach
    /// (`s C (1 + eta) max_units_per_node`) and the largest L with `n L + kappa sigma_local sqrt(n) < 2^31`,
    /// `kappa = sqrt(2 ln(2d / 1e-6))`. In the first case nothing is ever clamped; in the second, a value is clamped
    /// only if the contributions of `L / (s C)` privacy units point along one coordinate. A clamp below both would
    /// trade accuracy for bandwidth, by an amount that depends on the data, and is not used. Lanes are therefore narrow
    /// where `max_units_per_node` is the most privacy units that a node really has, and 32 bits wide where it is far
    /// larger than that. With `compact` the most that a batch can reach is taken to be
    /// `kappa s C (1 + eta) m / sqrt(block)`, where `block` is the rotation's block size and m bounds the size of a
    /// Poisson sample. This bounds a coordinate of the rotated sum except with probability 1e-6. If each coordinate
    /// belongs to a single node, L replaces `n L`.
    ///
    /// Privacy depends on neither clamp nor lane width, and the accountant reads neither. The clamp is 1-Lipschitz and
    /// comes before the noise, so the sensitivity holds with any clamp; the reduction modulo 2^b comes after the noise
    /// and is a function of the noisy sum. Wraparound only causes a wrong number in a coordinate.
    ///
    /// # Errors
    /// If a parameter is outside its domain, if no honest noise is left (h < 1), or if noise and
    /// values do not fit into the lanes.
    pub fn derive(parameters: &ReleaseParameters) -> Result<Self, DpError> {
        parameters.validate()?;
        if parameters.exact {
            return exact::derive(parameters);
        }
        let resolution = parameters.compact.map_or(RESOLUTION, |c| c.resolution);
        let default_release = Self::derive_at_resolution(resolution, parameters)?;
        let release = match parameters.room {
            Some(room) if !default_release.has_room_for(room) => {
                // At a coarser scale, the noise is no larger in integer units than at the default scale, so the default
                // release's clamp still fits into a lane. Two integer units are reserved for rounding.
                let required_clamp = default_release.scale * room * (1.0 + ROOM_ROUNDING);
                Self::derive_at_resolution(
                    resolution * (default_release.clamp as f64 - 2.0) / required_clamp,
                    parameters,
                )?
            }
            _ => default_release,
        };
        Ok(match parameters.rounding {
            Some(rounding) => release.with_rounding(rounding),
            None => release,
        })
    }

    /// Whether a node's coordinate can reach this value, in real units, without being clamped.
    pub fn has_room_for(&self, coordinate: f64) -> bool {
        let spread = self.step.map_or(1.0, |_| self.rotated_share());
        self.clamp as f64 >= self.scale * coordinate * spread
    }

    /// Derives a release with the scale `s = resolution sqrt(d) / C`, so that the root-mean-square coordinate of a
    /// contribution of norm C is `resolution` integer units.
    fn derive_at_resolution(resolution: f64, p: &ReleaseParameters) -> Result<Self, DpError> {
        let honest_survivors = p.honest_survivors()?;
        let eta = p.effective_float_error()?;
        let (root_d, n) = ((p.dimension as f64).sqrt(), f64::from(p.cohort));
        let scale = resolution * root_d / p.clip_norm;
        let max_unit_norm = scale * p.clip_norm * (1.0 + eta) * (1.0 + SLACK);
        // Rounding adds less than one integer unit per coordinate. The product scale * S is itself rounded, with an
        // error of at most 2^-22 as long as the product is below 2^31, the largest clamp. That error occurs in the sums
        // of both neighbouring datasets.
        let rounding = root_d * (1.0 + 2.0_f64.powi(-20));
        // `count_share` is the ratio r, which is 0 without adaptive clipping.
        let count_scale = match p.count_share()? {
            share if share > 0.0 => Some(2.0 * share * scale * p.clip_norm),
            _ => None,
        };
        let count_sensitivity = count_scale.map_or(0.0, |s| s / 2.0);
        let combined_norm = (max_unit_norm * max_unit_norm + count_sensitivity * count_sensitivity)
            .sqrt()
            * (1.0 + SLACK);
        // The rotation mixes the count with the other coordinates, so its error is relative to their combined norm.
        let combined_norm = combined_norm * p.rounding.map_or(1.0, |_| 1.0 + ROTATION_ERROR);
        let worst_case = (combined_norm + rounding) * (1.0 + SLACK);
        let sensitivity = match p.compact {
            // Floating-point error in the product `scale * S` changes the input of stochastic rounding, so add it to
            // the distance before applying `rounded_distance`.
            Some(_) => {
                let product_error = root_d * 2.0_f64.powi(-20);
                worst_case.min(rounded_distance(combined_norm + product_error, p.dimension as f64))
            }
            None => worst_case,
        };
        let share = p.noise_multiplier * sensitivity / f64::from(honest_survivors).sqrt();
        let sigma_local = (share * (1.0 + SLACK)).max(MIN_SIGMA_LOCAL);
        let noise_tail = kappa(p.dimension) * p.largest_share(sigma_local) * n.sqrt();
        // With `apart`, each coordinate belongs to a single node.
        let contributors = if p.apart { 1 } else { p.cohort };
        let max_clamp = ((LANE_LIMIT - noise_tail) / f64::from(contributors)).floor();
        let lowest_clamp = min_clamp(p, resolution);
        if max_clamp < lowest_clamp {
            let (clamp, needed) = (max_clamp as i64, lowest_clamp as i64);
            return Err(DpError::LanesOverflow { cohort: p.cohort, clamp, needed });
        }
        let reachable = max_coordinate(p, max_unit_norm, count_scale).ceil();
        let clamp = max_clamp.min(reachable).max(lowest_clamp) as i64;
        Ok(Self {
            parameters: p.clone(),
            scale,
            count_scale,
            sensitivity,
            sigma_local,
            honest_survivors,
            clamp,
            tau: discrete_sum_tau(sigma_local, honest_survivors),
            noise_tail,
            lane_bits: lane_bits(contributors, clamp, noise_tail),
            step: None,
        })
    }

    /// Returns the probability that the sensitivity bound fails in one release, which is 0 without `compact`.
    pub fn rounding_failure(&self) -> f64 {
        self.parameters.compact.map_or(0.0, |_| BETA)
    }

    /// Returns the Renyi curve of one release with `honest_survivors` noise shares, which is the case that the budget
    /// ledger charges.
    ///
    /// # Errors
    /// If the fields were changed to invalid values.
    pub fn rdp(&self) -> Result<RdpCurve, DpError> {
        self.rdp_with_honest(self.honest_survivors)
    }

    /// Curve of one release with `honest` noise shares that the adversary does not know.
    ///
    /// # Errors
    /// If `honest` is 0.
    pub fn rdp_with_honest(&self, honest: u16) -> Result<RdpCurve, DpError> {
        let z = self.noise_multiplier_with(honest)?;
        let tau = self.tau_with(honest);
        let gaussian = subsampled_gaussian(self.parameters.sampling_rate, z)?;
        Ok(&gaussian + &discrete_correction(tau, self.parameters.dimension))
    }

    /// Noise multiplier with `honest` shares, rounded down: `sigma_local sqrt(honest) / D`.
    ///
    /// # Errors
    /// If `honest` is 0.
    pub fn noise_multiplier_with(&self, honest: u16) -> Result<f64, DpError> {
        if honest == 0 {
            return Err(DpError::parameter("honest", honest, "at least 1"));
        }
        Ok(self.sigma_local * f64::from(honest).sqrt() / self.sensitivity * (1.0 - SLACK))
    }

    /// Calls [`Self::continuous_with`] for `honest_survivors` noise shares, which is the case that the budget ledger
    /// charges.
    ///
    /// # Errors
    /// If the fields were changed to invalid values.
    pub fn continuous(&self) -> Result<SampledNoise, DpError> {
        self.continuous_with(self.honest_survivors)
    }

    /// Returns a continuous Gaussian mechanism from which this release can be obtained by post-processing, given
    /// `honest` noise shares that the adversary does not know. Privacy-loss bounds for that mechanism therefore hold
    /// for the release.
    ///
    /// Here v is the variance of the honest noise, and r is `DISCRETISATION_VARIANCE`. Let x be Gaussian around an
    /// integer with variance `v - r`, and y an integer with probability proportional to `exp(-(y-x)^2 / 2r)`. The
    /// normalising sum of these probabilities is constant in x up to a factor in `1 +- e`,
    /// `e = 2 sum_n exp(-2 pi^2 n^2 r)` (Poisson summation), so y is the discrete Gaussian of variance v around the
    /// same integer up to `(1+e)/(1-e)` in every probability (Peikert, "An efficient and parallel Gaussian sampler for
    /// lattices", 2010, theorem 3.1). With r = 4 that is 1 + 1e-33. Together with [`Self::tau_with`] for the shares,
    /// whose sigma is at least 3 integer units and at least 3 steps, the probability of a vector of 2^40 coordinates has a
    /// relative error below 1e-20, which the rounding margin of the privacy costs (`Price`) covers.
    ///
    /// # Errors
    /// If `honest` is 0, or the fields were changed to invalid values.
    pub fn continuous_with(&self, honest: u16) -> Result<SampledNoise, DpError> {
        let variance = self.sigma_local * self.sigma_local * f64::from(honest);
        let retained = (1.0 - DISCRETISATION_VARIANCE / variance).sqrt() * (1.0 - SLACK);
        let noise_multiplier = self.noise_multiplier_with(honest)? * retained;
        Ok(SampledNoise { sampling_rate: self.parameters.sampling_rate, noise_multiplier })
    }

    /// The sampler of one node's noise share. Building it takes milliseconds: keep it for the job.
    ///
    /// # Errors
    /// If the fields were changed to invalid values.
    pub fn sampler(&self) -> Result<DiscreteGaussian, DpError> {
        DiscreteGaussian::new(self.sigma_local)
    }
}

/// A deserialised release. Its derived fields are only compared with recomputed values.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stated {
    parameters: ReleaseParameters,
    scale: f64,
    #[serde(default)]
    count_scale: Option<f64>,
    sensitivity: f64,
    sigma_local: f64,
    honest_survivors: u16,
    clamp: i64,
    tau: f64,
    noise_tail: f64,
    lane_bits: u8,
    #[serde(default)]
    step: Option<i64>,
}

impl TryFrom<Stated> for Release {
    type Error = DpError;

    fn try_from(s: Stated) -> Result<Self, DpError> {
        let derived = Self::derive(&s.parameters)?;
        let h = derived.honest_survivors;
        compare(&[
            ("scale", s.scale, derived.scale),
            ("count_scale", s.count_scale.unwrap_or(0.0), derived.count_scale.unwrap_or(0.0)),
            ("sensitivity", s.sensitivity, derived.sensitivity),
            ("sigma_local", s.sigma_local, derived.sigma_local),
            ("honest_survivors", f64::from(s.honest_survivors), f64::from(h)),
            ("clamp", s.clamp as f64, derived.clamp as f64),
            ("tau", s.tau, derived.tau),
            ("noise_tail", s.noise_tail, derived.noise_tail),
            ("lane_bits", f64::from(s.lane_bits), f64::from(derived.lane_bits)),
            ("step", s.step.unwrap_or(0) as f64, derived.step.unwrap_or(0) as f64),
        ])?;
        Ok(derived)
    }
}

/// Returns the largest value that a coordinate of a node's sum can reach before noise, in integer units, allowing for
/// at least the required `room`. `max_unit_norm` is the largest L2 norm of one privacy unit's clipped contribution, in
/// integer units.
fn max_coordinate(p: &ReleaseParameters, max_unit_norm: f64, count_scale: Option<f64>) -> f64 {
    let room = p.room.map_or(0.0, |room| room / p.clip_norm);
    let units = room.max(p.max_units_per_node as f64);
    if p.compact.is_none() {
        return max_unit_norm * units + 1.0;
    }
    let sampled = units.min(sample_size_bound(p.sampling_rate * units));
    let rotated_dimension = p.dimension - usize::from(count_scale.is_some());
    let block = Rotation::block_size(rotated_dimension) as f64;
    let spread = kappa(p.dimension) / block.sqrt();
    // The adaptive clipping count is not rotated, so it stays in one coordinate.
    let count_sensitivity = count_scale.map_or(0.0, |s| s / 2.0);
    (max_unit_norm * spread.min(1.0)).max(count_sensitivity) * sampled + 1.0
}

/// Returns the smallest useful clamp: sixteen times the root-mean-square coordinate of one clipped contribution.
fn min_clamp(p: &ReleaseParameters, resolution: f64) -> f64 {
    p.compact.map_or(MIN_CLAMP as f64, |_| (16.0 * resolution).ceil())
}

/// Returns an upper bound on `sqrt(2 ln(2d / 1e-6))`, the number of standard deviations that any of d coordinates
/// exceeds with probability at most 1e-6. The logarithm is bounded by the bit length of `2d * 10^6`, so no math library
/// is involved.
pub(super) fn kappa(dimension: usize) -> f64 {
    let bits = 128 - (2_000_000 * dimension as u128).leading_zeros();
    (2.0 * std::f64::consts::LN_2 * f64::from(bits)).sqrt()
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod lane_tests;
