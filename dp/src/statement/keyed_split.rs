//! The privacy statement of a job that holds out privacy units by their key. Its guarantee assumes stable keys instead of an
//! unchanged table.

use super::{PrivacyStatement, promises};

/// Stored privacy statements are verified against this exact text.
const PARTITIONED_BY_KEY: &str = "a unit's key, which its agency has confirmed never changes, determines whether it is held out \
    for evaluation or used for training; a release with `part` uses only one of these two sets, so epsilon is the larger of \
    the two sets' totals (parallel composition)";

impl PrivacyStatement {
    /// Marks the statement of a job that holds out units by their key.
    #[must_use]
    pub fn with_keyed_split(mut self) -> Self {
        if let Some(claims) = &mut self.claims {
            claims.sampling = claims.sampling.replace(promises::PARTITIONED, PARTITIONED_BY_KEY);
        }
        self
    }

    pub(super) fn has_keyed_split(&self) -> bool {
        self.claims.as_ref().is_some_and(|claims| claims.sampling.ends_with(PARTITIONED_BY_KEY))
    }
}
