//! Sign-in failures, with messages for the user. No message contains an authorisation code, token or secret.

use tributary_value::terminal::printable;

/// Maximum length of text quoted from the provider, in characters.
const MAX_CHARS: usize = 256;

/// The reason that a sign-in failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The identity provider is unreachable. The cause is only logged.
    #[error(
        "Your organisation's sign-in provider cannot be reached from this site. Try again in a few minutes."
    )]
    ProviderUnavailable(String),
    /// An error occurred at this site. The cause is only logged.
    #[error("Sign-in to this site is unavailable at the moment. The site's log has the reason.")]
    Internal(String),
    /// The provider's response does not match the settings.
    #[error(
        "The settings of this site and of your organisation's sign-in provider do not match: {0}."
    )]
    Misconfigured(String),
    /// The callback belongs to another browser or is a replay.
    #[error(
        "This sign-in was not started in this browser, took too long, or has already ended. Sign in again with cookies enabled."
    )]
    UnknownSignIn,
    /// The provider denied the request.
    #[error("Your organisation's sign-in provider has denied access. Its reason: {0}.")]
    Declined(String),
    /// The ID token is invalid.
    #[error("The token from your organisation's sign-in provider cannot be accepted: {0}.")]
    Token(&'static str),
    /// The token was issued for another application (OpenID Connect client).
    #[error(
        "The token from your organisation's sign-in provider is for another application, not for this site."
    )]
    Audience,
    /// The token is not valid at the current time.
    #[error(
        "The token from your organisation's sign-in provider is not valid now: by this site's clock it was issued \
         {minutes} minutes in the {side}. One of the two clocks is probably wrong."
    )]
    Clock {
        /// Difference between the issue time and now.
        minutes: u64,
        /// "past" or "future".
        side: &'static str,
    },
    /// The ID token lacks a claim value that this site's sign-in settings require, such as an assurance level in the
    /// `acr` claim.
    #[error(
        "This site needs the claim \"{claim}\" to be {accepted}, but your organisation's sign-in provider sent \
         \"{found}\"."
    )]
    RequiredClaim {
        /// The claim's name.
        claim: String,
        /// Its values in the token.
        found: String,
        /// The values that the settings accept.
        accepted: String,
    },
    /// The named claim contains no groups.
    #[error(
        "Your organisation's sign-in provider lists no groups for you (in the claim \"{0}\"), so you have no role at \
         this site."
    )]
    NoGroups(String),
    /// The user is in too many groups: the provider left them out of the token, or sent more than this site accepts.
    #[error(
        "You are in more groups than a token can list. Your organisation's sign-in provider must be configured to \
         send only the groups that this site uses."
    )]
    TooManyGroups,
    /// The user is authenticated, but the site's rules deny access. Contains the site's message.
    #[error("{0}")]
    NotAdmitted(String),
}

impl Refusal {
    /// Returns the message for operators, with details that are hidden from unauthenticated users.
    pub fn operator_message(&self) -> String {
        match self {
            Self::ProviderUnavailable(why) => format!("the provider cannot be reached: {why}"),
            Self::Internal(why) => why.clone(),
            Self::Misconfigured(why) => why.clone(),
            other => other.to_string(),
        }
    }

    /// Returns the HTTP status of the error page.
    pub fn status(&self) -> http::StatusCode {
        match self {
            Self::ProviderUnavailable(_) | Self::Internal(_) => {
                http::StatusCode::SERVICE_UNAVAILABLE
            }
            Self::UnknownSignIn => http::StatusCode::BAD_REQUEST,
            _ => http::StatusCode::FORBIDDEN,
        }
    }

    /// Creates an error for a mismatch between the provider and the settings.
    pub(super) fn misconfigured(why: impl std::fmt::Display) -> Self {
        Self::Misconfigured(one_line(why.to_string()))
    }
}

/// Shortens text from the provider to one printable line.
pub(super) fn one_line(text: impl AsRef<str>) -> String {
    printable(text.as_ref()).chars().take(MAX_CHARS).collect()
}
