//! The defaults that need manifest version 18. They belong to edition 3.

use crate::spec::{Edition, JobSpec, WrittenJob};
use crate::version::Version;

impl JobSpec {
    /// Whether the job accounts for each of several targets under this manifest version: see `training.account_for_targets`.
    #[must_use]
    pub fn accounts_for_targets(&self, version: Version) -> bool {
        version.accounts_for_targets()
            && self.data.label.has_targets()
            && self.training.account_for_targets != Some(false)
    }
}

/// Whether a job gets `training.account_for_targets` without stating it.
pub(in crate::spec) fn accounts_by_default(job: &JobSpec, written: &WrittenJob) -> bool {
    written.edition() >= Edition::Third
        && written.has_omissions()
        && job.training.account_for_targets.is_none()
        && job.accounts_for_targets(written.version_limit())
}

/// Sets the omitted settings, if all parties can read them.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob) {
    if accounts_by_default(job, written) {
        job.training.account_for_targets = Some(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::JOB;
    use crate::spec::{LabelSpec, Party, TargetSpec};

    #[test]
    fn a_new_job_accounts_for_its_targets_unless_a_party_is_older() {
        let submit = |edition: u32, newest: u32| {
            let mut job = WrittenJob::from_toml(&format!("defaults = {edition}\n{JOB}")).unwrap();
            job.data.label = LabelSpec::several(vec![TargetSpec::of_unknown_kind("fever")]);
            let party = Party { name: "va", version: Version::new(newest), can_be_awaited: true };
            let messages = job.downgrade(&[party], |names| names.concat());
            let spec = job.resolve(&[1000; 5]);
            let version = Version::minimum_for(&spec);
            (version.number(), spec.accounts_for_targets(version), messages.len())
        };
        assert_eq!(submit(3, 18), (18, true, 0));
        assert_eq!(submit(3, 17), (17, false, 1));
        assert_eq!([submit(2, 18), submit(2, 17)], [(17, false, 0); 2]);
    }
}
