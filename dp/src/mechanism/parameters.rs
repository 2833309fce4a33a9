//! The public parameters of one kind of release (a noisy sum over the nodes), and their valid ranges.

use serde::{Deserialize, Serialize};

use crate::accountant::{MAX_NOISE_MULTIPLIER, MIN_NOISE_MULTIPLIER};
use crate::clip::summation_error;
use crate::error::{DpError, check_range};
use crate::rotation::ROTATION_ERROR;

use super::compact::{Compact, Rounding};
use super::exact;

/// The noise shares on which a guarantee relies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoiseScope {
    /// The honest survivors' shares together carry the noise (modes `record`, `person`, `silo`).
    #[default]
    Distributed,
    /// Every node adds the whole noise itself and trusts no other party (mode `record-local`).
    Local,
    /// No dropouts and no collusion, as if a trusted aggregator added the noise once. This is mode `central`, a
    /// baseline for simulations that real nodes are never asked to run.
    Central,
}

impl NoiseScope {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The inputs from which a release's scale, noise and lane width are derived. All of it is public and fixed in the
/// plan.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseParameters {
    /// L2 clip norm of one privacy unit's contribution, before scaling to integers.
    pub clip_norm: f64,
    /// The number d of coordinates in the vector.
    pub dimension: usize,
    /// Noise multiplier z: the standard deviation of the honest nodes' combined noise, divided by the sensitivity.
    pub noise_multiplier: f64,
    /// Poisson sampling rate q in (0, 1].
    pub sampling_rate: f64,
    /// Cohort size n: the number of invited nodes.
    pub cohort: u16,
    /// The number of survivors t for which each node's noise share (`sigma_local`) is calibrated. In an attempt that
    /// uses this noise share, nodes refuse to unmask a sum of fewer than t vectors.
    pub min_survivors: u16,
    /// If set, an attempt may be calibrated for fewer survivors, down to this number (u_min), with a larger noise share
    /// and at the same privacy cost: see [`Release::for_survivors`](super::Release::for_survivors).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback_survivors: Option<u16>,
    /// The number c of colluding nodes. At least one is always assumed: any agency can subtract its own noise share
    /// from the sum.
    pub colluders: u16,
    /// Bound eta on floating-point error: one privacy unit changes a node's computed sum by at most
    /// `(1 + eta) * clip_norm`. If the error bound of a plain f64 sum of `max_units_per_node` terms is larger, that
    /// bound is used instead.
    pub float_error: f64,
    /// Number of privacy units in a node's batch for which the clamp and lanes are sized. The sum of a larger batch may
    /// be clamped, which does not affect privacy, but `float_error` must bound the rounding error of that larger batch
    /// too.
    pub max_units_per_node: u64,
    /// The noise shares on which the guarantee relies.
    #[serde(default, skip_serializing_if = "NoiseScope::is_default")]
    pub noise: NoiseScope,
    /// Adaptive clipping: the last coordinate counts the privacy units whose contribution is within the clip norm. The
    /// noise on that count has at least this standard deviation. `clip_norm` is then the first round's clip norm; see
    /// [`Release::count_scale`](super::Release).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count_noise: Option<f64>,
    /// Selects the compact encoding of manifest versions up to 18, which rounded before the noise. Only stored jobs have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compact: Option<Compact>,
    /// Selects compact instead of wide encoding, if it fits: see [`Release::step`](super::Release::step).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rounding: Option<Rounding>,
    /// Selects exact encoding, in which privacy units contribute integers. `clip_norm` bounds one unit's contribution
    /// on a scale where a count adds 1, and `max_units_per_node` counts rows. The sampling rate must be 1.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exact: bool,
    /// Whether each coordinate belongs to a single node, with all others adding 0. That node's value may then fill the
    /// lane without leaving room for the others. Wide encoding only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub apart: bool,
    /// The magnitude, before scaling to integers, that every node's coordinate must hold without clamping. The scale is
    /// coarsened as far as this requires; if unset, the default scale applies. Wide encoding only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<f64>,
}

impl ReleaseParameters {
    /// Returns c, the number of colluding nodes that the guarantee assumes, which is at least 1.
    pub fn assumed_colluders(&self) -> u16 {
        self.colluders.max(1)
    }

