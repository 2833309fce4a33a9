//! The defaults that need manifest version 15. Like those of version 14, reading a job file never sets them.

use super::JobSpec;
use crate::spec::DataSpec;

impl JobSpec {
    /// Keeps the job from getting settings of manifest version 15 that it does not ask for, because an agency or the
    /// submitter has older software.
    pub fn avoid_version_15(&mut self) {
        self.open.before_fifteen = true;
    }

    /// Whether the job may get settings that need manifest version 15.
    #[must_use]
    pub fn allows_version_15(&self) -> bool {
        !(self.open.before_fourteen || self.open.before_fifteen)
    }

    /// Whether the job holds out some of its records, but not all.
    #[must_use]
    pub fn splits_records(&self) -> bool {
        self.evaluation.is_some_and(|evaluation| evaluation.holdout < 1.0)
    }

    /// Splits the records in the same way as the job whose model this job continues or evaluates. Another split would
    /// hold out records that the model was trained on. `earlier` is `None` if that job held out nothing.
    pub fn inherit_split_from(&mut self, earlier: Option<&DataSpec>) {
        self.data.secret_split |=
            earlier.is_some_and(|data| data.secret_split) && self.splits_records();
        self.open.inherits_split = Some(earlier.is_some());
    }
}

/// Sets the omitted settings.
pub(super) fn fill(job: &mut JobSpec) {
    let inherits_split = job.open.inherits_split.unwrap_or(job.from_job.is_some());
    job.data.secret_split |= job.splits_records() && job.allows_version_15() && !inherits_split;
}
