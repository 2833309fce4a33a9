//! The report of any analysis, for readers who have its sums and not the command that asked for it.

use tributary_analyses::Analysis;

use crate::{Outcome, Report};

impl Outcome {
    /// Computes the report with default options, without writing files. The portal and `verify` use it.
    ///
    /// # Errors
    /// If the sums have no result, for example because of separation.
    pub fn report(&self) -> anyhow::Result<Report> {
        match &self.analysis {
            Analysis::Marginals(marginals) => crate::synthetic::summary(marginals, self),
            Analysis::Regression(model) => crate::regression::report(model, self),
            Analysis::Survival(survival) => crate::descriptive::survival::report(survival, self),
            Analysis::Summary(summary) => crate::descriptive::table1::report(summary, self),
        }
    }
}