    /// Returns h, the number of guaranteed noise shares: t - c for distributed noise (the honest members of the
    /// smallest survivor set), 1 for local noise (the unit's own node), and n for central noise.
    ///
    /// # Errors
    /// [`DpError::NoHonestNoise`] if h is below 1.
    pub fn honest_survivors(&self) -> Result<u16, DpError> {
        match self.noise {
            NoiseScope::Distributed => {}
            NoiseScope::Local => return Ok(1),
            NoiseScope::Central => return Ok(self.cohort),
        }
        let colluders = self.assumed_colluders();
        match self.min_survivors.checked_sub(colluders) {
            Some(h) if h >= 1 => Ok(h),
            _ => Err(DpError::NoHonestNoise { min_survivors: self.min_survivors, colluders }),
        }
    }

    /// Returns the ratio r of the count's sensitivity to the gradient's: a unit moves the count's coordinate by at most
    /// r times the L2 bound on its other coordinates. With the sum's noise z D per coordinate the noise on the count of
    /// privacy units has the standard deviation `z sqrt(1 + r^2) / (2 r)`, hence `r^2 = z^2 / (4 sigma_b^2 - z^2)`,
    /// which is the split of Andrew et al. 2021, "Differentially private learning with adaptive clipping", theorem 1.
    /// Here `sigma_b` is `count_noise` and D the sensitivity. Returns 0 without adaptive clipping.
    ///
    /// # Errors
    /// If the count would take more than half of the privacy cost: `sigma_b < z / sqrt(2)`.
    pub fn count_share(&self) -> Result<f64, DpError> {
        let Some(sigma) = self.count_noise else { return Ok(0.0) };
        let z = self.noise_multiplier;
        let denominator = 4.0 * sigma * sigma - z * z;
        if !(sigma.is_finite() && denominator >= z * z) {
            let requirement = "at least the noise multiplier divided by sqrt(2): the adaptive clipping count must not cost more \
             privacy than the gradient";
            return Err(DpError::parameter("count_noise", sigma, requirement));
        }
        Ok((z * z / denominator).sqrt())
    }

    /// Returns the maximum of `float_error` and the bound for a plain f64 sum, plus the rotation's rounding error in a stored
    /// job with `compact`.
    ///
    /// The plain-sum bound grows with the square of `max_units_per_node`: 2 % at ten million, 55 % at fifty million. A job's
    /// plan therefore caps `max_units_per_node` at 2^20, even if the table is larger. Nodes add up partial sums, and
    /// `float_error` covers the smaller error of that method.
    ///
    /// # Errors
    /// If `max_units_per_node` is outside its domain.
    pub fn effective_float_error(&self) -> Result<f64, DpError> {
        let rotation = self.compact.map_or(0.0, |_| ROTATION_ERROR);
        Ok(self.float_error.max(summation_error(self.max_units_per_node)?) + rotation)
    }

    /// Validates the range of every parameter.
    ///
    /// # Errors
    /// The first parameter that is outside its domain.
    pub fn validate(&self) -> Result<(), DpError> {
        check_range("clip_norm", self.clip_norm, 1e-30, 1e30, "between 1e-30 and 1e30")?;
        if self.dimension == 0 || self.dimension > 1 << 40 {
            return Err(DpError::parameter("dimension", self.dimension, "between 1 and 2^40"));
        }
        let (low, high) = (MIN_NOISE_MULTIPLIER, MAX_NOISE_MULTIPLIER);
        check_range("noise_multiplier", self.noise_multiplier, low, high, "between 0.01 and 1e9")?;
        let min_rate = f64::MIN_POSITIVE;
        check_range("sampling_rate", self.sampling_rate, min_rate, 1.0, "in (0, 1]")?;
        check_range("float_error", self.float_error, 0.0, 1.0, "between 0 and 1")?;
        let room = self.room.unwrap_or(1.0);
        check_range("room", room, 1e-30, 1e30, "between 1e-30 and 1e30")?;
        if self.min_survivors > self.cohort {
            let requirement = "at most the cohort size";
            return Err(DpError::parameter("min_survivors", self.min_survivors, requirement));
        }
        self.honest_survivors()?;
        self.check_fallback()?;
        if let Some(rounding) = self.rounding {
            rounding.validate()?;
            if self.exact || self.apart || self.compact.is_some() {
                let requirement = "absent with `exact`, `apart` or `compact`";
                return Err(DpError::parameter("rounding", "set", requirement));
            }
        }
        if self.exact {
            return exact::check(self);
        }
        self.effective_float_error()?;
        self.count_share()?;
        self.compact.map_or(Ok(()), Compact::validate)?;
        if self.count_noise.is_some() && self.dimension < 2 {
            return Err(DpError::parameter(
                "dimension",
                self.dimension,
                "at least 2 with adaptive clipping",
            ));
        }
        Ok(())
    }
}
