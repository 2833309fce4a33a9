//! How stored queries of earlier releases differ from today's. `tributary-job` converts a manifest version into [`Rules`].

use tributary_analysis_rounds::{Analysis, Methods};

use crate::{Column, QuerySpec};

/// How a query's sensitivity is bounded, and how a person's rows are selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// The rules of manifest versions 5 to 9.
    UpToVersion9,
    /// The rules of all later versions.
    FromVersion10,
}

impl Rules {
    /// Whether a query's sensitivity is bounded jointly over all tables of sums (`Tally`) that the query computes. Up
    /// to version 9, the per-table bounds were added.
    pub(crate) fn has_tight_sensitivity(self) -> bool {
        self == Self::FromVersion10
    }

    /// Whether every agency randomly samples the rows that it uses for each person. A job of version 9 or earlier may
    /// include nodes that have not been upgraded, and those nodes take each person's first rows.
    pub(crate) fn draws_rows_of_persons(self) -> bool {
        self == Self::FromVersion10
    }
}

impl QuerySpec {
    /// Names today's computations in `methods`. A query that version 15 did not change keeps the name `version14`, because its
    /// hash finds the answers that are already paid for.
    #[must_use]
    pub fn with_current_methods(self) -> Self {
        let methods =
            if self.differs_in_version_15() { Methods::Version15 } else { Methods::Version14 };
        Self { methods, ..self }
    }

    /// Whether `methods` names today's computations for this query.
    #[must_use]
    pub fn has_current_methods(&self) -> bool {
        self.methods == Methods::Version15
            || (self.methods == Methods::Version14 && !self.differs_in_version_15())
    }

    fn differs_in_version_15(&self) -> bool {
        let regression = self.analysis.as_ref().and_then(Analysis::regression);
        if !self.is_exact_analysis() && regression.is_some() {
            return true;
        }
        let is_timestamp = |name: &str| self.columns.get(name).is_some_and(Column::is_timestamp);
        self.computed_columns().into_iter().any(is_timestamp)
    }
}
