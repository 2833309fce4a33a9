//! Mail to one person at a time, over the same SMTP client as the notification targets that `[[follow]]` sections
//! configure.
//!
//! The caller decides who gets a message and when it is tried again.

use std::path::{Path, PathBuf};

use lettre::Address;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::config::FollowConfig;
use super::delivery::Report;
use super::mail::Mail;
use super::notice::{Notification, Sender, safe_text};

/// Longest address, in bytes (RFC 5321, section 4.5.3.1.3).
const MAX_ADDRESS_BYTES: usize = 254;

/// The mail server for messages to individual people. Paths are relative to the data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailerConfig {
    /// The server: `smtp+starttls://HOST:587`, `smtps://HOST:465`, or without encryption `smtp://HOST:25`.
    pub smtp: String,
    /// The sender's address.
    pub from: String,
    /// The user name at the SMTP server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// A file with the password of `user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// A file with an OAuth 2 access token for `user` (XOAUTH2), in place of a password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    /// PEM file with the certificate authorities trusted for the server. Default: the system's trust store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
}

/// One paragraph of a message. The text of the first paragraph is also the message's subject.
#[derive(Debug, Clone)]
pub struct Paragraph {
    /// An identifier of letters, digits and hyphens. It is stable across retries, so that mailboxes drop duplicates.
    pub id: String,
    /// The event's timestamp, in RFC 3339 format.
    pub at: String,
    /// The event's kind, as one word.
    pub kind: String,
    /// Untrusted text. It is sent on one line, with its URLs defanged.
    pub text: String,
}

/// Why a message was not delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MailError {
    /// The server is unavailable or rejects the message temporarily, so the caller may send it again.
    Temporary(String),
    /// The server refuses this recipient or this message.
    Refused(String),
}

/// Sends mail to individual people.
#[derive(Debug, Clone)]
pub struct Mailer {
    mail: Mail,
    sender: Sender,
}

impl Mailer {
    /// Creates a mailer after validating the settings. It does not connect to the server.
    ///
    /// # Errors
    /// If a setting is invalid. The message names it.
    pub fn new(config: &MailerConfig, dir: &Path, sender: Sender) -> Result<Self, String> {
        let MailerConfig { smtp, from, user, password_file, token_file, ca } = config.clone();
        let (smtp, from) = (Some(smtp), Some(from));
        let config =
            FollowConfig { smtp, from, user, password_file, token_file, ca, ..Default::default() };
        Ok(Self { mail: Mail::without_recipients(&config, dir)?, sender })
    }

    /// Checks the files that the settings name.
    ///
    /// # Errors
    /// If a file cannot be read, or the connection to a server at a non-loopback address would be unencrypted.
    pub fn check(&self) -> Result<(), String> {
        self.mail.check()
    }

    /// Sends one message, and blocks until the server has answered. `footer` is trusted text, which may have links.
    ///
    /// # Errors
    /// If the message is not delivered. The variant indicates whether a retry can succeed.
    pub fn send(&self, to: &str, paragraphs: &[Paragraph], footer: &str) -> Result<(), MailError> {
        let to = parse_address(to).ok_or_else(|| {
            MailError::Refused("the recipient is not a valid mail address".to_owned())
        })?;
        let notice = |Paragraph { id, at, kind, text }: &Paragraph| Notification {
            id: id.clone(),
            at: at.clone(),
            kind: kind.clone(),
            text: safe_text(text),
            line: String::new(),
            sequence: 0,
        };
        let notices: Vec<Notification> = paragraphs.iter().map(notice).collect();
        let mail = self.mail.addressed_to(to, footer);
        mail.send(&notices, &self.sender, &mut Report::default()).map_err(|failure| {
            if failure.is_temporary() {
                MailError::Temporary(failure.problem)
            } else {
                MailError::Refused(failure.problem)
            }
        })
    }
}

/// Whether a text is one plain address, such as `ada@example.gov`.
pub fn is_mail_address(text: &str) -> bool {
    parse_address(text).is_some()
}

/// Parses a plain address. Quoted local parts and address literals are rejected although RFC 5321 allows them, because
/// they can contain spaces, commas and angle brackets.
fn parse_address(text: &str) -> Option<Address> {
    let is_plain = |c: char| c.is_ascii_graphic() && !"\"(),:;<>[\\]?".contains(c);
    (text.len() <= MAX_ADDRESS_BYTES && text.chars().all(is_plain)).then(|| text.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_plain_address_is_accepted() {
        assert!(is_mail_address("ada.o'neil+fl@example.gov"));
        for text in [
            "",
            "ada",
            "ada@example.gov\r\nBcc: eve@example.gov",
            "ada@example.gov,eve@example.gov",
            "Ada <ada@example.gov>",
            "\"a b\"@example.gov",
            "ada@[127.0.0.1]",
            "=?utf-8?q?a=0Ab?=@example.gov",
        ] {
            assert!(!is_mail_address(text), "{text:?}");
        }
    }
}
