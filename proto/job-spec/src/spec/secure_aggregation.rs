//! The `[secure_aggregation]` section: how many agencies may collude or drop out, and how often a round is attempted.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_secagg::{MAX_COMPLETE_GRAPH, Thresholds};

use super::{ErrorCollector, SpecError};
use crate::serde_defaults::is_default;

/// Maximum number of attempts per round.
pub const MAX_ATTEMPTS: u16 = 16;

/// The smallest number of agencies whose sum may be unmasked; no derived survivor threshold is below it.
const MIN_SURVIVORS: u16 = 3;

/// A dropout fraction that the sparse pairwise masking graph tolerates for any number of agencies.
const SPARSE_DROPOUT: f64 = 0.1;

/// Thresholds of secure aggregation (see `proto/secagg`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SecureAggregationSpec {
    /// Fraction of the job's agencies that may collude with the aggregator (gamma in the protocol). At least one
    /// colluding agency is assumed, even if this is 0.
    pub corrupt_fraction: f64,
    /// Fraction of the job's agencies that may drop out of a round (delta in the protocol, unrelated to
    /// `privacy.delta`).
    /// Statistical analyses and jobs in privacy mode "none" ignore this setting, because each of their sums must
    /// include every agency.
    pub dropout_fraction: f64,
    /// Minimum number of agencies that a sum must include before it may be unmasked. The effective minimum is the
    /// larger of this value and the threshold derived from `corrupt_fraction` and `dropout_fraction`.
    pub min_survivors: u16,
    /// Maximum number of attempts per round, including the first, before the job stops. In a training job at real agencies,
    /// an attempt that costs no privacy budget and fails for a temporary reason does not count.
    pub max_attempts: u16,
    /// Number of attempts, over the whole job, that may fail after they were charged to the privacy budget. Each such
    /// training attempt uses up one round without changing the model, and unused spare attempts cost nothing. However,
    /// the job behaves as if `reserve_spare_attempts` were set if it has fewer than 4 rounds, or if `spare_attempts`
    /// exceeds both 10 and half the number of rounds.
    pub spare_attempts: u32,
    /// Whether to repeat a training round, instead of skipping it, if an attempt fails after it was charged to the
    /// privacy budget. The job's planned privacy cost then includes all `spare_attempts` in addition to the training
    /// rounds, so the same epsilon requires more noise.
    #[serde(skip_serializing_if = "is_default")]
    pub reserve_spare_attempts: bool,
    /// Calibrate the noise of every attempt for the smallest permitted number of survivors. By default a round is first
    /// tried with noise calibrated on the assumption that no invited agency drops out, and is repeated with more noise
    /// if an agency drops out.
    #[serde(skip_serializing_if = "is_default")]
    pub always_allow_dropouts: bool,
}

impl Default for SecureAggregationSpec {
    fn default() -> Self {
        Self {
            corrupt_fraction: 0.2,
            dropout_fraction: 0.2,
            min_survivors: 5,
            max_attempts: 3,
            spare_attempts: 10,
            reserve_spare_attempts: false,
            always_allow_dropouts: false,
        }
    }
}

impl SecureAggregationSpec {
    /// Returns the defaults for this number of agencies: a fifth may collude, and a fifth, but at least one agency, may
    /// be missing from a round. With more than [`MAX_COMPLETE_GRAPH`] agencies, the masking graph is sparse and only a
    /// tenth may be missing.
    #[must_use]
    pub fn for_agencies(agencies: usize) -> Self {
        let one_agency = 1.0 / agencies.max(3) as f64;
        let uses_complete_graph = agencies <= usize::from(MAX_COMPLETE_GRAPH);
        let section = Self::default();
        let dropout_fraction = if uses_complete_graph {
            section.dropout_fraction.max(one_agency)
        } else {
            SPARSE_DROPOUT
        };
        Self { dropout_fraction, min_survivors: MIN_SURVIVORS, ..section }
    }

    /// Raises `corrupt_fraction` so that a job of this many agencies tolerates at least `colluders` of them. Nothing
    /// changes if the job tolerates that many already, or if the protocol cannot with so few agencies.
    pub fn tolerate(&mut self, colluders: u16, agencies: usize) {
        let Ok(n) = u16::try_from(agencies) else { return };
        // A job tolerates ceil(fraction * n) colluders. Aiming at half an agency less gives exactly `colluders`, despite
        // floating-point rounding.
        let fraction = ((f64::from(colluders) - 0.5) / f64::from(n) * 1e4).ceil() / 1e4;
        let is_needed = f64::from(colluders) > (self.corrupt_fraction * f64::from(n) - 1e-9).ceil();
        if is_needed
            && fraction < 0.5
            && Thresholds::solve(n, fraction, self.dropout_fraction, self.min_survivors).is_ok()
        {
            self.corrupt_fraction = fraction;
        }
    }

    /// The defaults of [`Self::for_agencies`] for five agencies, used by serde and the settings reference.
    pub(super) fn usual() -> Self {
        Self::for_agencies(5)
    }

    pub(super) fn validate(&self) -> Result<(), SpecError> {
        let mut errors = ErrorCollector::default();
        for (field, is_valid, bounds) in [
            (
                "corrupt_fraction",
                (0.0..0.5).contains(&self.corrupt_fraction),
                "must be in [0, 0.5)",
            ),
            ("dropout_fraction", (0.0..1.0).contains(&self.dropout_fraction), "must be in [0, 1)"),
            (
                "max_attempts",
                (1..=MAX_ATTEMPTS).contains(&self.max_attempts),
                "must be between 1 and 16",
            ),
            ("spare_attempts", self.spare_attempts <= 100_000, "must be at most 100,000"),
        ] {
            errors.require(is_valid, &format!("secure_aggregation.{field}"), bounds);
        }
        errors.into_result()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_tolerates_the_requested_colluders_if_they_are_at_most_half_of_its_agencies() {
        for n in 3..=40 {
            let colluders_of = |spec: &SecureAggregationSpec| {
                Thresholds::solve(n, spec.corrupt_fraction, spec.dropout_fraction, 3)
                    .unwrap()
                    .corrupt
            };
            let usual = SecureAggregationSpec::for_agencies(n.into());
            for wanted in 0..=n {
                let mut spec = usual.clone();
                spec.tolerate(wanted, n.into());
                if wanted <= colluders_of(&usual) || wanted > n / 2 {
                    assert_eq!(spec, usual, "{wanted} of {n}");
                } else {
                    assert_eq!(colluders_of(&spec), wanted, "{wanted} of {n}");
                }
            }
        }
    }
}
