//! A job that may run. Verification reads jobs of every manifest version, but rounds run only under the newest.

use std::ops::Deref;

use super::Job;
use crate::version::{MANIFEST_VERSION, Version};

/// A valid job of the newest manifest version. A node's engine and the coordinator accept no other, so they have one behaviour,
/// and an aggregator cannot choose the weaker guarantees of an earlier version.
#[derive(Debug, Clone)]
pub struct RunnableJob(Job);

/// Why a valid job cannot run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum OutdatedJob {
    /// An earlier release has made the job's manifest, which has this version.
    #[error(
        "the job has manifest version {0}, but this release runs only version {MANIFEST_VERSION}"
    )]
    Version(u32),
    /// An earlier release has compiled the query.
    #[error("the query has the statistical methods of an earlier release: submit it again")]
    Methods,
}

impl RunnableJob {
    /// Wraps a job that may run.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn new(job: Job) -> Result<Self, OutdatedJob> {
        Self::check(&job).map(|()| Self(job))
    }

    /// Checks that a job may run.
    ///
    /// # Errors
    /// If an earlier release has made its manifest, or has compiled its query to other computations than today's.
    pub fn check(job: &Job) -> Result<(), OutdatedJob> {
        if job.version() != Version::NEWEST {
            return Err(OutdatedJob::Version(job.version().number()));
        }
        if job.spec().query.as_ref().is_some_and(|query| !query.has_current_methods()) {
            return Err(OutdatedJob::Methods);
        }
        Ok(())
    }

    /// Whether the job accounts for each of several targets: see `training.account_for_targets`.
    #[must_use]
    pub fn accounts_for_targets(&self) -> bool {
        self.spec().accounts_for_targets(Version::NEWEST)
    }

    /// Returns the job, for example to give it the initial values of its tensor file.
    #[must_use]
    pub fn into_job(self) -> Job {
        self.0
    }
}

impl Deref for RunnableJob {
    type Target = Job;

    fn deref(&self) -> &Job {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::{JOB, job, manifest};
    use crate::{JobSpec, Manifest};

    #[test]
    fn only_the_newest_version_runs() {
        RunnableJob::new(job(JOB)).unwrap();
        for version in 1..MANIFEST_VERSION {
            let stored = Job::new(Manifest { version, ..manifest(JOB) }).unwrap();
            assert_eq!(RunnableJob::new(stored).unwrap_err(), OutdatedJob::Version(version));
        }
    }

    #[test]
    fn a_query_without_a_row_account_does_not_run() {
        let run = |query| {
            let plain = manifest(JOB);
            let spec = JobSpec::from_query(query, "d", &plain.spec.agencies, 1e-6).unwrap();
            RunnableJob::new(Job::new(Manifest { spec, ..plain }).unwrap()).err()
        };
        let query = crate::query::samples::spec().with_current_methods();
        assert_eq!(run(query.clone()), None);
        assert_eq!(
            run(crate::query::QuerySpec { methods: crate::query::Methods::Version13, ..query }),
            Some(OutdatedJob::Methods)
        );
    }
}
