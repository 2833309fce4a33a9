//! Reloads a job's changed dataset once a data steward has approved the new version.
//!
//! A file may be replaced during the read, and a network drive or database may be temporarily unavailable. Failed reads
//! are retried with exponential backoff, because reading blocks the node.

use time::Duration;

use super::ApprovalQuery;
use crate::audit::Event;
use crate::engine::admission::deferral::{Deferral, UnreadableVersion};
use crate::engine::{Engine, Now, Output};

/// Pause after the first failure; each further one doubles it.
const FIRST_RETRY_DELAY: Duration = Duration::minutes(1);

/// Maximum retry delay.
const MAX_RETRY_DELAY: Duration = Duration::hours(1);

impl Engine {
    /// Reloads a dataset that changed during the job, if a steward has approved the new version, so that the job can
    /// continue.
    pub(super) fn reload_dataset(&mut self, now: &Now, hash: &[u8; 32], out: &mut Vec<Output>) {
        let job = self.jobs.get(hash).filter(|job| job.obstacles.paused.is_some());
        let (Some(job), Some(time)) = (job, now.time()) else { return };
        let cost = job.cost.as_ref();
        let query = ApprovalQuery { job: &job.job, epsilon: job.epsilon, cost, loaded: None };
        let Ok(grounds) = self.check_approval(now, &query) else { return };
        let Some((_, version)) = grounds.approved_version() else { return };
        if version == job.dataset_version {
            return;
        }
        let version = version.to_owned();
        let (dataset, old_version) =
            (job.manifest().spec.dataset.clone(), job.dataset_version.clone());
        let hidden = self.hidden_columns(&job.manifest().spec);
        let Some(job) = self.jobs.get_mut(hash) else { return };
        if job.mark_table_changed() {
            return;
        }
        let failed =
            job.obstacles.unreadable.as_mut().filter(|unreadable| unreadable.version == version);
        let mut pause = FIRST_RETRY_DELAY;
        if let Some(unreadable) = failed {
            if time < *unreadable.due.get_or_insert(time + unreadable.pause) {
                return;
            }
            pause = MAX_RETRY_DELAY.min(unreadable.pause + unreadable.pause);
        }
        let hidden = hidden.map_err(Deferral::from);
        match hidden.and_then(|hidden| job.reload_dataset(&self.setup, &hidden)) {
            Ok(()) => {
                job.obstacles.unreadable = None;
                let new_version = job.dataset_version.clone();
                out.push(Output::Note(format!(
                    "the dataset {dataset} was read again: version {new_version}"
                )));
                out.push(Output::Audit(Event::DatasetChanged {
                    dataset,
                    was: old_version,
                    is: new_version,
                }));
            }
            Err(refusal) => {
                job.obstacles.unreadable = Some(UnreadableVersion { version, pause, due: None });
                let problem = format!(
                    "the dataset {dataset} has changed and cannot be read again: {refusal}"
                );
                let minutes = pause.whole_minutes();
                out.push(Output::Note(format!("{problem}; the next try is in {minutes} min")));
                let local = format!(
                    "{problem}. The node retries automatically, at intervals that grow from a minute to an hour"
                );
                // `status` shows this as the reason why the job is paused.
                self.defer(now, hash, &Deferral::unreadable(local), out);
            }
        }
    }
}
