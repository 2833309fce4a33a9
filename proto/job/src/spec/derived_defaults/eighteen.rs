//! The default that needs manifest version 18. Only jobs whose noise it can change get it.

use tributary_dp::JobPrivacy;

use crate::spec::WrittenJob;
use crate::version::Version;

/// Whether a job gets `privacy.least_noise` without stating it.
pub(in crate::spec) fn defaults_to_least_noise(written: &WrittenJob) -> bool {
    let privacy = written.to_incomplete().privacy;
    let is_large = |epsilon| JobPrivacy::is_large_target(epsilon, privacy.delta);
    written.version_limit() >= Version::EIGHTEEN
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
    use crate::spec::Party;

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
}
