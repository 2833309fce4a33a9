//! Mails notifications and confirmation codes, separately for each user, so that a failing mailbox does not block other
//! users' mail.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rand_core::RngCore;
use tributary_daemon::notifications::{MailError, Mailer, Paragraph};
use tributary_store::Store;
use tributary_store::notifications::Notification;
use tributary_value::calendar::{SECONDS_PER_DAY, format_utc};

use super::inbox::{CODE_SECONDS, code_hash, mail_status};
use super::{CONTACT_PREFIX, has_access, visible_notifications};
use crate::config::Config;
use crate::unix_now;

/// Minimum interval between notification emails to one user. Notifications that arrive meanwhile are combined into one
/// message.
const MIN_MAIL_INTERVAL: Duration = Duration::from_secs(10);

/// How long one user's mail is paused after the mail server was unavailable or deferred a message to that user.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// The age in seconds at which a notification that could not be mailed is no longer retried. It stays in the user's
/// list of notifications.
const GIVE_UP_SECONDS: i64 = 3 * SECONDS_PER_DAY;

/// Number of random bytes in a confirmation code. Guessing is infeasible, so failed confirmation attempts need no rate
/// limit.
const CODE_BYTES: usize = 10;

/// Ends a message to a dataset's contact.
const CONTACT_FOOTER: &str =
    "You receive this message because your agency's dataset card names this address.\n";

/// Sends the mail that is due.
pub(super) struct Delivery<'a> {
    store: &'a Store,
    config: &'a Config,
    mailer: Mailer,
    /// For each user whose mail is paused, the time at which sending may resume.
    pub(super) paused: BTreeMap<String, Instant>,
}

impl<'a> Delivery<'a> {
    pub(super) fn new(store: &'a Store, config: &'a Config, mailer: Mailer) -> Self {
        Self { store, config, mailer, paused: BTreeMap::new() }
    }

    pub(super) async fn send_due(&mut self) -> anyhow::Result<()> {
        self.paused.retain(|_, until| *until > Instant::now());
        for member in self.store.members_with_mail_due().await? {
            if !self.paused.contains_key(&member) {
                self.send_code(&member).await?;
                self.send_notifications(&member).await?;
            }
        }
        Ok(())
    }

    /// Mails a confirmation code to a member's pending address. The code is generated at sending time, not when the
    /// address is entered, so that the store holds only the code's hash.
    async fn send_code(&mut self, member: &str) -> anyhow::Result<()> {
        let setting = self.store.mail_setting(member).await?;
        let Some(address) = setting.pending_address.filter(|_| !setting.has_code) else {
            return Ok(());
        };
        if unix_now() - setting.pending_since > CODE_SECONDS {
            return Ok(self.store.drop_pending_address(member, &address).await?);
        }
        let mut random = [0; CODE_BYTES];
        tributary_dp::SecretRng::from_os()?.fill_bytes(&mut random);
        let code = hex::encode(random);
        self.store.put_address_code(member, &address, Some(code_hash(&code))).await?;
        let paragraph = Paragraph {
            id: hex::encode(code_hash(&code)),
            at: format_utc(unix_now()),
            kind: "confirm-address".to_owned(),
            text: format!("Confirm this address for the notifications of {member}"),
        };
        let footer = format!(
            "\nEnter the code on the portal's page \"Notifications\" within a day, or run:\n\n\
             tributary notifications confirm {code}\n\nIf you did not ask for this, ignore this message.\n"
        );
        match self.send(member, &address, vec![paragraph], footer).await? {
            Ok(()) => {}
            Err(MailError::Temporary(_)) => {
                // Clear the code's hash, so that a new code is generated and mailed after `RETRY_PAUSE`.
                self.store.put_address_code(member, &address, None).await?
            }
            Err(MailError::Refused(_)) => self.store.drop_pending_address(member, &address).await?,
        }
        Ok(())
    }

    async fn send_notifications(&mut self, member: &str) -> anyhow::Result<()> {
        let mut due = self.store.notifications(member).await?;
        due.retain(|notification| notification.mail_due);
        let (address, mut to_mail, footer) = match member.strip_prefix(CONTACT_PREFIX) {
            Some(address) => (Some(address.to_owned()), due.clone(), CONTACT_FOOTER.to_owned()),
            None => {
                let is_mail_available = true;
                let status = mail_status(self.store, is_mail_available, member).await?;
                let is_wanted =
                    status.wants_mail && has_access(self.store, self.config, member).await?;
                let visible = visible_notifications(self.store, member).await?;
                (status.address.filter(|_| is_wanted), visible, self.footer())
            }
        };
        let due: Vec<String> = due.into_iter().map(|notification| notification.id).collect();
        to_mail.retain(|notification| {
            due.contains(&notification.id) && unix_now() - notification.at < GIVE_UP_SECONDS
        });
        if let Some(address) = address.filter(|_| !to_mail.is_empty()) {
            let paragraph = |Notification { id, at, kind, text, .. }| Paragraph {
                id,
                at: format_utc(at),
                kind,
                text,
            };
            let paragraphs = to_mail.into_iter().rev().map(paragraph).collect();
            let send_result = self.send(member, &address, paragraphs, footer).await?;
            if matches!(send_result, Err(MailError::Temporary(_))) {
                return Ok(());
            }
            self.paused.insert(member.to_owned(), Instant::now() + MIN_MAIL_INTERVAL);
        }
        Ok(self.store.clear_mail_due(&due).await?)
    }

    fn footer(&self) -> String {
        let portal = self.config.portal.as_ref().map(|portal| portal.address(&self.config.hosts));
        let page =
            portal.map(|address| format!("All your notifications: {address}/notifications\n"));
        format!("{}To unsubscribe: tributary notifications off\n", page.unwrap_or_default())
    }

    async fn send(
        &mut self,
        member: &str,
        address: &str,
        paragraphs: Vec<Paragraph>,
        footer: String,
    ) -> anyhow::Result<Result<(), MailError>> {
        let (mailer, address) = (self.mailer.clone(), address.to_owned());
        let send_result =
            tokio::task::spawn_blocking(move || mailer.send(&address, &paragraphs, &footer))
                .await?;
        match &send_result {
            Ok(()) => {}
            Err(MailError::Temporary(problem)) => {
                tracing::warn!(%member, ?problem, "mail delivery will be retried");
                self.paused.insert(member.to_owned(), Instant::now() + RETRY_PAUSE);
            }
            Err(MailError::Refused(problem)) => {
                tracing::warn!(%member, ?problem, "a mail was refused")
            }
        }
        Ok(send_result)
    }
}
