//! Composes the privacy costs of all of a job's releases into one (epsilon, delta) guarantee.

use super::noise::NoiseAccounting;
use super::{Accountant, Adversary, DeltaTerms, Guarantee, JobPrivacy, Part, ReleaseSeries};
use crate::accountant::functions::exp;
use crate::accountant::{Epsilon, RdpCurve};
use crate::assumptions::{CRYPTO_ADVANTAGE, MASKING_FAILURE};
use crate::error::DpError;
use crate::mechanism::Release;

impl JobPrivacy {
    /// Creates a job with releases of one kind.
    pub fn new(kind: &str, release: Release, count: u32, delta: f64) -> Self {
        let main = ReleaseSeries { kind: kind.to_owned(), release, count, part: Part::default() };
        Self { others: Vec::new(), main, delta, accountant: Accountant::default() }
    }

    /// Each kind of release, in the order in which costs are added up and the privacy statement lists them.
    pub fn releases(&self) -> impl Iterator<Item = &ReleaseSeries> {
        self.others.iter().chain([&self.main])
    }

    /// Releases of a kind, if the job has any.
    pub fn release(&self, kind: &str) -> Option<&ReleaseSeries> {
        self.releases().find(|planned| planned.kind == kind)
    }

    /// Returns the job with different release counts. Kinds in `others` with a count of zero are dropped.
    #[must_use]
    pub fn with_counts(&self, count: impl Fn(&str) -> u32) -> Self {
        let with_new_count = |planned: &ReleaseSeries| ReleaseSeries {
            count: count(&planned.kind),
            ..planned.clone()
        };
        let others =
            self.others.iter().map(with_new_count).filter(|planned| planned.count > 0).collect();
        Self { others, main: with_new_count(&self.main), ..*self }
    }

    /// Returns the job's Renyi curve against a coalition of the aggregator and the maximum tolerated number of
    /// agencies, which is the case that the budget ledger charges.
    ///
    /// # Errors
    /// From the accountant, for parameters outside its domain.
    pub fn rdp(&self) -> Result<RdpCurve, DpError> {
        self.rdp_against(Adversary::Colluders)
    }

    /// Renyi curve of the whole job against an adversary.
    ///
    /// # Errors
    /// As [`JobPrivacy::rdp`].
    pub fn rdp_against(&self, adversary: Adversary) -> Result<RdpCurve, DpError> {
        let mut totals: Vec<_> =
            self.unit_parts().map(|unit_part| (unit_part, RdpCurve::zero())).collect();
        for ReleaseSeries { release, count, part, .. } in self.releases() {
            let series_curve =
                release.rdp_with_honest(adversary.honest_shares(release))?.times(*count);
            for (_, total) in totals.iter_mut().filter(|(unit_part, _)| part.includes(*unit_part)) {
                *total += &series_curve;
            }
        }
        Ok(totals.iter().fold(RdpCurve::zero(), |larger, (_, total)| larger.pointwise_max(total)))
    }

    /// Returns the data partitions (training, held-out) to which a privacy unit can belong. If every release uses all
    /// units, both partitions have the same cost, so only the first is returned.
    pub(super) fn unit_parts(&self) -> impl Iterator<Item = Part> + use<> {
        let is_partitioned = self.releases().any(|planned| !planned.part.is_all());
        Part::DISJOINT.into_iter().take(if is_partitioned { Part::DISJOINT.len() } else { 1 })
    }

    /// Returns the epsilon that the budget ledger records for this job. It holds against a coalition of the aggregator
    /// and the maximum tolerated number of agencies.
    ///
    /// # Errors
    /// As [`JobPrivacy::rdp`], or [`DpError::DeltaExhausted`].
    pub fn epsilon(&self) -> Result<Epsilon, DpError> {
        Ok(self.guarantee(Adversary::Colluders)?.epsilon)
    }

    /// The guarantee against an adversary.
    ///
    /// Real noise and masks differ from ideal ones, so delta is reduced by `(1 + e^epsilon)` times the distance between
    /// the ideal and the real distribution, where epsilon is the value being computed. The deductions are therefore
    /// evaluated at `at_epsilon`, slightly above the current estimate, and the computation repeats until the resulting
    /// epsilon is at most `at_epsilon`.
    ///
    /// # Errors
    /// As [`JobPrivacy::rdp`], or [`DpError::DeltaExhausted`] if the deductions exceed half of delta (then no guarantee
    /// can be stated against this adversary).
    pub fn guarantee(&self, adversary: Adversary) -> Result<Guarantee, DpError> {
        let noise = NoiseAccounting::new(self, adversary)?;
        let distance = self.sampler_distance(adversary)?;
        let (masking, advantage) =
            if adversary.relies_on_masking(self.main.release.parameters.noise) {
                (MASKING_FAILURE, CRYPTO_ADVANTAGE)
            } else {
                (0.0, 0.0)
            };
        let rounding = self
            .releases()
            .map(|planned| planned.release.rounding_failure() * f64::from(planned.count))
            .sum::<f64>();
        let mut current_epsilon = noise.epsilon(self.delta)?.epsilon;
        loop {
            let at_epsilon = current_epsilon * (1.0 + 1e-6) + 1e-6;
            let factor = 1.0 + exp(at_epsilon);
            let (sampler, cryptography) = (factor * distance, factor * advantage);
            let deductions = (rounding + sampler + masking + cryptography) * (1.0 + 1e-12);
            // Deductions may take at most half of delta. Beyond that, epsilon diverges.
            if deductions.is_nan() || deductions > self.delta / 2.0 {
                return Err(DpError::DeltaExhausted { delta: self.delta, epsilon: at_epsilon });
            }
            let remaining = (self.delta - deductions).next_down();
            let result = noise.epsilon(remaining)?;
            if result.epsilon <= at_epsilon {
                let delta_terms =
                    DeltaTerms { rounding, sampler, masking, cryptography, at_epsilon, remaining };
                let epsilon = Epsilon { delta: self.delta, ..result };
                return Ok(Guarantee { epsilon, delta_terms });
            }
            current_epsilon = result.epsilon;
        }
    }

    /// Returns the epsilon of the noise alone against the tolerated colluders, at the whole `delta`: unlike
    /// `guarantee`, it deducts nothing for rounding, the noise sampler, masking or cryptography.
    pub(super) fn noise_epsilon(&self, delta: f64) -> Result<Epsilon, DpError> {
        NoiseAccounting::new(self, Adversary::Colluders)?.epsilon(delta)
    }

    /// Total variation between the job's real and ideal honest noise: `sum count * h * d * TV`, summed over the kinds
    /// of release, for `count` releases, h noise shares that the adversary does not know, d coordinates and a distance
    /// TV per sampled noise value.
    fn sampler_distance(&self, adversary: Adversary) -> Result<f64, DpError> {
        let mut total = 0.0;
        for ReleaseSeries { release, count, .. } in self.releases() {
            let shares = f64::from(adversary.honest_shares(release));
            let samples = f64::from(*count) * shares * release.parameters.dimension as f64;
            total += samples * release.sampler_variation()?;
        }
        // The factor keeps the result an upper bound despite floating-point rounding.
        Ok(total * (1.0 + 1e-12))
    }
}
