//! Calibrates a job's noise to a target epsilon.

use super::{Accountant, Adversary, JobPrivacy, Part, ReleaseSeries};
use crate::account;
use crate::accountant::functions::{exp, ln_1p};
use crate::accountant::{GaussianLimit, RdpCurve, SampledNoise, calibrate, epsilon};
use crate::assumptions::CRYPTO_ADVANTAGE;
use crate::error::{DpError, check_range};
use crate::mechanism::{Release, ReleaseParameters};

/// Plans store noise multipliers in steps of 0.001. In this file, `steps` is a noise multiplier in thousandths.
const STEPS_PER_UNIT: f64 = 1000.0;
/// The search range for the noise multiplier, in thousandths.
const MIN_NOISE_STEPS: u64 = 10;
const MAX_NOISE_STEPS: u64 = 1_000_000_000;

/// A target is large if one job's cryptographic deduction takes this share of delta. An account needs room for 100 such
/// deductions in half of its delta.
const LARGE_TARGET_DELTA_SHARE: f64 = 1.0 / 256.0;

/// A larger power of e is irrelevant beside any delta, and may overflow.
const MAX_EXPONENT: f64 = 100.0;

/// Relative tolerance for the effect of summation order on a sum of prices (the releases' privacy costs in `mu^2` of
/// Gaussian differential privacy). This tolerance exceeds the budget ledgers' own tolerance.
const SLACK: f64 = 4e-12;

impl JobPrivacy {
    /// Builds a job whose main releases have the smallest noise that meets a target epsilon, including all other
    /// releases and the deductions from delta for rounding, sampler error, masking and cryptographic failure. The noise
    /// multiplier is rounded up to a multiple of 1/1000, so that it can be written into a plan. `main` gives the kind,
    /// parameters, count and data partition of the main releases; the noise multiplier in those parameters is ignored.
    ///
    /// With the privacy loss distribution accountant ([`Accountant::Losses`]), the whole job also fits into a new
    /// privacy budget (account) of that epsilon and delta, so that no agency with such a budget refuses the job.
    /// Fitting into that budget takes about 1 % more noise than merely meeting the target epsilon at sampling rates of
    /// at least 0.1, and more for small rates and few releases: 5 % for 22 releases at 0.01, and 8 % or more at 0.001.
    /// All parties compute bit-identical results, because the search uses no platform-dependent math library. The
    /// exception is a job that cannot fit such an account with any amount of noise, which falls back to Renyi
    /// calibration.
    ///
    /// A [large](Self::is_large_target) target gets up to twice the necessary noise. Released manifests depend on that, and
    /// [`Self::calibrate_with_least_noise`] avoids it.
    ///
    /// # Errors
    /// If a parameter is outside its domain, if the target cannot be met, or if the noise would overflow the vector's
    /// integer elements (lanes).
    pub fn calibrate(
        accountant: Accountant,
        target_epsilon: f64,
        delta: f64,
        others: Vec<ReleaseSeries>,
        main: (&str, &ReleaseParameters, u32, Part),
    ) -> Result<Self, DpError> {
        Self::search_noise(accountant, (target_epsilon, delta), others, main, false)
    }

    /// Like [`Self::calibrate`], but a [large](Self::is_large_target) target gets the least noise at which the job has a
    /// guarantee within that target.
    ///
    /// # Errors
    /// As [`Self::calibrate`].
    pub fn calibrate_with_least_noise(
        accountant: Accountant,
        target_epsilon: f64,
        delta: f64,
        others: Vec<ReleaseSeries>,
        main: (&str, &ReleaseParameters, u32, Part),
    ) -> Result<Self, DpError> {
        let minimises = Self::is_large_target(target_epsilon, delta);
        Self::search_noise(accountant, (target_epsilon, delta), others, main, minimises)
    }

    /// Whether a target is near or above the largest epsilon that an account can have, which is about 25 at a delta of 1e-6.
    /// Renyi calibration is loose there, and the target may also exceed [`Self::max_epsilon`].
    #[must_use]
    pub fn is_large_target(target_epsilon: f64, delta: f64) -> bool {
        exp(target_epsilon.min(MAX_EXPONENT)) * CRYPTO_ADVANTAGE > delta * LARGE_TARGET_DELTA_SHARE
    }

