//! Computes a job's cost under an agency's budget, as the node's budget ledger does.

use std::collections::BTreeMap;

use tributary_catalogue::Budget;
use tributary_dp::account::{AccountTerms, Spent, UNPRICED};
use tributary_dp::{GaussianLimit, JobPrivacy, Part, ReleaseSeries};
use tributary_job::Plan;

/// Computes the privacy cost ("price") of one job, and caches it for each distinct budget.
pub(super) struct CostCalculator<'a> {
    privacy: Option<&'a JobPrivacy>,
    /// Cached prices, keyed by the bit patterns of a budget's epsilon and delta.
    prices: BTreeMap<(u64, u64), Option<(AccountTerms, Spent)>>,
}

/// The composed cost of a job and earlier jobs.
pub(super) struct ComposedCost {
    /// The composed epsilon at the budget's delta.
    pub(super) epsilon: f64,
    /// The approximate factor by which the job's epsilon can be scaled before the composed epsilon exceeds the `limit`
    /// passed to `CostCalculator::total`.
    pub(super) factor: f64,
}

impl<'a> CostCalculator<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self { privacy: plan.privacy.as_ref(), prices: BTreeMap::new() }
    }

    /// Returns the job's cost as a fraction of `budget`, assuming that none of it has been spent, or `None` for a job
    /// without noise.
    pub(super) fn share(&mut self, budget: Budget) -> Option<f64> {
        let (terms, cost) = self.price(budget)?;
        Some(terms.share_of_remaining(&Spent::default(), &cost))
    }

    /// Composes the job's cost with `earlier`, the cost of earlier jobs as mu squared of Gaussian differential privacy.
    /// `limit` is the epsilon limit for which `ComposedCost::factor` is computed.
    pub(super) fn total(
        &mut self,
        budget: Budget,
        earlier: f64,
        limit: f64,
    ) -> Option<ComposedCost> {
        let (terms, cost) = self.price(budget)?;
        if earlier <= 0.0 {
            let epsilon = terms.epsilon_at(&cost);
            return Some(ComposedCost { epsilon, factor: limit / epsilon });
        }
        // The earlier jobs' Rényi cost is unknown. `UNPRICED` exceeds every limit, so only the Gaussian bound is used.
        let epsilon = terms.epsilon_at(&cost.plus(Spent { rdp: UNPRICED, gaussian: earlier }));
        let remaining_mu_squared = GaussianLimit::new(limit, budget.delta)
            .map_or(0.0, |gaussian_limit| gaussian_limit.mu_squared - earlier);
        Some(ComposedCost {
            epsilon,
            factor: (remaining_mu_squared.max(0.0) / cost.gaussian).sqrt(),
        })
    }

    fn price(&mut self, budget: Budget) -> Option<(AccountTerms, Spent)> {
        let privacy = self.privacy?;
        *self.prices.entry((budget.epsilon.to_bits(), budget.delta.to_bits())).or_insert_with(
            || {
                let terms = budget.terms()?;
                Some((terms, cost(privacy, &terms)?))
            },
        )
    }
}

/// Returns the total cost of all of a job's releases, in both Rényi and Gaussian differential privacy.
fn cost(privacy: &JobPrivacy, terms: &AccountTerms) -> Option<Spent> {
    let (mut rdp, mut gaussian) = (Vec::new(), Vec::new());
    for ReleaseSeries { release, count, part, .. } in privacy.releases() {
        let (curve, noise) = (release.rdp().ok()?, release.continuous().ok()?);
        let (per_release, price) = terms.price(&curve, Some(&noise), *count)?;
        rdp.push((*part, per_release * f64::from(*count)));
        gaussian.push((*part, price.map_or(UNPRICED, |price| price.total_for(*count))));
    }
    // No privacy unit is both trained on and held out, so the costs are summed separately for the training data and the
    // held-out data, and only the larger sum counts.
    let sum = |costs: &[(Part, f64)]| Part::max_total_cost(costs, |sum, cost| sum + cost);
    Some(Spent { rdp: sum(&rdp), gaussian: sum(&gaussian) })
}
