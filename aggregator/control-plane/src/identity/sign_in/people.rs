//! Maps the OpenID Connect provider's claims to a member, which consists of a permanent name and a role. The role is
//! granted either to one of the user's groups or to the user individually.
//!
//! A user is identified by issuer and subject. The member name is the display name at first sign-in plus hex digits of
//! a hash of the issuer and subject, so users cannot choose the whole name. The member name stays the same if the
//! display name changes. Operators cannot issue an enrolment token or sign-in link for such a member, so all of the
//! member's access originates at the provider.

use tributary_daemon::sign_in::subject_key;
use tributary_store::Store;
use tributary_store::access::accounts::ProviderClaims;
use tributary_store::access::details::PersonDetails;
use tributary_transport::{Member, Role};
use tributary_value::calendar::SECONDS_PER_DAY;

use super::no_access::NoAccess;
use super::{Claims, Refusal};
use crate::audit::{Actor, AuditEvent};
use crate::config::SignInConfig;
use crate::error::OperationError;
use crate::unix_now;

/// Maximum number of characters taken from the provider's display name.
const MAX_NAME_PREFIX_CHARS: usize = 24;

/// Lengths of the hex suffix. A longer one is used if the name is taken.
const SUFFIX_DIGITS: [usize; 3] = [8, 16, 32];

/// A user who has signed in.
#[derive(Debug)]
pub struct SignedInUser {
    /// Role and name.
    pub member: Member,
    /// The reason why the operator role was withheld although it is granted to the user or to one of the user's groups.
    pub operator_refusal: Option<Refusal>,
}

/// Signs a user in with the requested role or, if none is requested, with the user's most privileged role. Sessions and
/// certificates for roles that the user no longer holds are invalidated, even if the sign-in is refused. The caller
/// ends the jobs and studies that depend on a lost role with `membership::end_lost_work`.
///
/// The audit log is append-only, so refusals are logged only for users who have an account at the aggregator, at most
/// once a day per user and reason.
///
/// # Errors
/// With the reason for the refusal.
pub async fn sign_in_user(
    store: &Store,
    settings: &SignInConfig,
    claims: &Claims,
    requested_role: Option<Role>,
    service: &Actor,
) -> Result<SignedInUser, Refusal> {
    let groups = claims.groups.as_deref().unwrap_or_default();
    // If the user has too many groups for the provider to list, the user's groups are unknown: the sign-in is refused,
    // but the user's jobs and studies continue.
    let groups_are_unknown = has_unlisted_groups(settings, claims);
    let roles = if groups_are_unknown {
        Vec::new()
    } else {
        settings.roles_of_person(&claims.subject, &claims.email, groups)
    };
    let group_roles: Vec<&str> =
        settings.roles_of_groups(groups).iter().map(|role| role.as_str()).collect();
    // A failed request to the provider's UserInfo endpoint can also leave the user's groups unknown. The user then
    // keeps sessions and certificates only for the roles that the ID token confirms.
    let failure = claims.user_info_failure.as_ref();
    let groups_failure = failure.filter(|failure| claims.groups.as_ref().err() == Some(*failure));
    let chosen_role = match groups_failure {
        Some(failure) => Err(failure.clone()),
        None => choose_role(settings, claims, &roles, requested_role)
            .map_err(|refusal| failure.cloned().unwrap_or(refusal)),
    };
    let (issuer, subject) = (settings.provider.issuer.clone(), claims.subject.clone());
    let held_roles: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
    let names = candidate_names(&issuer, claims);
    let assertion = ProviderClaims {
        issuer: &issuer,
        subject: &subject,
        display_name: &claims.display_name,
        email: &claims.email,
        groups,
        group_roles: (!groups_are_unknown && groups_failure.is_none()).then_some(&group_roles),
        roles: &held_roles,
        sign_in_role: chosen_role.as_ref().ok().map(|(role, _)| role.as_str()),
        names: &names,
    };
    let account_state = store.record_sign_in(&assertion, unix_now()).await?;
    for member in account_state.iter().flat_map(|account_state| &account_state.ended_members) {
        service.log_event(store, AuditEvent::RoleEnded { member: member.clone() }).await?;
    }
    let account = account_state.as_ref().map(|account_state| account_state.name.clone());
    // After a failed UserInfo request the claims are incomplete, so the stored contact details are kept.
    if let Some(account) = account.as_ref().filter(|_| failure.is_none()) {
        let details = PersonDetails {
            subject: account.clone(),
            source: issuer.clone(),
            full_name: claims.full_name.clone(),
            organisation: claims.organisation.clone(),
            email: claims.email.clone(),
        };
        store.put_details(&details).await?;
    }
    let outcome = match (account_state, chosen_role) {
        (Some(account_state), _) if account_state.is_revoked => {
            Err(NoAccess::Revoked(account_state.name).into())
        }
        (Some(account_state), Ok((role, operator_refusal))) => {
            let member = format!("{role}/{}", account_state.name).parse::<Member>();
            let member = member.map_err(|error| Refusal::Internal(error.to_string()))?;
            Ok(SignedInUser { member, operator_refusal })
        }
        (_, chosen_role) => Err(chosen_role.err().unwrap_or_else(|| NoAccess::NoRole.into())),
    };
    let event = match &outcome {
        Ok(SignedInUser { member, .. }) => {
            let granting_groups = groups.iter().filter(|group| settings.roles.contains_key(*group));
            let (member, groups) = (member.to_string(), granting_groups.cloned().collect());
            AuditEvent::SignedInByProvider { member, issuer, subject, groups }
        }
        Err(refusal) => {
            let (reason, now) = (refusal.to_string(), unix_now());
            let Some(account) = account else { return outcome };
            if !store.is_new_refusal((&account, &reason), now - SECONDS_PER_DAY, now).await? {
                return outcome;
            }
            AuditEvent::SignInRefused { issuer, subject, reason }
        }
    };
    service.log_event(store, event).await?;
    outcome
}

