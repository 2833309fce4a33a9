//! What a Cox model has beyond other regressions: entry times, strata and the test of proportional hazards.

mod formula;
mod report;
#[cfg(test)]
mod tests;

pub(super) use formula::{
    Surv, check_terms, may_be_negative_duration, resolve_strata, take_strata,
};
pub(super) use report::{add_to_forecast, add_to_report};

/// The options of `tributary regress` that only a Cox model has.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct CoxArgs {
    /// Give each agency a baseline hazard of its own in a Cox model, as strata() does for a column. Each agency's policy
    /// must set `agency_effects = true`.
    #[arg(long, conflicts_with = "agency_effects")]
    pub agency_strata: bool,
    /// Test whether a Cox model's hazard ratios are constant over time, for each term and for all together. The fit and
    /// the test share the given --epsilon, so the fit has more noise.
    #[arg(long)]
    pub ph_test: bool,
}
