//! Calibrates a job's noise to a target epsilon.

use super::{Accountant, JobPrivacy, Part, Planned};
use crate::account;
use crate::accountant::functions::ln_1p;
use crate::accountant::{GaussianLimit, RdpCurve, SampledNoise, calibrate, epsilon};
use crate::error::{DpError, in_range};
use crate::mechanism::{Release, ReleaseParameters};

/// Plans store noise multipliers as multiples of the reciprocal of this number.
const STEPS: f64 = 1000.0;
/// The search range for the noise multiplier, in those multiples.
const LEAST: u64 = 10;
const MOST: u64 = 1_000_000_000;

/// Relative tolerance for the effect of summation order on a sum of prices. It exceeds the budget ledgers' own
/// tolerance.
const SLACK: f64 = 4e-12;

impl JobPrivacy {
    /// Builds a job whose main releases have the smallest noise that meets a target epsilon, including all other
    /// releases and deductions. The noise multiplier is rounded up to a multiple of 1/1000, so that it can be written
    /// into a plan. `main` gives the kind, parameters, count and part; its noise multiplier is ignored.
    ///
    /// With [`Accountant::Losses`], the whole job also fits into a new account of that epsilon and delta, so that no
    /// agency with such a budget refuses it. This takes about 1 % more noise than the target alone at sampling rates of
    /// at least 0.1, and more for small rates and few releases: 5 % for 22 releases at 0.01, and 8 % or more at 0.001.
    /// All parties compute bit-identical results, because no math library is involved unless the job fits no account.
    ///
    /// # Errors
    /// If a parameter is outside its domain, if the target cannot be met, or if the noise does not fit
    /// into the lanes.
    pub fn calibrate(
        accountant: Accountant,
        target_epsilon: f64,
        delta: f64,
        others: Vec<Planned>,
        main: (&str, &ReleaseParameters, u32, Part),
    ) -> Result<Self, DpError> {
        in_range("target_epsilon", target_epsilon, 1e-6, 1e6, "between 1e-6 and 1e6")?;
        let (kind, parameters, count, part) = main;
        let account = match accountant {
            Accountant::Renyi => None,
            Accountant::Losses => account::first_count(target_epsilon, delta),
        };
        let more = More { rate: parameters.sampling_rate, count, part };
        let found = account.as_ref().map(|limit| more.least_noise(limit, &others));
        // If the job fits no account, calibrate with Renyi divergence instead.
        let (account, steps) = match found.transpose()?.flatten() {
            Some(steps) => (account, steps as f64),
            None => (None, (more.by_renyi(target_epsilon, delta, &others)? * STEPS).ceil()),
        };
        let job = |noise_multiplier: f64| -> Result<Self, DpError> {
            let parameters = ReleaseParameters { noise_multiplier, ..parameters.clone() };
            let release = Release::derive(&parameters)?;
            let main = Planned { kind: kind.to_owned(), release, count, part };
            Ok(Self { others: others.clone(), main, delta, accountant })
        };
        // Deductions from delta and discrete noise cost a little more than the ideal.
        let (mut steps, mut stride) = (steps, 1.0);
        loop {
            let candidate = job(steps / STEPS)?;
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
        let most = Part::larger_sum(&prices.collect::<Result<Vec<_>, _>>()?, |a, b| a + b);
        Ok(most * (1.0 + SLACK) <= limit.mu_squared)
    }
}

fn price(limit: &GaussianLimit, planned: &Planned) -> Result<(Part, f64), DpError> {
    let price = limit.price(&planned.release.continuous()?, planned.count)?;
    Ok((planned.part, price.of(planned.count)))
}

/// The releases whose noise is being calibrated.
struct More {
    rate: f64,
    count: u32,
    part: Part,
}

impl More {
    /// Returns the smallest noise multiplier, in thousandths, at which these releases and `others` fit into an account.
    /// Returns `None` if no noise suffices.
    fn least_noise(
        &self,
        limit: &GaussianLimit,
        others: &[Planned],
    ) -> Result<Option<u64>, DpError> {
        let Self { rate, count, part } = *self;
        let others =
            others.iter().map(|other| price(limit, other)).collect::<Result<Vec<_>, _>>()?;
        let all = Part::larger_sum(&others, |a, b| a + b);
        // Only other releases that use the same units reduce the available budget.
        let beside: Vec<_> = others.into_iter().filter(|(other, _)| part.meets(*other)).collect();
        let beside = Part::larger_sum(&beside, |a, b| a + b);
        let left = |spent: f64| limit.mu_squared - spent * (1.0 + SLACK);
        let rest = left(beside);
        if rest <= 0.0 || left(all) < 0.0 || count == 0 {
            return Ok(None);
        }
        let fits = |steps: u64| -> Result<bool, DpError> {
            let noise_multiplier = steps as f64 / STEPS;
            let noise = SampledNoise { sampling_rate: rate, noise_multiplier };
            Ok(limit.price(&noise, count)?.of(count) * (1.0 + SLACK) <= rest)
        };
        // Initial estimate: the loss of a subsampled release has approximately the variance q^2 (exp(1/z^2) - 1).
        let variance = rest / (f64::from(count) * rate * rate);
        let about = (STEPS / ln_1p(variance).sqrt()).clamp(LEAST as f64, MOST as f64) as u64;
        let (mut low, mut high) = (about, about);
        let mut stride = (about / 64).max(1);
        if fits(about)? {
            while low > LEAST {
                low = low.saturating_sub(stride).max(LEAST);
                if !fits(low)? {
                    break;
                }
                (high, stride) = (low, 2 * stride);
            }
        } else {
            loop {
                high = high.saturating_add(stride).min(MOST);
                if fits(high)? {
                    break;
                }
                if high == MOST {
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
    fn by_renyi(&self, target: f64, delta: f64, others: &[Planned]) -> Result<f64, DpError> {
        let curve = |tells: &dyn Fn(Part) -> bool| {
            let mut curve = RdpCurve::zero();
            for planned in others.iter().filter(|other| tells(other.part)) {
                curve += &planned.release.rdp()?.times(planned.count);
            }
            Ok::<_, DpError>(curve)
        };
        for unit in Part::APART {
            let floor = epsilon(&curve(&|part| part.tells_of(unit))?, delta)?.epsilon;
            if floor > target {
                return Err(DpError::Unreachable { target, delta, floor });
            }
        }
        let beside = curve(&|part| self.part.meets(part))?;
        calibrate(target, delta, &beside, self.count, self.rate, &RdpCurve::zero())
    }
}
