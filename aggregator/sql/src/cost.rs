//! The privacy cost of a query to each agency, as the agency's budget ledger computes it.

use std::fmt;

use tributary_dp::account::AccountTerms;
use tributary_dp::{DpError, JobPrivacy, Release};
use tributary_job::Plan;

/// Delta of a query and of the reference budget.
pub const DELTA: f64 = tributary_job::spec::DEFAULT_DELTA;

/// Epsilon of the reference budget. Costs are displayed as a fraction of this typical privacy budget.
const REFERENCE_EPSILON: f64 = 4.0;

/// The privacy cost of one query.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Cost {
    /// Epsilon of the query at `DELTA`, without composition with other queries.
    pub epsilon: f64,
    /// The fraction of an unused reference budget (epsilon 4) that the query consumes, under the budget ledger's
    /// composition rule.
    pub budget_share: f64,
}

impl Cost {
    /// Computes the cost of one release (one invocation of the privacy mechanism).
    ///
    /// # Errors
    /// Returns any error of the privacy accountant.
    pub fn from_release(release: &Release) -> Result<Self, DpError> {
        let epsilon = JobPrivacy::new("query", release.clone(), 1, DELTA).epsilon()?;
        let share = match AccountTerms::new(REFERENCE_EPSILON, DELTA) {
            Some(terms) => terms.share_of(release)?,
            None => f64::INFINITY,
        };
        Ok(Self { epsilon: epsilon.epsilon, budget_share: share })
    }

    /// Returns the cost of a query's single attempt, or of all rounds of an analysis. Returns `None` if the plan adds
    /// no noise.
    ///
    /// # Errors
    /// Returns any error of the privacy accountant.
    pub fn from_plan(plan: &Plan) -> Result<Option<Self>, DpError> {
        let Some(release) = plan.main().release() else { return Ok(None) };
        let release_cost = Self::from_release(release)?;
        let Some(privacy) = plan.privacy.as_ref().filter(|_| plan.is_analysis) else {
            return Ok(Some(release_cost));
        };
        Ok(Some(Self {
            epsilon: privacy.epsilon()?.epsilon,
            budget_share: release_cost.budget_share * f64::from(plan.rounds),
        }))
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { epsilon, budget_share: share } = self;
        let percent = 100.0 * share;
        let digits = if percent < 10.0 { 2 } else { 0 };
        write!(f, "{percent:.digits$} % of a reference budget of epsilon {REFERENCE_EPSILON} ")?;
        write!(f, "(epsilon {epsilon:.2} at delta {DELTA:e}, if run once)")
    }
}

#[cfg(test)]
mod tests {
    use tributary_dp::ReleaseParameters;

    use super::*;

    /// Checks the costs that `docs/reference/sql.md` states. The default noise multiplier is 20.
    #[test]
    fn twice_the_noise_is_a_quarter_of_the_cost() {
        let cost = |noise_multiplier| {
            let parameters = ReleaseParameters {
                clip_norm: 1.0,
                dimension: 10,
                noise_multiplier,
                sampling_rate: 1.0,
                cohort: 10,
                min_survivors: 8,
                colluders: 2,
                float_error: 0.0,
                max_units_per_node: 10_000,
                noise: Default::default(),
                count_noise: None,
                compact: None,
                rounding: None,
                exact: true,
                apart: false,
                fallback_survivors: None,
                room: None,
            };
            Cost::from_release(&Release::derive(&parameters).unwrap()).unwrap()
        };
        let default_cost = cost(20.0);
        assert!((default_cost.budget_share - 0.0036).abs() < 1e-5, "{default_cost:?}");
        assert!((default_cost.epsilon - 0.21).abs() < 0.01, "{default_cost:?}");
        assert!((cost(10.0).budget_share / default_cost.budget_share - 4.0).abs() < 1e-6);
        assert!(
            default_cost.to_string().starts_with("0.36 % of a reference budget of epsilon 4"),
            "{default_cost}"
        );
    }
}
