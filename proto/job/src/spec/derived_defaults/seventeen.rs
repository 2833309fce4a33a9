//! The defaults that need manifest version 17. They belong to edition 3.

use crate::spec::{Edition, JobSpec, TrainingSpec, WrittenJob};

impl WrittenJob {
    /// Returns the share of the weight that the job's rounds need, if any. An aggregator applies it even if older agencies keep
    /// it out of the manifest.
    #[must_use]
    pub fn min_weight_share(&self) -> Option<f64> {
        let has_default = self.edition() >= Edition::Third && self.has_omissions();
        let stated = self.to_incomplete().training.min_weight_share;
        stated.or(has_default.then_some(TrainingSpec::DEFAULT_MIN_WEIGHT_SHARE))
    }
}

/// Sets the omitted settings, if all parties can read them.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob) {
    if !written.version_limit().predates_release_0_8() {
        job.training.min_weight_share = written.min_weight_share();
        let scores_start = written.edition() >= Edition::Third
            && written.starts_from_model()
            && !written.only_evaluates()
            && job.comparison_obstacle().is_none();
        if let Some(evaluation) = job.evaluation.as_mut().filter(|_| scores_start) {
            evaluation.score_start.get_or_insert(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Version;
    use crate::plan::tests::JOB;

    fn file(edition: u32, line: &str) -> String {
        format!("defaults = {edition}\n{JOB}").replace("[training]", &format!("[training]\n{line}"))
    }

    #[test]
    fn only_edition_3_needs_weight_by_default() {
        let share = |edition, line| {
            let written = WrittenJob::from_toml(&file(edition, line)).unwrap();
            written.resolve(&[1000; 5]).training.min_weight_share
        };
        assert_eq!([share(2, ""), share(3, "")], [None, Some(2.0 / 3.0)]);
        assert_eq!(share(3, "min_weight_share = 0"), Some(0.0));
        let error = WrittenJob::from_toml(&file(3, "min_weight_share = 80")).unwrap_err();
        assert!(error.to_string().contains("between 0 and 1"), "{error}");
    }

    #[test]
    fn a_new_job_that_continues_a_model_scores_it_unless_agencies_are_older() {
        let scores_start = |edition, line: &str, continues: bool, limit| {
            let text = format!("{}\n[evaluation]\n{line}", file(edition, ""));
            let mut written = WrittenJob::from_toml(&text).unwrap();
            if continues {
                written.inherit_split_from(None);
            }
            written.limit_version(limit);
            written.resolve(&[1000; 5]).scores_start()
        };
        assert!(scores_start(3, "", true, Version::NEWEST));
        assert!(!scores_start(3, "", false, Version::NEWEST));
        assert!(!scores_start(3, "score_start = false", true, Version::NEWEST));
        assert!(!scores_start(2, "", true, Version::NEWEST));
        assert!(!scores_start(3, "", true, Version::OF_RELEASE_0_7));
    }

    #[test]
    fn older_agencies_keep_the_share_only_out_of_the_manifest() {
        let mut written = WrittenJob::from_toml(&file(3, "")).unwrap();
        written.limit_version(Version::OF_RELEASE_0_7);
        assert!(Version::minimum_for(&written.resolve(&[1000; 5])).predates_release_0_8());
        assert_eq!(written.min_weight_share(), Some(2.0 / 3.0));
    }
}