    /// Returns the epsilon above which no guarantee can be stated, because the deductions that grow with `e^epsilon` would take
    /// more than half of delta. It is about 30 at a delta of 1e-6 if the job relies on masking.
    ///
    /// # Errors
    /// As [`Self::epsilon`].
    pub fn max_epsilon(&self) -> Result<f64, DpError> {
        let terms = self.guarantee(Adversary::Colluders)?.delta_terms;
        let distance = (terms.sampler + terms.cryptography) / (1.0 + exp(terms.at_epsilon));
        let available = self.delta / 2.0 - terms.rounding - terms.masking;
        Ok((available / distance - 1.0).ln())
    }

    fn search_noise(
        accountant: Accountant,
        (target_epsilon, delta): (f64, f64),
        others: Vec<ReleaseSeries>,
        main: (&str, &ReleaseParameters, u32, Part),
        minimises: bool,
    ) -> Result<Self, DpError> {
        check_range("target_epsilon", target_epsilon, 1e-6, 1e6, "between 1e-6 and 1e6")?;
        let (kind, parameters, count, part) = main;
        let account = match accountant {
            Accountant::Renyi => None,
            Accountant::Losses => account::initial_gaussian_limit(target_epsilon, delta),
        };
        let uncalibrated = UncalibratedReleases { rate: parameters.sampling_rate, count, part };
        let found = account.as_ref().map(|limit| uncalibrated.min_noise_steps(limit, &others));
        // If `account` is `None`, or no amount of noise keeps the job within that limit, calibrate with Renyi
        // divergence instead.
        let (account, steps) = match found.transpose()?.flatten() {
            Some(steps) => (account, steps as f64),
            None => (
                None,
                (uncalibrated.calibrate_with_renyi(target_epsilon, delta, &others)?
                    * STEPS_PER_UNIT)
                    .ceil(),
            ),
        };
        let job = |noise_multiplier: f64| -> Result<Self, DpError> {
            let parameters = ReleaseParameters { noise_multiplier, ..parameters.clone() };
            let release = Release::derive(&parameters)?;
            let main = ReleaseSeries { kind: kind.to_owned(), release, count, part };
            Ok(Self { others: others.clone(), main, delta, accountant })
        };
        let job_within_target = |steps: f64| -> Result<Option<Self>, DpError> {
            let candidate = job(steps / STEPS_PER_UNIT)?;
            let fits = account.as_ref().map_or(Ok(true), |limit| candidate.fits(limit))?;
            match candidate.epsilon() {
                Ok(e) if fits && e.epsilon <= target_epsilon => Ok(Some(candidate)),
                Ok(_) | Err(DpError::DeltaExhausted { .. }) => Ok(None),
                Err(other) => Err(other),
            }
        };
        // The search above assumed continuous noise and the whole of delta. Discrete noise and the deductions from
        // delta both raise epsilon a little. Raise the noise multiplier until the real job meets the target.
        let (mut steps, mut stride) = (steps, 1.0);
        let found = loop {
            if let Some(candidate) = job_within_target(steps)? {
                break candidate;
            }
            steps += stride;
            stride *= 2.0;
        };
        if !minimises {
            return Ok(found);
        }
        // Noise that is too small for the mechanism or the accountant does not meet the target either.
        Ok(lower_noise(steps, |steps| job_within_target(steps).ok().flatten()).unwrap_or(found))
    }

    /// Whether an account that has spent nothing has room for all releases.
    fn fits(&self, limit: &GaussianLimit) -> Result<bool, DpError> {
        let prices = self.releases().map(|planned| price(limit, planned));
        let max_cost = Part::max_total_cost(&prices.collect::<Result<Vec<_>, _>>()?, |a, b| a + b);
        Ok(max_cost * (1.0 + SLACK) <= limit.mu_squared)
    }
}

/// Returns the job with the least noise below `enough` steps that meets the target, if there is one. The noise first falls by
/// an eighth at a time, because the accountant is slow far below the result. A bisection follows.
fn lower_noise(
    mut enough: f64,
    job_within_target: impl Fn(f64) -> Option<JobPrivacy>,
) -> Option<JobPrivacy> {
    let (mut too_low, mut found) = (MIN_NOISE_STEPS as f64, None);
    while enough - too_low > 1.0 {
        let steps = ((too_low + enough) / 2.0).max(0.875 * enough).floor();
        match job_within_target(steps) {
            Some(candidate) => (found, enough) = (Some(candidate), steps),
            None => too_low = steps,
        }
    }
    found
}

