//! The defaults that need manifest version 18. Only the jobs that they can affect get them.

use tributary_dp::JobPrivacy;

use crate::spec::stage::Holdout;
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
    job.privacy.least_noise |= defaults_to_least_noise(written);
    if accounts_by_default(job, written) {
        job.training.account_for_targets = Some(true);
    }
    if defaults_to_canonical_split(job, written) {
        job.data.canonical_split.get_or_insert(true);
    }
}

/// Whether a job gets `data.canonical_split` without stating it. A job that builds on a model keeps that model's split.
fn defaults_to_canonical_split(job: &JobSpec, written: &WrittenJob) -> bool {
    let splits_like_base = || {
        let own = Holdout::from_spec(job).map(|holdout| holdout.selection);
        let mut of_base = job.base_stages.iter().filter_map(|stage| stage.holdout.as_ref());
        of_base.any(|holdout| Some(&holdout.selection) == own.as_ref())
    };
    written.edition() >= Edition::Third
        && written.version_limit().supports_canonical_split()
        && job.splits_records()
        && job.data.has_identifier()
        && !written.inherits_split()
        && !written.only_evaluates()
        && !splits_like_base()
}

/// Whether a job gets `privacy.least_noise` without stating it.
pub(in crate::spec) fn defaults_to_least_noise(written: &WrittenJob) -> bool {
    let privacy = written.to_incomplete().privacy;
    let is_large = |epsilon| JobPrivacy::is_large_target(epsilon, privacy.delta);
    written.version_limit().finds_least_noise()
        && written.has_omissions()
        && !written.only_evaluates()
        && !privacy.least_noise
        && privacy.epsilon.is_some_and(is_large)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;
    use crate::plan::tests::JOB;
    use crate::spec::{LabelSpec, Party, TargetSpec};

    const DECLARED: [u64; 5] = [1000; 5];

    fn written(epsilon: f64) -> WrittenJob {
        let text = JOB.replace("epsilon = 2.0", &format!("epsilon = {epsilon:?}"));
        WrittenJob::from_toml(&format!("defaults = 3\n{text}")).unwrap()
    }

    #[test]
    fn only_an_epsilon_out_of_reach_needs_version_18_and_gets_a_warning() {
        for (epsilon, is_out_of_reach) in [(8.0, false), (64.0, true)] {
            let job = written(epsilon).resolve(&DECLARED);
            assert_eq!(Version::minimum_for(&job) == Version::EIGHTEEN, is_out_of_reach);
            let plan = Plan::expected(&job, &DECLARED, false).unwrap();
            assert_eq!(plan.epsilon_warning(&job).is_some(), is_out_of_reach);
            let most = plan.privacy.as_ref().unwrap().max_epsilon().unwrap();
            let planned = plan.epsilon().unwrap().unwrap().epsilon;
            assert!(planned <= epsilon && (!is_out_of_reach || planned > 0.95 * most), "{planned}");
        }
    }

    #[test]
    fn an_older_agency_keeps_the_earlier_search_with_a_note() {
        let mut job = written(64.0);
        let older = Party { name: "va", version: Some(Version::SEVENTEEN), can_be_awaited: true };
        let notes = job.downgrade(&[older], |names| names.join(", "));
        assert!(matches!(&notes[..], [(_, note)] if note.contains("noise")), "{notes:?}");
        assert!(Version::minimum_for(&job.resolve(&DECLARED)) < Version::EIGHTEEN);
    }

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

    #[test]
    fn only_a_new_split_by_identifiers_is_canonical_and_only_if_no_party_is_older() {
        let text = format!("defaults = 3\n{JOB}\n[evaluation]\nholdout = 0.2\n");
        let mut keyed = WrittenJob::from_toml(&text).unwrap();
        assert_eq!(keyed.resolve(&DECLARED).data.canonical_split, None);
        keyed.data.key_column = Some("id".into());
        let new = keyed.resolve(&DECLARED);
        assert!(new.data.has_canonical_split());
        assert_eq!(Version::minimum_for(&new), Version::EIGHTEEN);

        let mut limited = keyed.clone();
        let older = Party { name: "va", version: Some(Version::SEVENTEEN), can_be_awaited: true };
        limited.downgrade(&[older], |names| names.concat());
        let old = limited.resolve(&DECLARED);
        assert!(Version::minimum_for(&old) < Version::EIGHTEEN);
        assert_ne!(Holdout::from_spec(&old), Holdout::from_spec(&new));

        for earlier in [old, new] {
            let mut next = keyed.clone();
            next.inherit_split_from(Some(&earlier.data));
            assert_eq!(Holdout::from_spec(&next.resolve(&DECLARED)), Holdout::from_spec(&earlier));
        }
    }
}
