//! The limits of a privacy budget (an account) that spans many jobs, and the share of it that a release (one invocation
//! of the privacy mechanism) consumes. Budget ledgers and the cost estimates for jobs and queries both use
//! `AccountTerms`.
//!
//! An account uses two accounting methods. The first is Gaussian differential privacy ([`GaussianLimit`]), which
//! overcharges jobs with sampling rates of at least 0.1 by about one percent, and other jobs by more. The second is
//! Renyi divergence at one order, which is tighter for very many small jobs. A job fits if its cost is within the
//! remaining budget under at least one method. Once the account's spending fits only under Renyi accounting, the
//! Gaussian limit is permanently exhausted.
//!
//! The combination is also a privacy filter: its guarantee holds even if jobs are chosen adaptively. Let A be the event
//! that all spending stays within the first method's limit. Any event E splits into `E and A` and `E and not A`; in the
//! latter, all spending is within the second limit. With `P'` the probability on a neighbouring dataset,
//! `P(E and A) <= e^epsilon P'(E and A) + gaussian_delta` and
//! `P(E and not A) <= e^epsilon P'(E and not A) + renyi_delta`, where each method has its own part of delta. Accounts
//! created by software versions without Gaussian accounting always use only the second method.
//!
//! This module is independent of the ledger: the caller records who spends what on which data.

mod renyi;
mod spent;

use crate::accountant::{GaussianLimit, Price, RdpCurve, SampledNoise};
use crate::error::DpError;
use crate::mechanism::Release;

pub use renyi::{MIN_RESERVED_SHARE, best_order, conversion_cost};
pub use spent::{Spent, UNPRICED, round_up};

/// Minimum delta of an account. A smaller delta would barely cover the parts of delta that a job uses for the
/// probability that masking fails and for an attacker's advantage against the cryptography.
pub const MIN_DELTA: f64 = 1e-9;

/// Share of the spendable delta (delta without its `reserved_delta_share`) used to convert Renyi divergence to epsilon
/// when the account also uses Gaussian accounting.
const RENYI_DELTA_SHARE: f64 = 0.05;

/// Relative tolerance for the effect of summation order. It exceeds the rounding error of any realistic account.
const SUMMATION_TOLERANCE: f64 = 1e-12;

/// Relative amount by which a running job may exceed a Renyi limit. The first version of the software allowed
/// reservations to exceed the limit by this much.
const MAX_RENYI_OVERRUN: f64 = 2e-8;

/// The limits and accounting parameters of a privacy budget.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct AccountTerms {
    /// Maximum total epsilon of all jobs.
    pub epsilon: f64,
    /// The delta at which `epsilon` holds.
    pub delta: f64,
    /// The Renyi order at which costs are summed.
    pub order: u32,
    /// Maximum total Renyi divergence at `order`.
    pub rdp: f64,
    /// The limit in Gaussian differential privacy. `None` for accounts that predate this method.
    pub gaussian: Option<GaussianLimit>,
    /// Share of delta that neither Gaussian nor Renyi accounting spends. It covers the jobs' non-noise terms: failure
    /// probabilities, and the distance of the real noise and masks from ideal ones.
    pub reserved_delta_share: f64,
}

/// One of the two accounting methods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccountingMethod {
    /// By Gaussian differential privacy.
    Gaussian,
    /// By Renyi divergence at the account's order.
    Renyi,
}

impl AccountTerms {
    /// Creates the terms for an epsilon and delta. Returns `None` if delta is below [`MIN_DELTA`] or not below 1, if no
    /// Renyi order gives a positive budget, or if epsilon is so large (above about 25) that the non-noise terms of a
    /// hundred jobs use up half of delta.
    pub fn new(epsilon: f64, delta: f64) -> Option<Self> {
        let reserved_delta_share = reserved_share(epsilon, delta)?;
        let order = best_order(epsilon, renyi::spendable_delta(delta, reserved_delta_share))?;
        let gaussian = Some(initial_gaussian_limit(epsilon, delta)?);
        let terms = Self { epsilon, delta, order, rdp: 0.0, gaussian, reserved_delta_share };
        Some(Self { rdp: terms.rdp_for_epsilon(epsilon), ..terms })
    }

    /// Returns the terms with a lower epsilon, which strengthens the guarantee for all past and future releases.
    /// Returns `None` if `epsilon` is not lower or leaves nothing to spend.
    #[must_use]
    pub fn tightened(&self, epsilon: f64) -> Option<Self> {
        if epsilon.is_nan() || epsilon >= self.epsilon {
            return None;
        }
        let rdp = self.rdp_for_epsilon(epsilon).min(self.rdp);
        let gaussian = match &self.gaussian {
            Some(gaussian) => Some(gaussian.tightened(epsilon, self.gaussian_delta())?),
            None if rdp > 0.0 => None,
            None => return None,
        };
        Some(Self { epsilon, rdp, gaussian, ..*self })
    }

