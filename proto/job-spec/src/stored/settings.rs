//! The meaning of a job's settings where it depends on the manifest version.

use crate::spec::JobSpec;
use crate::version::Version;

impl JobSpec {
    /// Whether a privacy unit is charged either for training or for the rounds on held-out records (parallel
    /// composition). That is sound only if no unit changes sides: because a key decides its side, or because nodes insisted
    /// on an unchanged table.
    #[must_use]
    pub fn charges_parts_separately(&self, version: Version) -> bool {
        let may_change_sides = version.allows_changing_tables()
            && self.data.key_column.is_none()
            && self.has_two_parts();
        version.composes_in_parallel() && self.has_holdout_split() && !may_change_sides
    }

    /// Whether the job's privacy cost holds only if all its rounds read the same tables.
    #[must_use]
    pub fn needs_unchanged_tables(&self, version: Version) -> bool {
        self.has_two_parts()
            && self.charges_parts_separately(version)
            && !version.allows_changing_tables()
    }

    /// Whether the job accounts for each of several targets under this manifest version: see `training.account_for_targets`.
    #[must_use]
    pub fn accounts_for_targets(&self, version: Version) -> bool {
        version.accounts_for_targets()
            && self.data.label.has_targets()
            && self.training.account_for_targets != Some(false)
    }

    /// Removes the settings that a manifest of this version implies, and therefore does not state.
    pub fn omit_implied_by(&mut self, version: Version) {
        if !version.adapts_attempts() {
            self.secure_aggregation.reserve_spare_attempts = false;
            self.secure_aggregation.always_allow_dropouts = false;
        }
    }

    /// States in the settings how a job of this version charged its attempts, so that a continuation charges them alike.
    pub fn keep_attempts_of(&mut self, version: Version) {
        if !version.adapts_attempts() {
            self.secure_aggregation.reserve_spare_attempts = true;
            self.secure_aggregation.always_allow_dropouts = true;
        }
    }
}
