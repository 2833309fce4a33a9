//! Maps the provider's claims to a member, with a role from groups or individual assignment and a permanent name.
//!
//! A user is identified by issuer and subject. The member name is the display name at first sign-in plus digits derived
//! from those two, so users cannot choose all of it, and it survives renaming. No token or link is issued for such a
//! name, so all its access originates at the provider.

use tributary_daemon::sign_in::subject_key;
use tributary_store::Store;
use tributary_store::access::accounts::Vouched;
use tributary_store::access::details::PersonDetails;
use tributary_transport::{Member, Role};
use tributary_value::calendar::DAY;

use super::no_access::NoAccess;
use super::{Claims, Refusal};
use crate::audit::{Act, Actor};
use crate::config::SignInConfig;
use crate::error::OperationError;
use crate::unix_now;

/// Maximum number of characters taken from the provider's display name.
const CALLED: usize = 24;

/// Lengths of the hex suffix. A longer one is used if the name is taken.
const DIGITS: [usize; 3] = [8, 16, 32];

/// A user who has signed in.
#[derive(Debug)]
pub struct Entered {
    /// Role and name.
    pub member: Member,
    /// The reason why the operator role was withheld although a group grants it.
    pub held_back: Option<Refusal>,
}

/// Signs a user in, in the requested role or else in the most privileged one. Sessions and certificates of lost roles
/// end, even if the sign-in is refused. The caller ends the user's work with `membership::end_lost_work`.
///
/// The audit log is append-only, so refusals are logged only for known users, once a day per reason.
///
/// # Errors
/// With the reason for the refusal.
pub async fn enter(
    store: &Store,
    settings: &SignInConfig,
    claims: &Claims,
    wanted: Option<Role>,
    service: &Actor,
) -> Result<Entered, Refusal> {
    let groups = claims.groups.as_deref().unwrap_or_default();
    // An overlong group list leaves membership unknown: the sign-in is refused, but the user's work continues.
    let is_unlisted = has_unlisted_groups(settings, claims);
    let roles = if is_unlisted {
        Vec::new()
    } else {
        settings.roles_of_person(&claims.subject, &claims.email, groups)
    };
    let group_roles: Vec<&str> =
        settings.roles_of(groups).iter().map(|role| role.as_str()).collect();
    // A failure of UserInfo leaves it unknown too. Only the roles that the ID token confirms keep their credentials.
    let failure = claims.user_info_failure.as_ref();
    let groups_failure = failure.filter(|failure| claims.groups.as_ref().err() == Some(*failure));
    let chosen = match groups_failure {
        Some(failure) => Err(failure.clone()),
        None => choose(settings, claims, &roles, wanted)
            .map_err(|refusal| failure.cloned().unwrap_or(refusal)),
    };
    let (issuer, subject) = (settings.issuer.clone(), claims.subject.clone());
    let held: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
    let names = names(&issuer, claims);
    let said = Vouched {
        issuer: &issuer,
        subject: &subject,
        shown: &claims.shown,
        email: &claims.email,
        groups,
        group_roles: (!is_unlisted && groups_failure.is_none()).then_some(&group_roles),
        roles: &held,
        enters_as: chosen.as_ref().ok().map(|(role, _)| role.as_str()),
        names: &names,
    };
    let standing = store.vouch(&said, unix_now()).await?;
    for member in standing.iter().flat_map(|standing| &standing.ended) {
        service.note(store, Act::RoleEnded { member: member.clone() }).await?;
    }
    let account = standing.as_ref().map(|standing| standing.name.clone());
    // After a failure of UserInfo the claims are incomplete, and the earlier ones stay.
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
    let entered = match (standing, chosen) {
        (Some(standing), _) if standing.is_revoked => Err(NoAccess::Revoked(standing.name).into()),
        (Some(standing), Ok((role, held_back))) => {
            let member = format!("{role}/{}", standing.name).parse::<Member>();
            let member = member.map_err(|error| Refusal::Here(error.to_string()))?;
            Ok(Entered { member, held_back })
        }
        (_, chosen) => Err(chosen.err().unwrap_or_else(|| NoAccess::NoRole.into())),
    };
    let act = match &entered {
        Ok(Entered { member, .. }) => {
            let giving = groups.iter().filter(|group| settings.roles.contains_key(*group));
            let (member, groups) = (member.to_string(), giving.cloned().collect());
            Act::SignedInByProvider { member, issuer, subject, groups }
        }
        Err(refusal) => {
            let (reason, now) = (refusal.to_string(), unix_now());
            let Some(account) = account else { return entered };
            if !store.is_new_refusal((&account, &reason), now - DAY, now).await? {
                return entered;
            }
            Act::SignInRefused { issuer, subject, reason }
        }
    };
    service.note(store, act).await?;
    entered
}

