//! User-facing reasons why an authenticated user has no access to the aggregator.

use tributary_daemon::sign_in::Refusal;
use tributary_transport::Role;

/// The rule that denies access.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoAccess {
    /// Neither a group nor the `people` setting grants a role. The value names the email address or OpenID Connect
    /// subject under which an operator can add the user to `people`.
    #[error(
        "Your organisation has authenticated you, but you have no role at this aggregator. An operator can give one to {0}."
    )]
    NotListed(String),
    /// None of the user's groups at the identity provider grants a role.
    #[error(
        "Your organisation has authenticated you, but none of your groups grants a role at this aggregator."
    )]
    NoRole,
    /// The user does not hold the requested role.
    #[error("None of your groups grants the role {0} at this aggregator.")]
    NotThatRole(Role),
    /// The operator role requires this authentication method.
    #[error(
        "Operators have to sign in with \"{0}\", but your identity provider did not report that method. Sign out at \
         the provider, then sign in again with that method."
    )]
    NeedsMethod(String),
    /// An operator has revoked the user, who has this account name.
    #[error("Your access as {0} was revoked at this aggregator.")]
    Revoked(String),
}

impl From<NoAccess> for Refusal {
    fn from(reason: NoAccess) -> Self {
        Self::NotAdmitted(reason.to_string())
    }
}
