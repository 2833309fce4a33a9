//! A privacy filter for adaptively chosen jobs. Each job's privacy-loss distribution is converted to a price: a single
//! additive number that is an upper bound on its cost. An account is a privacy budget, and an amount is a sum of
//! prices.
//!
//! **Currency.** Let `F_s(e)` be the hockey-stick divergence, at `exp(e)`, of a reference mechanism whose loss has
//! three parts: that of Gaussian noise at `mu^2 = s`; occasional finite *jumps*, at a small rate per unit of s; and,
//! more rarely, an infinite loss. Rates add up, so composing two reference mechanisms gives the one for the sum:
//! `F_a * F_b = F_(a+b)`, where `(J * V)(e)` is the mean of `V(e - L)` over the loss L of J (and 1 where L is
//! infinite). If, for every output of J, the subsequent mechanism is bounded by V, then their composition is bounded by
//! `J * V`. The proof below uses only these two composition rules. For Gaussian noise alone, the result is the filter
//! of Smith and Thakurta, "Fully adaptive composition for Gaussian differential privacy" (2022). The jumps and infinite
//! losses cover the tails of jobs with few rounds at small sampling rates, which Gaussian noise alone would cover only
//! at a much larger `mu^2`.
//!
//! **Invariant.** An account with remaining budget b and no job in progress guarantees `F_b` for its future releases.
//! Every permitted action must preserve this guarantee, so it holds from the first job to the last: all releases
//! together are (epsilon, delta)-private if `F_S(epsilon) <= delta` for the total budget S.
//!
//! **A job** of M steps is priced by backward induction. Its price is a one-time charge f (`Price::first`) and a charge
//! c per step (`Price::each`). With m steps remaining, it may stop and be refunded `m c`, or take one more step J:
//! `W_m = max(F_(m c), J * W_(m-1))`, where `W_0` is the curve of releasing nothing. If `W_M <= F_(f + M c)`, the job
//! may start by reserving that amount, pay f with its first step and c with every step, and stop at any time. Meanwhile
//! the account guarantees `W_m * F_b`, with the composition (`*`) of all jobs' W in place of `W_m` if several jobs run.
//! A step may comprise several releases. A job that stops within a step has paid for the whole step but made only some
//! of the step's releases.
//!
//! **The amount paid is itself a bound**, since f is chosen so that `W_m <= F_(f + m c)` holds for every m: a job
//! limited to m steps from the start would have fitted into an account of the amount that it paid. Amounts may
//! therefore be converted to an epsilon, compared with a limit that is smaller than the account's, and added to those
//! of another ledger.
//!
//! **Accounts with different limits** have different rates of jumps and infinite losses, so their amounts are in
//! different currencies. One currency bounds another without conversion if three quantities are at least as large in
//! the first: the rate of infinite losses, the mean size of a positive jump, and the hockey-stick divergence of the
//! jumps alone per unit of s, which is `leak / (2 decay + 1)` at `e = 0`. The first currency's F then dominates the
//! second's for each small increment of s, and so for the total.
//!
//! **The noise for a target epsilon is derived from prices** (`budget/target.rs`), and all parties of a job must agree
//! on it. Changing the price of a release therefore requires a new manifest version.
//!
//! The inequalities hold for every epsilon and for both neighbouring datasets: with one privacy unit added, and with
//! one removed. Both directions are computed for epsilon from 0 upwards: F is the same against either neighbour, and
//! `H(-e) = 1 - exp(-e) (1 - H'(e))`, where H and H' are the hockey-stick divergences of the two directions, gives the
//! values for negative epsilon. A release on a Poisson sample is dominated by the release of one number that a unit
//! shifts by the full sensitivity, even if the original release was chosen adaptively (Zhu, Dong, Wang, "Optimal
//! accounting of differential privacy via characteristic function", 2022, theorems 10 and 11).

mod convolution;
mod normal;
mod planned_job;
mod price;
mod window;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use serde::{Deserialize, Serialize};

use super::LossMechanism;
use crate::error::DpError;
use normal::{PrivacyProfile, hockey_stick};

pub use planned_job::JobLoss;

/// Shares of delta taken by infinite losses and by jumps when an account is exhausted.
const INFINITE_LOSS_DELTA_SHARE: f64 = 0.08;
const JUMP_DELTA_SHARE: f64 = 0.01;

/// Decay rate of the jump sizes, relative to the rate at which the whole account's delta falls with epsilon.
const RELATIVE_JUMP_DECAY: f64 = 0.8;

/// A price that exceeds every account's limit.
const UNAFFORDABLE: f64 = 1e6;

/// Larger noise multipliers are priced as if they had this value.
const MAX_PRICED_NOISE: f64 = 1e3;

