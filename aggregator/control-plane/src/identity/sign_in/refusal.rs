//! Why somebody is not signed in, in words for them. None repeats a code, a token or a secret.

use tributary_store::StoreError;
use tributary_transport::Role;
use tributary_wire::Text;

/// What happened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The provider cannot be reached; with why, which is for the log.
    #[error(
        "Your organisation's sign-in cannot be reached from the aggregator. Try again in a few minutes."
    )]
    Away(String),
    /// Something broke here; with what, which is for the log.
    #[error("The aggregator cannot sign anybody in just now. Its log says why.")]
    Here(String),
    /// The provider answers otherwise than the settings expect.
    #[error("Your organisation's sign-in and this aggregator are not set up for each other: {0}.")]
    Unfit(Text),
    /// The answer is not for this browser, or comes again.
    #[error(
        "This sign-in was not begun in this browser, took too long, or is over already. Begin it again; it needs cookies."
    )]
    NotBegun,
    /// The provider has said no.
    #[error("Your organisation's sign-in has not let you through. It says: {0}.")]
    Declined(Text),
    /// The ID token does not hold.
    #[error("The token from your organisation's sign-in cannot be accepted: {0}.")]
    Token(&'static str),
    /// It is for another client.
    #[error(
        "The token from your organisation's sign-in is for another application than this aggregator."
    )]
    Audience,
    /// It is not valid at this time.
    #[error(
        "The token from your organisation's sign-in is not valid now: by the aggregator's clock it was made {minutes} \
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
        "This aggregator needs a sign-in whose \"{claim}\" is {accepted}, and your organisation's sign-in says \"{found}\"."
    )]
    RequiredClaim {
        /// The claim's name.
        claim: String,
        /// Its values in the token.
        found: Text,
        /// The values that the settings accept.
        accepted: String,
    },
    /// Neither a group nor `people` gives a role. It names the person as `people` would.
    #[error(
        "You are known to your organisation, but have no role at this aggregator. An operator can give one to {0}."
    )]
    NotListed(String),
    /// No group gives a role.
    #[error(
        "You are known to your organisation, but none of your groups gives a role at this aggregator."
    )]
    NoRole,
    /// The token has no groups, in the claim of this name.
    #[error(
        "Your organisation's sign-in names no groups of yours (in the claim \"{0}\"), so you have no role at this aggregator."
    )]
    NoGroups(String),
    /// The provider has left the groups out, or they are more than are kept.
    #[error(
        "You are in more groups than a token can list. Your organisation's sign-in has to name only those that matter here."
    )]
    TooManyGroups,
    /// The role that was asked for is not theirs.
    #[error("None of your groups gives the role {0} at this aggregator.")]
    NotThatRole(Role),
    /// They would be an operator after a sign-in by this method.
    #[error(
        "Operators have to sign in with \"{0}\", and your organisation's sign-in does not say that you did. Sign out there, and in again in that way."
    )]
    NeedsMethod(String),
    /// An operator has revoked them, under this name.
    #[error("Your access as {0} was taken away at this aggregator.")]
    Revoked(String),
}

impl Refusal {
    /// The same with what strangers are not told.
    pub fn for_operators(&self) -> String {
        match self {
            Self::Away(why) => format!("the provider cannot be reached: {why}"),
            Self::Here(why) => why.clone(),
            Self::Unfit(why) => why.to_string(),
            other => other.to_string(),
        }
    }

    /// The provider and the settings differ in this.
    pub(super) fn unfit(why: impl std::fmt::Display) -> Self {
        Self::Unfit(Text::clipped(why))
    }
}

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Self {
        Self::Here(error.to_string())
    }
}