/// Refuses a token or link for a user of the provider, because it could outlast the access that the provider grants.
///
/// # Errors
/// [`OperationError::Refused`].
pub async fn check_free(store: &Store, member: &Member) -> Result<(), OperationError> {
    if !store.has_account(&member.to_string()).await? {
        return Ok(());
    }
    Err(OperationError::Refused(format!(
        "{member} uses single sign-on, and cannot get a token or link: choose another name. After a revocation \
         `aggregator role admit` lets them sign in again"
    )))
}

/// Whether roles depend on groups that the provider could not list.
fn has_unlisted_groups(settings: &SignInConfig, claims: &Claims) -> bool {
    claims.groups == Err(Refusal::TooManyGroups) && !settings.roles.is_empty()
}

/// Selects the role. Also returns the reason if the operator role was withheld.
fn choose(
    settings: &SignInConfig,
    claims: &Claims,
    roles: &[Role],
    wanted: Option<Role>,
) -> Result<(Role, Option<Refusal>), Refusal> {
    if roles.is_empty() {
        if !settings.people.is_empty() && !has_unlisted_groups(settings, claims) {
            let subject = subject_key(&claims.subject);
            return Err(Refusal::from(NoAccess::NotListed(match claims.email.as_str() {
                "" => format!("the subject {subject}"),
                email => format!("{email}, or to the subject {subject}"),
            })));
        }
        claims.groups.as_ref().map_err(Refusal::clone)?;
    }
    let lacking = settings.operators_need.as_ref().filter(|need| !claims.methods.contains(need));
    let mut held_back = None;
    for role in roles.iter().copied().filter(|role| wanted.is_none_or(|wanted| wanted == *role)) {
        match lacking {
            Some(need) if role == Role::Operator => {
                held_back = Some(NoAccess::NeedsMethod(need.clone()).into());
            }
            _ => return Ok((role, held_back)),
        }
    }
    Err(held_back.unwrap_or_else(|| wanted.map_or(NoAccess::NoRole, NoAccess::NotThatRole).into()))
}

/// Returns the candidate names for a new user, shortest first.
fn names(issuer: &str, claims: &Claims) -> Vec<String> {
    let called = claims.shown.split('@').next().unwrap_or_default().to_ascii_lowercase();
    let words = called.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let called: String = words.collect::<Vec<_>>().join("-").chars().take(CALLED).collect();
    let called = if called.is_empty() { "person" } else { called.trim_end_matches('-') };
    let who = [issuer.as_bytes(), claims.subject.as_bytes()];
    let digits = hex::encode(tributary_secagg::hash("tributary/account/v1", &who).0);
    DIGITS.iter().map(|count| format!("{called}-{digits:.count$}")).collect()
}

#[cfg(test)]
mod tests {
    use tributary_transport::PersonName;

    use super::*;

    #[test]
    fn whatever_somebody_is_called_becomes_a_name_of_their_own() {
        let first = |issuer: &str, subject: &str, shown: &str| {
            let (subject, shown) = (subject.to_owned(), shown.to_owned());
            let all = names(
                issuer,
                &Claims {
                    subject,
                    shown,
                    full_name: String::new(),
                    organisation: String::new(),
                    email: String::new(),
                    groups: Ok(vec![]),
                    methods: vec![],
                    user_info_failure: None,
                },
            );
            assert!(all.iter().all(|name| PersonName::new(name.as_str()).is_ok()), "{all:?}");
            all[0].clone()
        };
        for (shown, called) in [
            ("Ada.Byron@example.gov", "ada-byron"),
            ("operator/local", "operator-local"),
            ("<b>李</b> (revoked 1)", "b-b-revoked-1"),
            ("李", "person"),
            (&"a".repeat(200), &"a".repeat(CALLED)),
        ] {
            let name = first("here", "1", shown);
            let (before, digits) = name.rsplit_once('-').unwrap();
            assert_eq!((before, digits.len()), (called, 8));
        }
        assert_ne!(first("here", "1", "ada"), first("here", "2", "ada"));
        assert_ne!(first("here", "1", "ada"), first("there", "1", "ada"));
    }
}
