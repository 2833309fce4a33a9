//! Calibrates a job's noise to a target epsilon.

use super::{Accountant, JobPrivacy, Part, ReleaseSeries};
use crate::account;
use crate::accountant::functions::ln_1p;
use crate::accountant::{GaussianLimit, RdpCurve, SampledNoise, calibrate, epsilon};
use crate::error::{DpError, check_range};
use crate::mechanism::{Release, ReleaseParameters};

/// Plans store noise multipliers in steps of 0.001. In this file, `steps` is a noise multiplier in thousandths.
const STEPS_PER_UNIT: f64 = 1000.0;
/// The search range for the noise multiplier, in thousandths.
const MIN_NOISE_STEPS: u64 = 10;
const MAX_NOISE_STEPS: u64 = 1_000_000_000;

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
        // The search above assumed continuous noise and the whole of delta. Discrete noise and the deductions from
        // delta both raise epsilon a little. Raise the noise multiplier until the real job meets the target.
        let (mut steps, mut stride) = (steps, 1.0);
        loop {
            let candidate = job(steps / STEPS_PER_UNIT)?;
            let fits = account.as_ref().map_or(Ok(true), |limit| candidate.fits(limit))?;
            match candidate.epsilon() {
                Ok(e) if fits && e.epsilon <= target_epsilon => return Ok(candidate),
                Ok(_) | Err(DpError::DeltaExhausted { .. }) => {}
                Err(other) => return Err(other),
            }
            steps += stride;
            stride *= 2.0;
        }
    }

    /// Whether an account that has spent nothing has room for all releases.
    fn fits(&self, limit: &GaussianLimit) -> Result<bool, DpError> {
        let prices = self.releases().map(|planned| price(limit, planned));
        let max_cost = Part::max_total_cost(&prices.collect::<Result<Vec<_>, _>>()?, |a, b| a + b);
        Ok(max_cost * (1.0 + SLACK) <= limit.mu_squared)
    }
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