/// Refuses an enrolment token or sign-in link for a single sign-on user, because it could outlast the access that the
/// provider grants.
///
/// # Errors
/// [`OperationError::Refused`].
pub async fn check_not_provider_account(
    store: &Store,
    member: &Member,
) -> Result<(), OperationError> {
    if !store.has_account(&member.to_string()).await? {
        return Ok(());
    }
    Err(OperationError::Refused(format!(
        "{member} uses single sign-on, and cannot get a token or link. For a different person, choose another name. \
         If this user was revoked, `tributary aggregator role admit` lets them sign in again"
    )))
}

/// Whether roles depend on groups that the provider could not list.
fn has_unlisted_groups(settings: &SignInConfig, claims: &Claims) -> bool {
    claims.groups == Err(Refusal::TooManyGroups) && !settings.roles.is_empty()
}

/// Selects the role. Also returns the reason if the operator role was withheld.
fn choose_role(
    settings: &SignInConfig,
    claims: &Claims,
    roles: &[Role],
    requested_role: Option<Role>,
) -> Result<(Role, Option<Refusal>), Refusal> {
    if roles.is_empty() {
        if !settings.people.is_empty() && !has_unlisted_groups(settings, claims) {
            let subject = subject_key(&claims.subject);
            return Err(Refusal::from(NoAccess::NotListed(match claims.email.as_str() {
                "" => format!("the subject {subject}"),
                email => format!("{email}, or to the subject {subject}"),
            })));
        }
        // If the groups could not be read, report that failure instead of a missing role.
        claims.groups.as_ref().map_err(Refusal::clone)?;
    }
    // The authentication method, such as `mfa`, that operators must use and that this sign-in did not use.
    let missing_method = settings
        .operators_need
        .as_ref()
        .filter(|required_method| !claims.methods.contains(required_method));
    let mut operator_refusal = None;
    for role in roles
        .iter()
        .copied()
        .filter(|role| requested_role.is_none_or(|requested_role| requested_role == *role))
    {
        match missing_method {
            Some(required_method) if role == Role::Operator => {
                operator_refusal = Some(NoAccess::NeedsMethod(required_method.clone()).into());
            }
            _ => return Ok((role, operator_refusal)),
        }
    }
    Err(operator_refusal
        .unwrap_or_else(|| requested_role.map_or(NoAccess::NoRole, NoAccess::NotThatRole).into()))
}

/// Returns the candidate names for a new user, shortest first.
fn candidate_names(issuer: &str, claims: &Claims) -> Vec<String> {
    let prefix = claims.display_name.split('@').next().unwrap_or_default().to_ascii_lowercase();
    let words = prefix.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let prefix: String =
        words.collect::<Vec<_>>().join("-").chars().take(MAX_NAME_PREFIX_CHARS).collect();
    let prefix = if prefix.is_empty() { "person" } else { prefix.trim_end_matches('-') };
    let account_key = [issuer.as_bytes(), claims.subject.as_bytes()];
    let digits = hex::encode(tributary_secagg::hash("tributary/account/v1", &account_key).0);
    SUFFIX_DIGITS.iter().map(|count| format!("{prefix}-{digits:.count$}")).collect()
}

#[cfg(test)]
mod tests {
    use tributary_transport::PersonName;

    use super::*;

    #[test]
    fn any_display_name_yields_a_valid_unique_member_name() {
        let shortest_name = |issuer: &str, subject: &str, display_name: &str| {
            let (subject, display_name) = (subject.to_owned(), display_name.to_owned());
            let candidates = candidate_names(
                issuer,
                &Claims {
                    subject,
                    display_name,
                    full_name: String::new(),
                    organisation: String::new(),
                    email: String::new(),
                    groups: Ok(vec![]),
                    methods: vec![],
                    user_info_failure: None,
                },
            );
            assert!(
                candidates.iter().all(|name| PersonName::new(name.as_str()).is_ok()),
                "{candidates:?}"
            );
            candidates[0].clone()
        };
        for (display_name, prefix) in [
            ("Ada.Byron@example.gov", "ada-byron"),
            ("operator/local", "operator-local"),
            ("<b>李</b> (revoked 1)", "b-b-revoked-1"),
            ("李", "person"),
            (&"a".repeat(200), &"a".repeat(MAX_NAME_PREFIX_CHARS)),
        ] {
            let name = shortest_name("here", "1", display_name);
            let (name_prefix, digits) = name.rsplit_once('-').unwrap();
            assert_eq!((name_prefix, digits.len()), (prefix, 8));
        }
        assert_ne!(shortest_name("here", "1", "ada"), shortest_name("here", "2", "ada"));
        assert_ne!(shortest_name("here", "1", "ada"), shortest_name("there", "1", "ada"));
    }
}