/// A price that is computed once. Concurrent callers wait for the result.
type CachedPrice = Arc<OnceLock<Price>>;

/// Cached prices. A job's prices are needed several times whenever the job is offered to a node, and by all agencies of
/// a simulation at once.
static PRICE_CACHE: Mutex<BTreeMap<[u64; 7], CachedPrice>> = Mutex::new(BTreeMap::new());

/// Maximum number of cached prices.
const MAX_CACHED_PRICES: usize = 4096;

/// An account's limit and currency (see the module documentation) in Gaussian differential privacy.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GaussianLimit {
    /// Maximum total `mu^2` of all jobs.
    pub mu_squared: f64,
    /// Rate of infinite losses per unit of `mu^2`.
    pub failure: f64,
    /// Rate of finite jumps in the loss per unit of `mu^2`.
    pub leak: f64,
    /// Reciprocal of the mean size of a positive jump.
    pub decay: f64,
}

/// The parameters that determine the privacy loss of Gaussian noise on a Poisson sample.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SampledNoise {
    /// Probability that a unit is in the sample, in (0, 1].
    pub sampling_rate: f64,
    /// Standard deviation of the noise divided by the sensitivity.
    pub noise_multiplier: f64,
}

/// The price of releases of one kind, in `mu^2`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Price {
    /// One-time charge at the first release, in addition to `each`.
    pub first: f64,
    /// Number of releases per step.
    pub step: u32,
    /// Charge at the start of each step.
    pub each: f64,
}

impl GaussianLimit {
    /// Creates the limit of a new account. Returns `None` if epsilon or delta leaves nothing to spend.
    pub fn new(epsilon: f64, delta: f64) -> Option<Self> {
        if !(epsilon > 0.0 && epsilon.is_finite() && delta > 0.0 && delta < 1.0) {
            return None;
        }
        let gaussian_delta = delta * (1.0 - INFINITE_LOSS_DELTA_SHARE - JUMP_DELTA_SHARE);
        let mu_squared =
            largest_fitting(|amount| hockey_stick(amount.sqrt(), epsilon).high <= gaussian_delta)?;
        // The Gaussian's `ln delta` falls at a rate of about `epsilon / mu^2 - 1/2` per unit of epsilon.
        let decay = RELATIVE_JUMP_DECAY * (epsilon / mu_squared - 0.5).max(1.0);
        let pure_gaussian = Self { mu_squared, failure: 0.0, leak: 0.0, decay };
        let delta_per_jump = PrivacyProfile::new(&pure_gaussian, mu_squared).jump_excess(epsilon);
        let limit = Self {
            failure: INFINITE_LOSS_DELTA_SHARE * delta / mu_squared,
            leak: JUMP_DELTA_SHARE * delta / (delta_per_jump * mu_squared),
            ..pure_gaussian
        };
        limit.with_epsilon(epsilon, delta)
    }

    /// Lowers the limit to an epsilon and delta that do not exceed the account's own. Prices already paid stay valid.
    /// Returns `None` if nothing can be spent.
    #[must_use]
    pub fn tightened(&self, epsilon: f64, delta: f64) -> Option<Self> {
        let limit = self.with_epsilon(epsilon, delta)?;
        Some(Self { mu_squared: limit.mu_squared.min(self.mu_squared), ..limit })
    }

    /// Whether amounts in the currency of `other` remain upper bounds in this account's currency without conversion.
    /// The accounts' `mu_squared` limits do not matter.
    pub fn bounds(&self, other: &Self) -> bool {
        let jump_excess_rate = |limit: &Self| limit.leak / (2.0 * limit.decay + 1.0);
        let covers_jumps =
            self.decay <= other.decay && jump_excess_rate(self) >= jump_excess_rate(other);
        covers_jumps && self.failure >= other.failure
    }

    /// Returns a currency in which both accounts' amounts are valid bounds without conversion, with the lower of the
    /// two limits.
    #[must_use]
    pub fn covering(&self, other: &Self) -> Self {
        let decay = self.decay.min(other.decay);
        // Rescale a limit's `leak` to the common decay so that `leak / (2 decay + 1)` is preserved, rounding upwards.
        let leak = |limit: &Self| {
            if limit.decay == decay {
                limit.leak
            } else {
                let rate = limit.leak * (2.0 * decay + 1.0) / (2.0 * limit.decay + 1.0);
                rate * (1.0 + 8.0 * f64::EPSILON)
            }
        };
        Self {
            mu_squared: self.mu_squared.min(other.mu_squared),
            failure: self.failure.max(other.failure),
            leak: leak(self).max(leak(other)),
            decay,
        }
    }

