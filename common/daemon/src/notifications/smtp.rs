//! One SMTP transaction in which each recipient is accepted or refused separately (RFC 5321, section 3.3).

use std::error::Error as _;

use lettre::Address;
use lettre::transport::smtp::Error;
use lettre::transport::smtp::client::SmtpConnection;
use lettre::transport::smtp::commands::{Data, Mail, Rcpt, Rset};
use lettre::transport::smtp::extension::{Extension, MailBodyParameter, MailParameter};

use super::delivery::{Failure, FailureKind};

/// Replies about authentication (RFC 4954, section 6). Although they are 5xx codes, they count as temporary, because a
/// retry can succeed once the sender's authentication settings are corrected.
const AUTHENTICATION_CODES: [u16; 4] = [530, 534, 535, 538];

/// The enhanced status code for "too many recipients". It counts as temporary, because older servers send it with a
/// permanent reply code in place of the temporary 452 (RFC 5321, section 4.5.3.1.10).
const TOO_MANY_RECIPIENTS: &str = "5.5.3";

/// The enhanced status codes for a message that is too large (RFC 3463, sections 3.3 and 3.4).
const SIZE_CODES: [&str; 2] = ["5.2.3", "5.3.4"];

/// The reply code for a message that is too large, from a server without enhanced status codes (RFC 1870, section 6).
const SIZE_REPLY: u16 = 552;

/// The delivery outcome for one recipient.
#[derive(Debug)]
pub(super) enum RecipientOutcome {
    Delivered,
    /// Refused permanently, with the server's reply.
    Refused(String),
    /// Refused temporarily, so delivery is retried. Contains the server's reply.
    Deferred(String),
}

/// Sends a message, and returns one outcome for each of `recipients`.
///
/// # Errors
/// If the connection fails, or the server refuses the sender or the message.
pub(super) fn send(
    connection: &mut SmtpConnection,
    from: &Address,
    recipients: &[Address],
    message: &[u8],
) -> Result<Vec<RecipientOutcome>, Failure> {
    let server = connection.server_info();
    let mut parameters = Vec::new();
    if server.supports_feature(Extension::SmtpUtfEight)
        && !recipients.iter().chain([from]).all(is_ascii)
    {
        parameters.push(MailParameter::SmtpUtfEight);
    }
    if server.supports_feature(Extension::EightBitMime) && !message.is_ascii() {
        parameters.push(MailParameter::Body(MailBodyParameter::EightBitMime));
    }
    let has_utf8 = server.supports_feature(Extension::SmtpUtfEight);
    connection.command(Mail::new(Some(from.clone()), parameters)).map_err(|e| e.to_string())?;
    let mut outcomes = Vec::new();
    for recipient in recipients {
        if !has_utf8 && !is_ascii(recipient) {
            outcomes
                .push(RecipientOutcome::Refused("the server does not support SMTPUTF8".to_owned()));
            continue;
        }
        outcomes.push(match connection.command(Rcpt::new(recipient.clone(), Vec::new())) {
            Ok(_) => RecipientOutcome::Delivered,
            Err(error)
                if error.is_transient()
                    || enhanced_code(&error).as_deref() == Some(TOO_MANY_RECIPIENTS) =>
            {
                RecipientOutcome::Deferred(error.to_string())
            }
            Err(error) if is_permanent(&error) => RecipientOutcome::Refused(error.to_string()),
            Err(error) => return Err(error.to_string().into()),
        });
    }
    if !outcomes.iter().any(|outcome| matches!(outcome, RecipientOutcome::Delivered)) {
        // No recipient was accepted, so cancel the transaction. A failure of RSET does not change the outcomes.
        let _ = connection.command(Rset);
        return Ok(outcomes);
    }
    connection.command(Data).map_err(|error| error.to_string())?;
    match connection.message(message) {
        Ok(_) => Ok(outcomes),
        Err(error) if is_permanent(&error) => {
            // A refusal for size (`RefusedTogether`) causes the batch of notifications to be split and retried. Any
            // other refusal is ambiguous: it may not concern this message, because some servers, such as Exchange
            // Online, refuse the sender only after receiving the message.
            let kind = if is_too_large(&error) {
                FailureKind::RefusedTogether
            } else {
                FailureKind::Ambiguous
            };
            Err(Failure { kind, problem: error.to_string() })
        }
        Err(error) => Err(error.to_string().into()),
    }
}

fn is_ascii(address: &Address) -> bool {
    address.user().is_ascii() && address.domain().is_ascii()
}

fn is_permanent(error: &Error) -> bool {
    let code = error.status().map(u16::from);
    error.is_permanent() && code.is_some_and(|code| !AUTHENTICATION_CODES.contains(&code))
}

fn is_too_large(error: &Error) -> bool {
    match enhanced_code(error) {
        Some(code) => SIZE_CODES.contains(&code.as_str()),
        None => error.status().map(u16::from) == Some(SIZE_REPLY),
    }
}

/// The enhanced status code with which the text of a permanent refusal begins (RFC 2034, section 4).
fn enhanced_code(error: &Error) -> Option<String> {
    let reply = error.source()?.to_string();
    reply.split_whitespace().next().filter(|word| word.starts_with("5.")).map(str::to_owned)
}
