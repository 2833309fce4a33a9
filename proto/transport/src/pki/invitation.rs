//! An invitation: a text file with the aggregator's address and a one-time token, so that a member needs nothing else to enrol.
//!
//! Lines that begin with `#` are comments. The address and the token follow, each on a line of its own.

use zeroize::Zeroizing;

use crate::pki::certificate::utc;
use crate::pki::token::{EnrolmentToken, TokenError};

/// An invitation. It must be kept secret, because it contains the token.
#[derive(Debug)]
pub struct Invitation {
    /// `https://host:port`, or several of these with commas between them.
    pub aggregator: String,
    /// The one-time token.
    pub token: EnrolmentToken,
}

/// An error from parsing an invitation. No message quotes the input, which may hold a token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvitationError {
    /// The text does not consist of an address followed by a token.
    #[error(
        "the text is not an invitation: expected the aggregator's address on one line and a token on the next; the \
         central team creates invitations with `aggregator invite`"
    )]
    Format,
    /// The token cannot be read.
    #[error(transparent)]
    Token(#[from] TokenError),
}

impl Invitation {
    /// Reads an invitation. Its expiry is not checked.
    ///
    /// # Errors
    /// Any [`InvitationError`].
    pub fn parse(text: &str) -> Result<Self, InvitationError> {
        // Editors and mail programs on Windows add a byte order mark.
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        let aggregator = lines.next().filter(|line| line.starts_with("https://"));
        // Mail programs may break the long line of the token.
        let token = Zeroizing::new(lines.collect::<String>());
        match aggregator {
            Some(aggregator) if !token.is_empty() => Ok(Self {
                aggregator: aggregator.to_owned(),
                token: EnrolmentToken::parse(&token)?,
            }),
            _ => Err(InvitationError::Format),
        }
    }

    /// Reads the token of a text that is either an invitation or a bare token.
    ///
    /// # Errors
    /// As [`EnrolmentToken::parse`].
    pub fn extract_token(text: &str) -> Result<EnrolmentToken, TokenError> {
        match Self::parse(text) {
            Ok(invitation) => Ok(invitation.token),
            Err(InvitationError::Token(error)) => Err(error),
            Err(InvitationError::Format) => EnrolmentToken::parse(text),
        }
    }

    /// Formats the invitation file. `command` is the enrolment command that the recipient should run.
    pub fn to_text(&self, command: &str) -> Zeroizing<String> {
        let Self { aggregator, token } = self;
        let (member, until) = (token.member(), token.expires().map(utc).unwrap_or_default());
        Zeroizing::new(format!(
            "# Invitation of {member} to a Tributary federation. It works once, until {until}.\n\
             # Keep it secret: its first user is enrolled as {member}.\n\
             # Next: {command}\n\
             {aggregator}\n{token}\n"
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use tributary_wire::AgencyName;

    use super::*;
    use crate::pki::certificate::Fingerprint;

    #[test]
    fn invitation_parses_after_line_wrapping_but_not_after_truncation() {
        let agency = AgencyName::new("nih").unwrap();
        let token = EnrolmentToken::new(agency, Fingerprint([1; 32]), SystemTime::now()).unwrap();
        let (token_text, hash) = (token.to_string(), token.secret_hash());
        let text = Invitation { aggregator: "https://a.example:7443".into(), token }.to_text("run");
        let wrapped =
            text.replace(&token_text, &format!("{}\n{}", &token_text[..60], &token_text[60..]));
        for text in [text.to_string(), format!("\u{feff}{}", wrapped.replace('\n', "\r\n"))] {
            let parsed = Invitation::parse(&text).unwrap();
            assert_eq!(
                (&*parsed.aggregator, parsed.token.secret_hash()),
                ("https://a.example:7443", hash)
            );
            assert_eq!(Invitation::extract_token(&text).unwrap().secret_hash(), hash);
        }
        assert_eq!(Invitation::extract_token(&token_text).unwrap().secret_hash(), hash);
        for other in ["", &token_text, "https://a.example:7443\n"] {
            assert_eq!(Invitation::parse(other).unwrap_err(), InvitationError::Format);
        }
        let truncated = &text[..text.len() - 9];
        assert_eq!(Invitation::extract_token(truncated).unwrap_err(), TokenError::Damaged);
    }
}
