//! Why a person whom the provider knows has no access to the aggregator, in words for them.

use tributary_daemon::sign_in::Refusal;
use tributary_transport::Role;

/// Which rule of the aggregator keeps them out.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoAccess {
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

impl From<NoAccess> for Refusal {
    fn from(reason: NoAccess) -> Self {
        Self::NotAdmitted(reason.to_string())
    }
}
