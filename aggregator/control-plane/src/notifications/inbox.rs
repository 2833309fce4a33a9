//! A person's list of notifications and their mail settings, for the `notifications` command and the portal.

use serde::{Deserialize, Serialize};
use tributary_daemon::notifications::is_mail_address;
use tributary_render::Section;
use tributary_store::notifications::Notification;
use tributary_store::{Store, StoreError};
use tributary_value::calendar::{SECONDS_PER_DAY, format_utc};
use tributary_wire::control::MailChange;

use super::{recipient, visible_notifications};
use crate::error::OperationError;
use crate::text::sanitize_json;
use crate::unix_now;

/// Seconds for which a confirmation code is valid.
pub(super) const CODE_SECONDS: i64 = SECONDS_PER_DAY;

/// Maximum number of addresses that one user may enter per day, so that the aggregator cannot be used to flood a
/// mailbox.
const MAX_ADDRESSES_PER_DAY: u32 = 5;

/// A user's notifications and mail settings, as `notifications list --json` prints them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inbox {
    /// The user's mail settings.
    pub mail: MailStatus,
    /// The notifications, newest first.
    pub notifications: Vec<Item>,
}

/// One notification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The creation time, in RFC 3339 format.
    pub at: String,
    /// `job-done`, `job-failed`, `job-cancelled`, `job-held`, `model-changed`, `study-approved` or `study-refused`.
    pub kind: String,
    /// The job's identifier, if the notification is about a job.
    pub job: Option<String>,
    /// The study's hash, if the notification is about a study.
    pub study: Option<String>,
    /// A description of the event. It may quote untrusted text from other people.
    pub text: String,
}

/// Whether and where a person gets mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailStatus {
    /// Whether the aggregator has a mail server.
    pub is_available: bool,
    /// False after the user has opted out.
    pub wants_mail: bool,
    /// The user's verified address.
    pub address: Option<String>,
    /// Whether the address comes from the organisation's sign-in provider, in which case the user cannot change it at
    /// the aggregator.
    pub is_from_sign_in: bool,
    /// An address that waits for its confirmation.
    pub pending_address: Option<String>,
}

/// Returns the inbox of the user `member`, which is `local` for commands that are run on the aggregator's own machine.
/// `has_mailer` states whether a mail server is configured.
///
/// # Errors
/// From the store.
pub async fn inbox(store: &Store, has_mailer: bool, member: &str) -> Result<Inbox, StoreError> {
    let item = |Notification { at, kind, subject, agency, text, .. }| {
        // Only notifications about studies have an agency, so an empty agency name means that `subject` is a job's
        // identifier.
        let (job, study) =
            if agency.is_empty() { (Some(subject), None) } else { (None, Some(subject)) };
        Item { at: format_utc(at), kind, job, study, text }
    };
    let notifications =
        visible_notifications(store, recipient(member)).await?.into_iter().map(item).collect();
    Ok(Inbox { mail: mail_status(store, has_mailer, recipient(member)).await?, notifications })
}

/// Changes a person's own mail settings.
///
/// # Errors
/// [`OperationError::InvalidField`] for an address or a code that is not accepted.
pub async fn change(
    store: &Store,
    has_mailer: bool,
    member: &str,
    MailChange { address, code, wants_mail }: MailChange,
) -> Result<(), OperationError> {
    let (member, now) = (recipient(member), unix_now());
    let invalid_field = |field, problem: &str| {
        Err(OperationError::InvalidField { field, problem: problem.to_owned(), option: None })
    };
    if let Some(address) = address.as_ref().map(|address| address.as_str().trim()) {
        if !has_mailer {
            return invalid_field(
                "address",
                "this aggregator sends no mail: ask its operator to set up [mail]",
            );
        }
        if mail_status(store, has_mailer, member).await?.is_from_sign_in {
            return invalid_field(
                "address",
                "your address comes from your organisation's sign-in: change it there",
            );
        }
        if !is_mail_address(address) {
            return invalid_field("address", "enter one plain address, such as ada@example.gov");
        }
        if !store
            .request_address(member, address, now, (now - SECONDS_PER_DAY, MAX_ADDRESSES_PER_DAY))
            .await?
        {
            let problem = format!(
                "you have given {MAX_ADDRESSES_PER_DAY} addresses within a day: try again tomorrow"
            );
            return invalid_field("address", &problem);
        }
    }
    if let Some(code) = code
        && !store.confirm_address(member, code_hash(code.as_str()), now - CODE_SECONDS).await?
    {
        return invalid_field(
            "code",
            "the code is wrong, used or older than a day: enter your address again for a new one",
        );
    }
    if let Some(wants_mail) = wants_mail {
        store.put_wants_mail(member, wants_mail).await?;
    }
    Ok(())
}

pub(super) async fn mail_status(
    store: &Store,
    is_available: bool,
    member: &str,
) -> Result<MailStatus, StoreError> {
    let setting = store.mail_setting(member).await?;
    let provider_address = store.account_of(member).await?.map(|account| account.email);
    let provider_address = provider_address.filter(|address| is_mail_address(address));
    let is_fresh = unix_now() - setting.pending_since <= CODE_SECONDS;
    Ok(MailStatus {
        is_available,
        wants_mail: setting.wants_mail,
        is_from_sign_in: provider_address.is_some(),
        address: provider_address.or(setting.address),
        pending_address: setting.pending_address.filter(|_| is_fresh),
    })
}

pub(super) fn code_hash(code: &str) -> [u8; 32] {
    let code = code.trim().to_ascii_lowercase();
    tributary_secagg::hash("tributary/address-code/v1", &[code.as_bytes()]).0
}

impl MailStatus {
    /// Describes whether and where the user receives mail.
    pub fn describe(&self) -> String {
        let state = match &self.address {
            _ if !self.is_available => "This aggregator sends no mail.".to_owned(),
            _ if !self.wants_mail => "You have turned mail off.".to_owned(),
            Some(address) => format!("Mail goes to {address}."),
            None => "You get no mail, because you have no confirmed address.".to_owned(),
        };
        match &self.pending_address {
            Some(pending) => format!("{state} A confirmation code is being sent to {pending}."),
            None => state,
        }
    }

    /// Returns the output of `describe`, followed by the command that the user most likely needs next.
    pub fn describe_with_next_step(&self) -> String {
        // Each text starts with a subcommand, and closes the backtick that the format string below opens.
        let command = match (&self.pending_address, &self.address) {
            _ if !self.is_available => return self.describe(),
            (Some(_), _) => "confirm CODE` confirms the address",
            _ if !self.wants_mail => "on` turns mail on",
            (None, None) => "address ADDRESS` sets your address",
            (None, Some(_)) => "off` turns mail off",
        };
        format!("{} `tributary notifications {command}.", self.describe())
    }
}

impl Inbox {
    /// Builds the section that shows the inbox on a terminal.
    pub fn section(&self) -> Section {
        let lines = self.notifications.iter().map(|item| (item.at.clone(), item.text.clone()));
        let empty_note = self.notifications.is_empty().then_some("You have no notifications yet.");
        Section::new("Notifications")
            .facts(lines)
            .paragraphs(empty_note)
            .paragraph(self.mail.describe_with_next_step())
    }

    /// Parses an inbox from a remote aggregator, replacing control characters with spaces.
    ///
    /// # Errors
    /// If this is not an inbox.
    pub fn from_remote_json(json: &str) -> Result<Self, serde_json::Error> {
        let mut inbox = serde_json::from_str(json)?;
        sanitize_json(&mut inbox);
        serde_json::from_value(inbox)
    }
}
