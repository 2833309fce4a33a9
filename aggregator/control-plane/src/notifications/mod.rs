//! Notifies users, in their notification inbox and by mail, when their study is decided or their job is held or ends,
//! or when a model that they have is recalled or affected by a withdrawal.
//!
//! Project isolation is checked when a notification is created, listed and mailed, so a user who has left a project
//! receives nothing more about it.

mod collector;
mod delivery;
mod holds;
mod inbox;
mod models;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use tributary_daemon::notifications::Mailer;
use tributary_store::notifications::Notification;
use tributary_store::{Store, StoreError};
use tributary_transport::Member;

use self::delivery::Delivery;
pub use self::inbox::{Inbox, Item, MailStatus, change, inbox};
use crate::config::Config;
use crate::membership::current_roles;
use crate::view::{LOCAL, View};

/// Interval between polls of the store.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Precedes the address of a dataset's contact where a notification names its recipient. No member's name has a colon.
const CONTACT_PREFIX: &str = "contact:";

/// Background task that creates notifications and mails them, until it is dropped. All of its state is in the store.
pub async fn run(store: &Store, config: &Config, mailer: Option<Mailer>) -> Infallible {
    let collecting = async {
        let (mut has_failed, mut handled_holds) = (false, BTreeSet::new());
        loop {
            let ends = collector::collect(store, config).await;
            let holds = holds::collect(store, config, &mut handled_holds).await;
            let models = models::collect(store, config).await;
            let result = ends
                .and(models)
                .map_err(anyhow::Error::from)
                .and(holds.map_err(anyhow::Error::from));
            log_first_failure_and_sleep(result, &mut has_failed).await;
        }
    };
    // Send mail concurrently, so that a slow mail server cannot delay the creation of notifications.
    let mailing = async {
        let Some(mailer) = mailer else { return std::future::pending().await };
        let (mut delivery, mut has_failed) = (Delivery::new(store, config, mailer), false);
        loop {
            log_first_failure_and_sleep(delivery.send_due().await, &mut has_failed).await;
        }
    };
    tokio::select! {
        never = collecting => never,
        never = mailing => never,
    }
}

/// Logs a failure unless the previous poll failed too, and waits for the next poll.
async fn log_first_failure_and_sleep(
    result: Result<(), impl std::fmt::Display>,
    has_failed: &mut bool,
) {
    if let (Err(error), false) = (&result, *has_failed) {
        tracing::warn!("notifications will be retried: {error}");
    }
    *has_failed = result.is_err();
    tokio::time::sleep(POLL_INTERVAL).await;
}

/// Returns the name under which a submitter's notifications are stored. The portal's `operator/local` is mapped to
/// `local`, the submitter name of commands that are run on the aggregator's own machine.
fn recipient(submitter: &str) -> &str {
    if submitter.strip_prefix("operator/") == Some(LOCAL) { LOCAL } else { submitter }
}

/// Returns whether a submitter is `local` or a user who still holds their role. Returns false for any other name that
/// does not parse as a `Member`: the submitter name under which a project's charter is stored, or that of a revoked
/// user, which revocation changes to a form such as `researcher/eve (revoked 2026-01-02)`.
async fn has_access(store: &Store, config: &Config, submitter: &str) -> Result<bool, StoreError> {
    let Ok(Member::Person(role, _)) = submitter.parse() else { return Ok(submitter == LOCAL) };
    // Only single sign-on users have an account. Other users hold their role until they are revoked.
    let Some(account) = store.account_of(submitter).await? else { return Ok(true) };
    Ok(current_roles(store, config.sign_in.as_ref(), &account).await?.contains(&role))
}

/// Returns the user's notifications that project isolation currently allows, newest first.
async fn visible_notifications(
    store: &Store,
    member: &str,
) -> Result<Vec<Notification>, StoreError> {
    let (mut notifications, view) =
        (store.notifications(member).await?, View::for_submitter(store, member));
    let (hidden_projects, hidden_datasets) =
        (view.unseen_projects().await?, view.hidden_datasets().await?);
    notifications.retain(|notification| {
        hidden_projects.iter().all(|project| project.name != notification.project)
            && (notification.agency.is_empty()
                || !hidden_datasets.contains(&notification.agency, &notification.dataset))
    });
    Ok(notifications)
}
