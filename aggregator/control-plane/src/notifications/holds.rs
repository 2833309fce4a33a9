//! Tells a job's submitter, and the contacts of the agencies that must act, that the job is held, unless a user held it.
//! Each is told once for each stoppage.

use std::collections::BTreeSet;

use tributary_coordinator::Progress;
use tributary_store::notifications::Notification;
use tributary_store::{JobState, Store};
use tributary_wire::summary::{JobSummary, Wait};

use super::{CONTACT_PREFIX, has_access, recipient};
use crate::catalogue;
use crate::config::Config;
use crate::error::OperationError;
use crate::jobs::queue;
use crate::unix_now;
use crate::view::View;

/// Ends each notification.
const OUTLOOK: &str = "The job keeps its progress";

/// Creates the notifications about held jobs. `handled` has the identifiers of those that this process has created, which
/// spares the store a write at each poll.
pub(super) async fn collect(
    store: &Store,
    config: &Config,
    handled: &mut BTreeSet<String>,
) -> Result<(), OperationError> {
    let mut current = BTreeSet::new();
    for queued in store.queue().await? {
        if queued.state != JobState::Training {
            continue;
        }
        let Some(job) = View::unrestricted(store).job(&queued.id).await? else { continue };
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

async fn notify(store: &Store, config: &Config, job: &str, id: &str) -> Result<(), OperationError> {
    let view = View::unrestricted(store);
    let Some(stored) = view.job(job).await? else { return Ok(()) };
    let (status, submitter) = (queue::status_of(&view, &stored).await?, &stored.submitter);
    let summary = JobSummary { held_since: None, ..status.summary() };
    if status.held_since.is_none() || (status.held && !summary.stands_still) {
        return Ok(());
    }
    let to_submitter = Notification {
        id: id.to_owned(),
        member: recipient(submitter).to_owned(),
        at: unix_now(),
        kind: "job-held".to_owned(),
        subject: job.to_owned(),
        project: store.project_of(job).await?.unwrap_or_default(),
        text: format!("Your job {job} is held at {}. {OUTLOOK}", summary.describe()),
        dataset: status.dataset.clone(),
        mail_due: config.mail.is_some(),
        ..Notification::default()
    };
    if has_access(store, config, submitter).await? {
        store.notify_once(submitter, &to_submitter).await?;
    }
    if config.mail.is_none() {
        return Ok(());
    }
    for entry in catalogue::dataset_entries(&view, &status.dataset).await? {
        let agency = entry.agency();
        let Some(wait) = summary.waits.iter().find(|wait| wait.needs(agency)) else { continue };
        let Some(card) = &entry.card else { continue };
        // A contact need not belong to the job's project, so it learns only the hash and its own agency's part.
        let waits = vec![Wait { cause: wait.cause, agencies: vec![agency.to_owned()] }];
        let own_part = JobSummary { waits, ..summary.clone() }.describe();
        let to_contact = Notification {
            id: format!("{id}-{agency}"),
            member: format!("{CONTACT_PREFIX}{}", card.contact.email),
            text: format!(
                "Job {} on {} is held at {own_part}. {OUTLOOK}",
                status.short_hash(),
                status.dataset
            ),
            ..to_submitter.clone()
        };
        store.notify_once(submitter, &to_contact).await?;
    }
    Ok(())
}
