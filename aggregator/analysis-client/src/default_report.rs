//! Builds the default report of any analysis from its published sums, for callers that lack the original command's
//! options.

use tributary_analysis_rounds::Analysis;

use crate::{Outcome, Report};

impl Outcome {
    /// Computes the report with default options, without writing files. The portal and `verify` use it.
    ///
    /// # Errors
    /// Fails if no estimate exists, for example because of complete separation in a logistic regression.
    pub fn report(&self) -> anyhow::Result<Report> {
        let report = match &self.analysis {
            Analysis::Marginals(marginals) => crate::synthetic::summary(marginals, self),
            Analysis::Regression(model) => crate::regression::report(model, self),
            Analysis::Subgroups(groups) => crate::regression::subgroups::report(groups, self, None),
            Analysis::Rates(rates) => crate::descriptive::rates::report(rates, self),
            Analysis::Survival(survival) => crate::descriptive::survival::report(survival, self),
            Analysis::Summary(summary) => crate::descriptive::table1::report(summary, self),
        };
        Ok(self.account_for_rows(report?))
    }
}