    /// Returns terms for the combined spending of two accounts. The returned terms give a guarantee at least as strong
    /// as either account's, and both accounts' spent amounts remain valid bounds without conversion. The smaller order
    /// is used, since Renyi divergence grows with the order.
    #[must_use]
    pub fn joined(&self, other: &Self) -> Self {
        let (epsilon, delta) = (self.epsilon.min(other.epsilon), self.delta.min(other.delta));
        let (order, reserved_delta_share) = (
            self.order.min(other.order),
            self.reserved_delta_share.max(other.reserved_delta_share),
        );
        let gaussian = match (&self.gaussian, &other.gaussian) {
            (Some(first), Some(second)) => Some(first.covering(second)),
            (first, second) => first.or(*second),
        };
        let joint = Self { epsilon, delta, order, rdp: 0.0, gaussian, reserved_delta_share };
        let tighten = |limit: GaussianLimit| {
            let exhausted = GaussianLimit { mu_squared: 0.0, ..limit };
            limit.tightened(epsilon, joint.gaussian_delta()).unwrap_or(exhausted)
        };
        let rdp = joint.rdp_for_epsilon(epsilon).min(self.rdp).min(other.rdp);
        Self { rdp, gaussian: gaussian.map(tighten), ..joint }
    }

    /// Whether these terms may replace those of an `account` that has already spent budget: the guarantee is at least
    /// as strong, and the spent amounts remain valid bounds.
    pub fn can_replace(&self, account: &Self) -> bool {
        let is_gaussian_compatible = match (&self.gaussian, &account.gaussian) {
            (Some(limit), Some(old)) => limit.bounds(old) && limit.mu_squared <= old.mu_squared,
            // A Gaussian limit cannot be dropped: Renyi accounting would then get all of the spendable delta, which is
            // more than its share under the old terms.
            (None, Some(_)) => false,
            (_, None) => true,
        };
        let is_as_strong = self.epsilon <= account.epsilon && self.delta <= account.delta;
        let is_rdp_within_limit = self.rdp <= account.rdp * (1.0 + SUMMATION_TOLERANCE);
        is_as_strong && is_gaussian_compatible && is_rdp_within_limit && self.order <= account.order
    }

    /// Returns the cost of `releases` releases of one kind: the Renyi divergence of each, and their `Price` in Gaussian
    /// differential privacy if both the account and the releases support that method. Returns `None` if the curve lacks
    /// the account's order.
    pub fn price(
        &self,
        curve: &RdpCurve,
        noise: Option<&SampledNoise>,
        releases: u32,
    ) -> Option<(f64, Option<Price>)> {
        let price = self.gaussian.as_ref().zip(noise);
        let price = price.and_then(|(limit, noise)| limit.price(noise, releases).ok());
        Some((curve.at(self.order)?, price))
    }

    /// Returns the share of the whole budget that one release consumes.
    ///
    /// # Errors
    /// If the release's fields have been changed to invalid values.
    pub fn share_of(&self, release: &Release) -> Result<f64, DpError> {
        let price = self.price(&release.rdp()?, Some(&release.continuous()?), 1);
        Ok(price.map_or(f64::INFINITY, |(rdp, price)| {
            let gaussian = price.map_or(UNPRICED, |price| price.total_for(1));
            self.share_of_remaining(&Spent::default(), &Spent { rdp, gaussian })
        }))
    }

    /// Returns `cost / (limit - spent)`, under the accounting method for which this share is smaller. A value above 1
    /// means that the cost exceeds the remaining budget.
    pub fn share_of_remaining(&self, spent: &Spent, cost: &Spent) -> f64 {
        let share = |spent: f64, cost: f64, capacity: f64| {
            // Reduce the capacity slightly, so that a cost with a share of at most 1 also passes `method_with_room`
            // despite rounding.
            let remaining = capacity * (1.0 - 1e-9) - spent;
            if remaining > 0.0 { cost / remaining } else { f64::INFINITY }
        };
        let gaussian =
            |limit: GaussianLimit| share(spent.gaussian, cost.gaussian, limit.mu_squared);
        let renyi = share(spent.rdp, cost.rdp, self.rdp);
        self.gaussian.map_or(f64::INFINITY, gaussian).min(renyi)
    }

