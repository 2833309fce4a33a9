//! Keeps the list of releases up to date, and tells a model's author, and the users who have exported it, of a recall or
//! a withdrawal. Agencies hear of it from their nodes.

use std::collections::BTreeSet;

use tributary_store::notifications::Notification;
use tributary_store::{Store, StoreError};

use super::{has_access, recipient};
use crate::config::Config;
use crate::models::releases::{Registry, refresh};
use crate::unix_now;

pub(super) async fn collect(store: &Store, config: &Config) -> Result<(), StoreError> {
    for entry in refresh(store).await?.entries {
        let (release, warnings) = (&entry.release, entry.count_warnings());
        if warnings == entry.warnings_notified {
            continue;
        }
        let Some(job) = store.job(&release.job).await? else { continue };
        let exports = store.exports(Some(&job.id)).await?;
        let mut holders: BTreeSet<String> =
            exports.into_iter().map(|export| export.member).collect();
        holders.insert(job.submitter.clone());
        for holder in &holders {
            let notification = Notification {
                id: format!("{}-{warnings}-{}", release.hash, recipient(holder)),
                member: recipient(holder).to_owned(),
                at: unix_now(),
                kind: "model-changed".to_owned(),
                subject: job.id.clone(),
                project: entry.project().unwrap_or_default().to_owned(),
                text: format!("Job {}: {release}", job.id),
                dataset: release.dataset.clone(),
                mail_due: config.mail.is_some(),
                ..Notification::default()
            };
            if has_access(store, config, holder).await? {
                store.notify_once(&job.submitter, &notification).await?;
            }
        }
        Registry::update_entry(store, &release.hash, &|entry| entry.warnings_notified = warnings)
            .await?;
    }
    Ok(())
}