    /// Returns the same rates with the largest `mu^2` that still gives (epsilon, delta)-privacy.
    fn with_epsilon(&self, epsilon: f64, delta: f64) -> Option<Self> {
        let fits = |amount: f64| PrivacyProfile::new(self, amount).at(epsilon).high <= delta;
        Some(Self { mu_squared: largest_fitting(fits)?, ..*self })
    }

    /// Converts an amount to epsilon, rounded upwards; 0 for a zero amount. The result is infinite if `amount` exceeds
    /// about eleven times `mu_squared`, where infinite losses exhaust delta.
    pub fn epsilon(&self, amount: f64, delta: f64) -> f64 {
        if amount <= 0.0 {
            return 0.0;
        }
        let profile = PrivacyProfile::new(self, amount);
        if profile.infinite_mass > 0.9 * delta {
            return f64::INFINITY;
        }
        let fits = |epsilon: f64| profile.at(epsilon).high <= delta;
        if fits(0.0) {
            return 0.0;
        }
        let (mut low, mut high) = (0.0, 1.0);
        while !fits(high) {
            (low, high) = (high, 2.0 * high);
        }
        while high - low > 1e-12 * high {
            let middle = f64::midpoint(low, high);
            if fits(middle) { high = middle } else { low = middle }
        }
        high
    }

    /// Returns the price for a job that makes at most `releases` releases. If they would cost more than a few times
    /// this account's limit, the price is one that no account can afford.
    ///
    /// # Errors
    /// If a parameter is outside its domain.
    pub fn price(&self, noise: &SampledNoise, releases: u32) -> Result<Price, DpError> {
        let SampledNoise { sampling_rate, noise_multiplier } = *noise;
        LossMechanism::SampledGaussian { sampling_rate, noise_multiplier }.validate()?;
        // Without sampling, a release is a plain Gaussian mechanism with `mu = 1 / noise_multiplier`. The last factor
        // rounds the price upwards.
        if sampling_rate == 1.0 {
            let each = (1.0 / (noise_multiplier * noise_multiplier)) * (1.0 + 4.0 * f64::EPSILON);
            return Ok(Price { first: 0.0, step: 1, each });
        }
        let (noise_multiplier, releases) =
            (noise_multiplier.min(MAX_PRICED_NOISE), releases.max(1));
        let unaffordable = Price { first: UNAFFORDABLE, step: releases, each: UNAFFORDABLE };
        if self.mu_squared <= 0.0 {
            return Ok(unaffordable);
        }
        let noise = SampledNoise { sampling_rate, noise_multiplier };
        let price = self.cache_entry(&noise, releases);
        Ok(*price
            .get_or_init(|| price::compute_price(self, &noise, releases).unwrap_or(unaffordable)))
    }

    /// Returns the cache entry for a price, creating it if necessary.
    fn cache_entry(&self, noise: &SampledNoise, releases: u32) -> CachedPrice {
        let Self { mu_squared, failure, leak, decay } = *self;
        let SampledNoise { sampling_rate, noise_multiplier } = *noise;
        let terms = [sampling_rate, noise_multiplier, mu_squared, failure, leak, decay];
        let [a, b, c, d, e, f] = terms.map(f64::to_bits);
        let key = [a, b, c, d, e, f, u64::from(releases)];
        let Ok(mut cache) = PRICE_CACHE.lock() else { return CachedPrice::default() };
        if cache.len() >= MAX_CACHED_PRICES && !cache.contains_key(&key) {
            cache.clear();
        }
        Arc::clone(cache.entry(key).or_default())
    }
}

impl Price {
    /// Returns the total charge for the first `releases` releases, rounded upwards. It is non-decreasing in `releases`.
    pub fn total_for(&self, releases: u32) -> f64 {
        if releases == 0 {
            return 0.0;
        }
        let steps = f64::from(releases.div_ceil(self.step.max(1)));
        (self.first + (self.each * steps).next_up()).next_up()
    }

    /// Whether all fields are finite and within their domains.
    pub fn is_valid(&self) -> bool {
        let finite = self.first.is_finite() && self.each.is_finite();
        finite && self.first >= 0.0 && self.each > 0.0 && self.step > 0
    }
}

/// Returns the largest amount for which `fits` is true, rounded downwards, or `None` if that amount is below about
/// 1e-12.
fn largest_fitting(fits: impl Fn(f64) -> bool) -> Option<f64> {
    let (mut low, mut high) = (0.0, 1.0);
    while fits(high) {
        (low, high) = (high, 2.0 * high);
    }
    while high - low > 1e-13 * high && high > 1e-12 {
        let middle = f64::midpoint(low, high);
        if fits(middle) { low = middle } else { high = middle }
    }
    (low > 0.0).then_some(low)
}

#[cfg(test)]
mod tests;
