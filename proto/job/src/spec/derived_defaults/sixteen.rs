//! The defaults that need manifest version 16. Like those of version 14, reading a job file never sets them.

use super::JobSpec;

impl JobSpec {
    /// Whether the job may get settings that need manifest version 16.
    #[must_use]
    pub fn allows_version_16(&self) -> bool {
        !self.version_limit().predates_release_0_7()
    }
}

/// Lets the tables of a private job with training and held-out records change.
pub(super) fn allow_refreshes(job: &mut JobSpec) {
    job.data.refreshable |= job.allows_version_16() && job.has_two_parts();
}
