//! The stored terms of a budget account, and the status that is shown to users.
//!
//! [`AccountTerms`] converts spending to epsilon and decides whether a cost fits the limit.

use serde::{Deserialize, Serialize};
use tributary_dp::GaussianLimit;
use tributary_dp::account::{AccountTerms, MIN_RESERVED_SHARE, Spent};

use super::grant::{DeltaCost, JobCost};
use super::unit::ProtectedUnit;

/// Terms of a dataset's account, fixed at registration.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BudgetLimit {
    /// Maximum total epsilon of all jobs.
    pub epsilon: f64,
    /// The delta at which the epsilon limit holds.
    pub delta: f64,
    /// Renyi order of the account.
    pub order: u32,
    /// The limit as Renyi divergence at that order.
    pub rdp: f64,
    /// The limit in Gaussian differential privacy. Absent in accounts that predate Gaussian accounting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gaussian: Option<GaussianLimit>,
    /// The privacy unit.
    #[serde(default)]
    pub unit: ProtectedUnit,
    /// Fraction of delta that is withheld from the conversion to epsilon. It covers the delta terms that do not come
    /// from noise: the noise sampler's statistical distance from the ideal distribution, the probability that masking
    /// fails or that randomised rounding exceeds the sensitivity bound, and the cryptographic advantage.
    #[serde(default = "smallest_kept")]
    pub kept: f64,
}

/// The default of `BudgetLimit::kept`, for ledgers that predate the field.
fn smallest_kept() -> f64 {
    MIN_RESERVED_SHARE
}

/// The spent and remaining budget of an account.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct BudgetStatus {
    /// Epsilon of the charges.
    pub spent: f64,
    /// Epsilon of the charges and reservations.
    pub committed: f64,
    /// The limit minus the committed epsilon, or 0 if the whole budget is charged or reserved. Released JSON and metrics
    /// have this figure. It understates what still fits, because epsilons do not add up: show `share_left` instead.
    pub left: f64,
    /// The epsilon limit.
    pub limit: f64,
    /// Delta.
    pub delta: f64,
    /// Renyi order of the account.
    pub order: u32,
    /// The privacy unit.
    pub unit: ProtectedUnit,
    /// Share of the limit that is charged or reserved, 0 to 1. It is measured in mu squared (Gaussian differential
    /// privacy) or Renyi divergence, whichever gives the smaller share, and not in epsilon.
    pub share: f64,
    /// Share of the limit that is charged, 0 to 1.
    pub share_spent: f64,
    /// Share of the limit that is neither charged nor reserved, 0 to 1.
    pub share_left: f64,
    /// Fraction of the withheld delta (see `BudgetLimit::kept`) that jobs have consumed, from 0 to 1.
    pub delta_share: f64,
    /// Whether sums without noise were released (mode `none`), in which case the epsilons in this status do not bound
    /// the privacy loss.
    pub unprotected: bool,
    /// Whether the budget is treated as fully spent because ledger entries were lost.
    pub written_off: bool,
    /// Whether the unit became the person after jobs had spent budget per record. The epsilons include that spending,
    /// but bound a person's privacy loss only for the later jobs.
    pub spent_per_record: bool,
}

impl BudgetLimit {
    /// Creates record-level terms for an epsilon and delta. Returns `None` if [`AccountTerms::new`] rejects these
    /// values.
    pub fn new(epsilon: f64, delta: f64) -> Option<Self> {
        Some(Self::from_terms(AccountTerms::new(epsilon, delta)?, ProtectedUnit::Record))
    }

    /// Combines accounting terms with a privacy unit.
    pub(super) fn from_terms(terms: AccountTerms, unit: ProtectedUnit) -> Self {
        let AccountTerms {
            epsilon,
            delta,
            order,
            rdp,
            gaussian,
            reserved_delta_share: reserved_share,
        } = terms;
        Self { epsilon, delta, order, rdp, gaussian, unit, kept: reserved_share }
    }

