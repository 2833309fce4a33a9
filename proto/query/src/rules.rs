//! The rules for queries that changed with manifest version 10. `tributary-job` converts a manifest version into them.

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
