//! Reloads a job's changed dataset once the job's approval covers the new version. A training job starts no round on
//! an outdated table, so that a record which the agency has deleted is not used again.
//!
//! A file may be replaced during the read, and a network drive or database may be temporarily unavailable. Failed reads
//! are retried with exponential backoff, because reading blocks the node.

use time::Duration;

use super::ApprovalCheck;
use crate::audit::Event;
use crate::consent::VersionError;
use crate::engine::admission::deferral::{Deferral, UnreadableVersion};
use crate::engine::{ActiveJob, Engine, Now, Output};

/// The delay after the first failure. Each further failure doubles the delay.
const FIRST_RETRY_DELAY: Duration = Duration::minutes(1);

/// Maximum retry delay.
const MAX_RETRY_DELAY: Duration = Duration::hours(1);

impl Engine {
    /// Returns a deferral if the dataset of a training job is no longer the loaded one, or cannot be read.
    pub(super) fn outdated_table(&self, job: &ActiveJob) -> Option<Deferral> {
        let dataset = &job.manifest().spec.dataset;
        let local = match self.current_training_version(job)? {
            Ok(version) if version == job.dataset_version || !job.is_loaded() => return None,
            Ok(_) => {
                format!("the dataset {dataset} has changed: the node reloads it automatically")
            }
            Err(problem) => format!("the dataset {dataset} cannot be read now: {problem}"),
        };
        Some(Deferral::unreadable(local))
    }

    /// Returns the current version of a training job's dataset, or `None` for a query, which keeps what it has read.
    fn current_training_version(&self, job: &ActiveJob) -> Option<Result<String, VersionError>> {
        let spec = job.job.spec();
        if spec.is_query() { None } else { self.dataset_version(&spec.dataset) }
    }

    /// Reloads the changed dataset of a paused job, if the job's approval covers the new version.
    pub(super) fn reload_dataset(&mut self, now: &Now, hash: &[u8; 32], out: &mut Vec<Output>) {
        let job =
            self.jobs.get(hash).filter(|job| job.obstacles.paused.is_some() && job.is_loaded());
        let (Some(job), Some(time)) = (job, now.time()) else { return };
        let cost = job.cost.as_ref();
        let approval_check =
            ApprovalCheck { job: &job.job, epsilon: job.epsilon, cost, loaded_version: None };
        let Ok(approval_basis) = self.check_approval(now, &approval_check) else { return };
        let version = match approval_basis.approved_version() {
            Some((_, version)) => Some(version.to_owned()),
            None => self.current_training_version(job).and_then(Result::ok),
        };
        let Some(version) = version.filter(|version| *version != job.dataset_version) else {
            return;
        };
        let (dataset, old_version) =
            (job.manifest().spec.dataset.clone(), job.dataset_version.clone());
        let hidden_columns = self.hidden_columns(&job.manifest().spec);
        let Some(job) = self.jobs.get_mut(hash) else { return };
        let earlier_failure =
            job.obstacles.unreadable.as_mut().filter(|unreadable| unreadable.version == version);
        let (mut retry_delay, is_first_try) = (FIRST_RETRY_DELAY, earlier_failure.is_none());
        if let Some(unreadable) = earlier_failure {
            // The delay starts at the first check after the failure, because the failed read may itself have taken
            // longer than the delay.
            if time < *unreadable.retry_at.get_or_insert(time + unreadable.retry_delay) {
                return;
            }
            retry_delay = MAX_RETRY_DELAY.min(unreadable.retry_delay + unreadable.retry_delay);
        }
        let hidden_columns = hidden_columns.map_err(Deferral::from);
        match hidden_columns
            .and_then(|hidden_columns| job.reload_dataset(&self.setup, &hidden_columns))
        {
            Ok(()) => {
                job.obstacles.unreadable = None;
                let new_version = job.dataset_version.clone();
                out.push(Output::Note(format!(
                    "the dataset {dataset} was reloaded: version {new_version}"
                )));
                out.push(Output::Audit(Event::DatasetChanged {
                    dataset,
                    was: old_version,
                    is: new_version,
                }));
            }
            Err(refusal) => {
                job.obstacles.unreadable =
                    Some(UnreadableVersion { version, retry_delay, retry_at: None });
                let problem =
                    format!("the dataset {dataset} has changed and cannot be reloaded: {refusal}");
                let minutes = retry_delay.whole_minutes();
                out.push(Output::Note(format!("{problem}; retrying in {minutes} min")));
                let status_message = format!(
                    "{problem}. The node retries automatically, at intervals that grow from a minute to an hour"
                );
                // `tributary node status` shows this as the reason why the job is paused. It replaces the message about
                // an outdated table, whose public part is the same.
                if is_first_try {
                    job.obstacles.paused = None;
                }
                self.pause_or_end_job(now, hash, &Deferral::unreadable(status_message), out);
            }
        }
    }
}