    /// Returns the accounting terms.
    pub fn terms(&self) -> AccountTerms {
        let Self { epsilon, delta, order, rdp, gaussian, unit: _, kept: reserved_share } = *self;
        AccountTerms { epsilon, delta, order, rdp, gaussian, reserved_delta_share: reserved_share }
    }

    /// Returns these terms with a lower limit, or `None` if [`AccountTerms::tightened`] rejects `epsilon`.
    #[must_use]
    pub fn tightened(&self, epsilon: f64) -> Option<Self> {
        Some(Self::from_terms(self.terms().tightened(epsilon)?, self.unit))
    }

    /// Returns these terms with another privacy unit.
    #[must_use]
    pub fn for_unit(self, unit: ProtectedUnit) -> Self {
        Self { unit, ..self }
    }

    /// Returns whether a job fits an unused account with these terms.
    pub fn fits_job(&self, cost: &JobCost) -> bool {
        let grant = cost.grant(self);
        let fitting_method =
            |additional: Spent| self.terms().method_with_room(&Spent::default(), &additional);
        grant.is_some_and(|grant| fitting_method(grant.reserved()).is_some())
    }

    /// Converts spending to epsilon.
    pub fn epsilon_at(&self, spent: &Spent) -> f64 {
        self.terms().epsilon_at(spent)
    }

    /// Returns the fraction of the withheld delta that the delta costs in the argument `terms` consume. A result above
    /// 1 means that these costs exceed the withheld delta.
    pub fn delta_share(&self, terms: &DeltaCost) -> f64 {
        self.terms().delta_share(terms.additive, terms.distance)
    }

    /// Computes the status from the charges, the charges plus reservations, and the consumed delta terms.
    pub fn status(
        &self,
        charged: &Spent,
        charged_and_reserved: &Spent,
        delta_cost: &DeltaCost,
    ) -> BudgetStatus {
        let committed = self.epsilon_at(charged_and_reserved);
        let share_of =
            |spent| self.terms().share_of_remaining(&Spent::default(), spent).clamp(0.0, 1.0);
        let share = share_of(charged_and_reserved);
        BudgetStatus {
            spent: self.epsilon_at(charged),
            committed,
            left: if share < 1.0 { (self.epsilon - committed).max(0.0) } else { 0.0 },
            limit: self.epsilon,
            delta: self.delta,
            order: self.order,
            unit: self.unit,
            share,
            share_spent: share_of(charged),
            share_left: 1.0 - share,
            delta_share: self.delta_share(delta_cost).clamp(0.0, 1.0),
            unprotected: false,
            written_off: false,
            spent_per_record: false,
        }
    }
}

/// Formats a share of a budget as a percentage. Only nothing is `0 %`, and only all of it is `100 %`.
pub fn format_share(share: f64) -> String {
    match share {
        share if share <= 0.0 => "0 %".to_owned(),
        share if share < 0.0005 => "less than 0.1 %".to_owned(),
        share if share < 0.9995 => format!("{:.1} %", share * 100.0),
        share if share < 1.0 => "more than 99.9 %".to_owned(),
        share if share < 100.0 => format!("{:.0} %", share * 100.0),
        _ => "more than 10,000 %".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ledger stores the terms, because later software might derive different ones from the same epsilon.
    #[test]
    fn stored_terms_round_trip_and_older_ones_get_defaults() {
        let limit = BudgetLimit::new(4.0, 1e-6).unwrap().for_unit(ProtectedUnit::Person);
        assert_eq!(BudgetLimit::from_terms(limit.terms(), limit.unit), limit);
        let text = serde_json::to_string(&limit).unwrap();
        assert_eq!(serde_json::from_str::<BudgetLimit>(&text).unwrap(), limit);
        let legacy = r#"{"epsilon": 8.0, "delta": 1e-6, "order": 6, "rdp": 5.5}"#;
        let legacy: BudgetLimit = serde_json::from_str(legacy).unwrap();
        assert_eq!((legacy.gaussian, legacy.kept), (None, MIN_RESERVED_SHARE));
        assert_eq!(legacy.unit, ProtectedUnit::Record);
        assert!(limit.tightened(2.0).is_some_and(|lower| lower.unit == limit.unit));
    }
}
