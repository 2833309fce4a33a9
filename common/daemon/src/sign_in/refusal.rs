//! Why somebody is not signed in, in words for them. None repeats a code, a token or a secret.

use tributary_value::terminal::printable;

/// Longest text of the provider's that is kept, characters.
const MAX_CHARS: usize = 256;

/// What happened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The provider cannot be reached; with why, which is for the log.
    #[error(
        "Your organisation's sign-in cannot be reached from this site. Try again in a few minutes."
    )]
    Away(String),
    /// Something broke here; with what, which is for the log.
    #[error("This site cannot sign anybody in just now. Its log says why.")]
    Here(String),
    /// The provider answers otherwise than the settings expect.
    #[error("Your organisation's sign-in and this site are not set up for each other: {0}.")]
    Unfit(String),
    /// The answer is not for this browser, or comes again.
    #[error(
        "This sign-in was not begun in this browser, took too long, or is over already. Begin it again; it needs cookies."
    )]
    NotBegun,
    /// The provider has said no.
    #[error("Your organisation's sign-in has not let you through. It says: {0}.")]
    Declined(String),
    /// The ID token does not hold.
    #[error("The token from your organisation's sign-in cannot be accepted: {0}.")]
    Token(&'static str),
    /// It is for another client.
    #[error(
        "The token from your organisation's sign-in is for another application than this site."
    )]
    Audience,
    /// It is not valid at this time.
    #[error(
        "The token from your organisation's sign-in is not valid now: by this site's clock it was made {minutes} \
         minutes in the {side}. One of the two clocks is probably wrong."
    )]
    Clock {
        /// How far its making lies from now.
        minutes: u64,
        /// "past" or "future".
        side: &'static str,
    },
    /// The token lacks a value that the settings require, such as an assurance level.
    #[error(
        "This site needs a sign-in whose \"{claim}\" is {accepted}, and your organisation's sign-in says \"{found}\"."
    )]
    RequiredClaim {
        /// The claim's name.
        claim: String,
        /// Its values in the token.
        found: String,
        /// The values that the settings accept.
        accepted: String,
    },
    /// The token has no groups, in the claim of this name.
    #[error(
        "Your organisation's sign-in names no groups of yours (in the claim \"{0}\"), so you have no role at this site."
    )]
    NoGroups(String),
    /// The provider has left the groups out, or they are more than are kept.
    #[error(
        "You are in more groups than a token can list. Your organisation's sign-in has to name only those that matter here."
    )]
    TooManyGroups,
    /// The provider knows them, and the site's own rules keep them out; with the site's sentence.
    #[error("{0}")]
    NotAdmitted(String),
}

impl Refusal {
    /// The same with what strangers are not told.
    pub fn for_operators(&self) -> String {
        match self {
            Self::Away(why) => format!("the provider cannot be reached: {why}"),
            Self::Here(why) => why.clone(),
            Self::Unfit(why) => why.clone(),
            other => other.to_string(),
        }
    }

    /// The status of the page that shows it.
    pub fn status(&self) -> http::StatusCode {
        match self {
            Self::Away(_) | Self::Here(_) => http::StatusCode::SERVICE_UNAVAILABLE,
            Self::NotBegun => http::StatusCode::BAD_REQUEST,
            _ => http::StatusCode::FORBIDDEN,
        }
    }

    /// The provider and the settings differ in this.
    pub(super) fn unfit(why: impl std::fmt::Display) -> Self {
        Self::Unfit(one_line(why.to_string()))
    }
}

/// A text of the provider's, shortened to one printable line.
pub(super) fn one_line(text: impl AsRef<str>) -> String {
    printable(text.as_ref()).chars().take(MAX_CHARS).collect()
}