    /// Returns the accounting method, preferring Gaussian to Renyi, under which `spent` plus `cost` is within the
    /// limit.
    pub fn method_with_room(&self, spent: &Spent, cost: &Spent) -> Option<AccountingMethod> {
        let fits = |spent: f64, cost: f64, capacity: f64| {
            (spent + cost) * (1.0 + SUMMATION_TOLERANCE) <= capacity
        };
        let gaussian = |limit: GaussianLimit| fits(spent.gaussian, cost.gaussian, limit.mu_squared);
        if self.gaussian.is_some_and(gaussian) {
            Some(AccountingMethod::Gaussian)
        } else {
            fits(spent.rdp, cost.rdp, self.rdp).then_some(AccountingMethod::Renyi)
        }
    }

    /// Whether `charged` is within the limit of `method`.
    pub fn covers(&self, charged: &Spent, method: AccountingMethod) -> bool {
        match (method, &self.gaussian) {
            (AccountingMethod::Gaussian, Some(limit)) => charged.gaussian <= limit.mu_squared,
            (AccountingMethod::Gaussian, None) => false,
            (AccountingMethod::Renyi, _) => charged.rdp <= self.rdp * (1.0 + MAX_RENYI_OVERRUN),
        }
    }

    /// Converts a spent amount to epsilon by the tighter method. Returns 0 if nothing is spent.
    pub fn epsilon_at(&self, spent: &Spent) -> f64 {
        let renyi = if spent.rdp > 0.0 {
            (spent.rdp + conversion_cost(self.order, self.renyi_delta())).next_up()
        } else {
            0.0
        };
        match &self.gaussian {
            Some(limit) => limit.epsilon(spent.gaussian, self.gaussian_delta()).min(renyi),
            None => renyi,
        }
    }

    /// Returns the epsilon of an arbitrarily small release. At a fixed Renyi order, the conversion to (epsilon, delta)
    /// adds the constant `conversion_cost` to epsilon, however small the first release is. Gaussian differential
    /// privacy has no such cost.
    pub fn min_epsilon(&self) -> f64 {
        self.epsilon_at(&Spent { rdp: f64::MIN_POSITIVE, gaussian: f64::MIN_POSITIVE })
    }

    /// Returns the share of the reserved delta that jobs' non-noise terms consume. A value above 1 means that they
    /// exceed it. `additive` is the sum of failure probabilities, and `distance` the distance between the real and
    /// ideal distributions.
    ///
    /// Replacing ideal noise and masks by real ones at total distance `D` turns an (epsilon, delta') guarantee into
    /// (epsilon, delta' + (1 + e^epsilon) D). This is evaluated at the account's epsilon limit, so it holds for any
    /// spending below it.
    pub fn delta_share(&self, additive: f64, distance: f64) -> f64 {
        renyi::delta_share(self.epsilon, self.delta * self.reserved_delta_share, additive, distance)
    }

    /// Returns the part of delta used by Gaussian accounting.
    fn gaussian_delta(&self) -> f64 {
        renyi::spendable_delta(self.delta, self.reserved_delta_share) * (1.0 - RENYI_DELTA_SHARE)
    }

    /// Returns the part of delta used by Renyi accounting, which is all of the spendable delta if there is no Gaussian
    /// limit.
    fn renyi_delta(&self) -> f64 {
        let part = if self.gaussian.is_some() { RENYI_DELTA_SHARE } else { 1.0 };
        renyi::spendable_delta(self.delta, self.reserved_delta_share) * part
    }

    /// Converts an epsilon to Renyi divergence at the account's order. The result is
    /// `max(0, epsilon - conversion_cost)`, rounded down.
    fn rdp_for_epsilon(&self, epsilon: f64) -> f64 {
        (epsilon - conversion_cost(self.order, self.renyi_delta())).next_down().max(0.0)
    }
}

/// Returns the Gaussian limit of a new account; see [`AccountTerms::new`]. The noise of jobs with a target epsilon
/// depends on it, so any change here affects a value on which all parties of a job must agree.
pub(crate) fn initial_gaussian_limit(epsilon: f64, delta: f64) -> Option<GaussianLimit> {
    let reserved_delta_share = reserved_share(epsilon, delta)?;
    GaussianLimit::new(
        epsilon,
        renyi::spendable_delta(delta, reserved_delta_share) * (1.0 - RENYI_DELTA_SHARE),
    )
}

fn reserved_share(epsilon: f64, delta: f64) -> Option<f64> {
    let is_valid = epsilon.is_finite() && (MIN_DELTA..1.0).contains(&delta);
    if is_valid { renyi::reserved_share(epsilon, delta) } else { None }
}

#[cfg(test)]
mod tests;
