//! The public inputs of compact encoding: its precision, and the largest batch for which its integers have room.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error::{DpError, check_range};

/// The settings of compact encoding.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Compact {
    /// The precision, up to 100: the number of rounding steps in one standard deviation of an agency's noise. Privacy needs at
    /// least 3, so smaller values act as 3. Rounding raises the noise by a factor of about `1 + 1 / (24 * resolution^2)`, and
    /// doubling the resolution costs one bit per value.
    pub resolution: f64,
}

/// The public inputs of a release in compact encoding.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rounding {
    /// The smallest number of steps in the sigma of a node's noise share, from 3 to 100.
    pub resolution: f64,
    /// The number of privacy units in a node's batch that must fit even if their contributions are all equal.
    pub max_batch: u64,
}

impl Rounding {
    /// The coarsest resolution. It keeps tau below 1e-37, which privacy needs: the budget ledger and the privacy-loss
    /// accountant cover tau only by their rounding margins.
    pub const MIN_RESOLUTION: f64 = 3.0;

    /// Returns the rounding for a node that samples at `sampling_rate` from `declared` privacy units, with room for twice as
    /// many.
    pub fn new(settings: Option<Compact>, sampling_rate: f64, declared: u64) -> Self {
        let units = 2.0 * declared as f64;
        Self {
            resolution: settings.map_or(0.0, |s| s.resolution).max(Self::MIN_RESOLUTION),
            max_batch: sample_size_bound(sampling_rate * units).min(units) as u64,
        }
    }

    pub(super) fn validate(self) -> Result<(), DpError> {
        let least = Self::MIN_RESOLUTION;
        check_range("rounding.resolution", self.resolution, least, 100.0, "between 3 and 100")
    }
}

/// Returns an upper bound, exceeded with probability below 1e-13, on the size of a Poisson sample with expectation
/// `mean`, and on any sum of independent weights between 0 and 1 whose expected total is `mean`. It is Bernstein's
/// inequality at `t = 8 sqrt(mean) + 24`, where `t^2 / (2 mean + 2t/3)` is at least 32. It is used only to size the
/// clamp.
pub fn sample_size_bound(mean: f64) -> f64 {
    (mean + 8.0 * mean.sqrt() + 24.0).ceil()
}
