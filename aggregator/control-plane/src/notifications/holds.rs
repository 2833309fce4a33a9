//! Tells a job's submitter, once for each stoppage, that a time limit has held the job.

use std::collections::BTreeSet;

use tributary_coordinator::Progress;
use tributary_store::notifications::Notification;
use tributary_store::{Store, StoreError};

use super::{has_access, recipient};
use crate::config::Config;
use crate::jobs::status::JobStatus;
use crate::unix_now;
use crate::view::View;

/// Creates the notifications about held jobs. `handled` has the identifiers of those that this process has created, which
/// spares the store a write at each poll.
pub(super) async fn collect(
    store: &Store,
    config: &Config,
    handled: &mut BTreeSet<String>,
) -> Result<(), StoreError> {
    let mut current = BTreeSet::new();
    for job in store.unheld_jobs().await? {
        let progress: Progress = serde_json::from_str(&job.progress).unwrap_or_default();
        let Some(since) = progress.held_since.filter(|_| progress.is_held()) else { continue };
        let parts = [job.id.as_bytes(), &since.to_be_bytes()];
        let id = tributary_secagg::hash("tributary/hold-notification/v1", &parts).to_string();
        if !handled.contains(&id) {
            notify(store, config, &job.id, &id).await?;
        }
        current.insert(id);
    }
    *handled = current;
    Ok(())
}

async fn notify(store: &Store, config: &Config, job: &str, id: &str) -> Result<(), StoreError> {
    let Some(stored) = View::unrestricted(store).job(job).await? else { return Ok(()) };
    let (status, submitter) = (JobStatus::from_job(&stored), &stored.submitter);
    let Some(hold) = status.describe_hold() else { return Ok(()) };
    if !has_access(store, config, submitter).await? {
        return Ok(());
    }
    // An agency's reason may name a job of another project.
    let why = View::for_submitter(store, submitter).job_visibility().await?.redact(&status.step);
    let notification = Notification {
        id: id.to_owned(),
        member: recipient(submitter).to_owned(),
        at: unix_now(),
        kind: "job-held".to_owned(),
        subject: job.to_owned(),
        project: store.project_of(job).await?.unwrap_or_default(),
        text: format!("Your job {job} is held {hold}: {why}"),
        dataset: status.dataset,
        mail_due: config.mail.is_some(),
        ..Notification::default()
    };
    store.notify_once(submitter, &notification).await
}