/// Returns the data partition of a series of releases, and the series' total privacy cost in `mu^2`.
fn price(limit: &GaussianLimit, planned: &ReleaseSeries) -> Result<(Part, f64), DpError> {
    let price = limit.price(&planned.release.continuous()?, planned.count)?;
    Ok((planned.part, price.total_for(planned.count)))
}

/// The releases whose noise is being calibrated.
struct UncalibratedReleases {
    /// The sampling rate.
    rate: f64,
    count: u32,
    part: Part,
}

impl UncalibratedReleases {
    /// Returns the smallest noise multiplier, in thousandths, at which these releases and `others` fit into an account.
    /// Returns `None` if no noise suffices.
    fn min_noise_steps(
        &self,
        limit: &GaussianLimit,
        others: &[ReleaseSeries],
    ) -> Result<Option<u64>, DpError> {
        let Self { rate, count, part } = *self;
        let others =
            others.iter().map(|other| price(limit, other)).collect::<Result<Vec<_>, _>>()?;
        let others_cost = Part::max_total_cost(&others, |a, b| a + b);
        // Only other releases whose data partition overlaps this one reduce the available budget.
        let overlapping: Vec<_> =
            others.into_iter().filter(|(other, _)| part.overlaps(*other)).collect();
        let overlapping = Part::max_total_cost(&overlapping, |a, b| a + b);
        let budget_after = |spent: f64| limit.mu_squared - spent * (1.0 + SLACK);
        let available_budget = budget_after(overlapping);
        if available_budget <= 0.0 || budget_after(others_cost) < 0.0 || count == 0 {
            return Ok(None);
        }
        let fits = |steps: u64| -> Result<bool, DpError> {
            let noise_multiplier = steps as f64 / STEPS_PER_UNIT;
            let noise = SampledNoise { sampling_rate: rate, noise_multiplier };
            Ok(limit.price(&noise, count)?.total_for(count) * (1.0 + SLACK) <= available_budget)
        };
        // Initial estimate: the privacy loss of a release with sampling rate q and noise multiplier z has approximately
        // the variance q^2 (exp(1/z^2) - 1).
        let variance = available_budget / (f64::from(count) * rate * rate);
        let estimate = (STEPS_PER_UNIT / ln_1p(variance).sqrt())
            .clamp(MIN_NOISE_STEPS as f64, MAX_NOISE_STEPS as f64) as u64;
        let (mut low, mut high) = (estimate, estimate);
        let mut stride = (estimate / 64).max(1);
        if fits(estimate)? {
            while low > MIN_NOISE_STEPS {
                low = low.saturating_sub(stride).max(MIN_NOISE_STEPS);
                if !fits(low)? {
                    break;
                }
                (high, stride) = (low, 2 * stride);
            }
        } else {
            loop {
                high = high.saturating_add(stride).min(MAX_NOISE_STEPS);
                if fits(high)? {
                    break;
                }
                if high == MAX_NOISE_STEPS {
                    return Ok(None);
                }
                (low, stride) = (high, 2 * stride);
            }
        }
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            if fits(middle)? { high = middle } else { low = middle }
        }
        Ok(Some(high))
    }

    /// Returns the smallest noise multiplier according to the Renyi curves of the whole job.
    fn calibrate_with_renyi(
        &self,
        target: f64,
        delta: f64,
        others: &[ReleaseSeries],
    ) -> Result<f64, DpError> {
        let curve = |is_relevant: &dyn Fn(Part) -> bool| {
            let mut curve = RdpCurve::zero();
            for planned in others.iter().filter(|other| is_relevant(other.part)) {
                curve += &planned.release.rdp()?.times(planned.count);
            }
            Ok::<_, DpError>(curve)
        };
        // `floor` is the epsilon of the other releases alone, which no noise on the main releases can lower.
        for partition in Part::DISJOINT {
            let floor = epsilon(&curve(&|part| part.includes(partition))?, delta)?.epsilon;
            if floor > target {
                return Err(DpError::Unreachable { target, delta, floor });
            }
        }
        let overlapping = curve(&|part| self.part.overlaps(part))?;
        calibrate(target, delta, &overlapping, self.count, self.rate, &RdpCurve::zero())
    }
}
