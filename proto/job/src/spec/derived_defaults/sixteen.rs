//! The defaults that need manifest version 16. Like those of version 14, reading a job file never sets them.

use super::JobSpec;

impl JobSpec {
    /// Keeps the job from getting settings of manifest version 16 that it does not ask for, because an agency or the
    /// submitter has older software.
    pub fn avoid_version_16(&mut self) {
        self.open.before_sixteen = true;
    }

    /// Whether the job may get settings that need manifest version 16.
    #[must_use]
    pub fn allows_version_16(&self) -> bool {
        self.allows_version_15() && !self.open.before_sixteen
    }
}

/// Lets the tables of a private job with training and held-out records change.
pub(super) fn allow_refreshes(job: &mut JobSpec) {
    job.data.refreshable |= job.allows_version_16() && job.has_two_parts();
}
