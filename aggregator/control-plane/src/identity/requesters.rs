//! The requester details that data stewards see: the user's `role/name`, and contact details from the sign-in provider
//! and from operators.

use tributary_daemon::process::ErrorCode;
use tributary_store::access::details::{OPERATOR, PersonDetails};
use tributary_store::{Store, StoreError};
use tributary_value::terminal::is_printable;
use tributary_wire::Text;
use tributary_wire::limits::{MAX_PERSON_DETAILS, MAX_TEXT_CHARS};
use tributary_wire::session::{self, Requester};

use crate::audit::{Actor, AuditEvent};
use crate::error::OperationError;
use crate::view::LOCAL;

/// The fields that an operator changes. `None` keeps a field, and an empty string clears it.
#[derive(Debug, Default)]
pub struct Description {
    /// The full name.
    pub full_name: Option<String>,
    /// The organisation.
    pub organisation: Option<String>,
    /// The email address.
    pub email: Option<String>,
}

/// Builds a member's requester record from the entries of `all_details` that describe that member.
pub fn requester(member: &str, all_details: &[PersonDetails]) -> Requester {
    let for_wire = |details: &PersonDetails| session::PersonDetails {
        provider: Text::clipped(if details.source == OPERATOR { "" } else { &details.source }),
        full_name: Text::clipped(&details.full_name),
        organisation: Text::clipped(&details.organisation),
        email: Text::clipped(&details.email),
    };
    let matching =
        all_details.iter().filter(|details| details.describes(member)).take(MAX_PERSON_DETAILS);
    Requester { member: Text::clipped(member), details: matching.map(for_wire).collect() }
}

/// The submitter of a job; `None` if there is no such job.
///
/// # Errors
/// From the store.
pub async fn job_requester(store: &Store, job: &str) -> Result<Option<Requester>, StoreError> {
    let Some(submitter) = store.job_submitter(job).await? else { return Ok(None) };
    Ok(Some(requester(&submitter, &store.details_of(&submitter).await?)))
}

/// Stores the contact details that an operator entered for a member, or for `local` (requests from the aggregator's
/// machine), and returns the updated entry.
///
/// # Errors
/// [`OperationError::Invalid`] for an unprintable, overlong or malformed value, and [`OperationError::Unknown`] for a
/// member without access.
pub async fn describe(
    store: &Store,
    member: &str,
    change: Description,
    actor: &Actor,
) -> Result<PersonDetails, OperationError> {
    let persons = store.persons().await?;
    let has_access =
        persons.iter().any(|entry| entry.member == member && entry.revoked_at.is_none());
    if !has_access && member != LOCAL {
        return Err(OperationError::Unknown(
            ErrorCode::NotFound,
            format!(
                "{member} has no access to this aggregator. Describe a person after they have connected or signed in \
             (`tributary aggregator role list`), or describe `{LOCAL}`, the user name for requests from this machine"
            ),
        ));
    }
    let previous_details =
        store.details_of(member).await?.into_iter().find(|entry| entry.source == OPERATOR);
    let previous_details = previous_details.unwrap_or_default();
    let details = PersonDetails {
        subject: member.to_owned(),
        source: OPERATOR.to_owned(),
        full_name: validate_line("--full-name", change.full_name)?
            .unwrap_or(previous_details.full_name),
        organisation: validate_line("--organisation", change.organisation)?
            .unwrap_or(previous_details.organisation),
        email: validate_line("--email", change.email)?.unwrap_or(previous_details.email),
    };
    if !details.email.is_empty() && !is_email_address(&details.email) {
        return Err(OperationError::Invalid(
            "--email: must be one address, as in name@example.gov".into(),
        ));
    }
    store.put_details(&details).await?;
    let PersonDetails { subject: member, full_name, organisation, email, .. } = details.clone();
    actor
        .log_event(store, AuditEvent::PersonDescribed { member, full_name, organisation, email })
        .await?;
    Ok(details)
}

fn validate_line(option: &str, text: Option<String>) -> Result<Option<String>, OperationError> {
    let Some(text) = text else { return Ok(None) };
    if text.chars().count() > MAX_TEXT_CHARS || !text.chars().all(is_printable) {
        return Err(OperationError::Invalid(format!(
            "{option}: must be one line of at most {MAX_TEXT_CHARS} printable characters"
        )));
    }
    Ok(Some(text.trim().to_owned()))
}

fn is_email_address(text: &str) -> bool {
    let is_part = |part: &str| {
        !part.is_empty() && !part.contains(|c: char| c.is_whitespace() || "@<>,;".contains(c))
    };
    text.split_once('@').is_some_and(|(local, domain)| is_part(local) && is_part(domain))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tributary_secagg::Identity;

    use super::*;

    #[tokio::test]
    async fn operator_can_update_individual_fields_and_invalid_values_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
        let name = |text: &str| Description { full_name: Some(text.into()), ..Default::default() };
        let email = |text: &str| Description { email: Some(text.into()), ..Default::default() };
        describe(&store, LOCAL, name("Central team"), &actor).await.unwrap();
        describe(&store, LOCAL, email("team@example.gov"), &actor).await.unwrap();
        for bad in [name("a\nb"), name("a\u{202e}b"), name(&"a".repeat(257)), email("a@b, c@d")] {
            let error = describe(&store, LOCAL, bad, &actor).await.unwrap_err();
            assert!(matches!(error, OperationError::Invalid(_)), "{error}");
        }
        let unknown_member_result = describe(&store, "researcher/ada", name("Ada"), &actor).await;
        assert!(matches!(unknown_member_result, Err(OperationError::Unknown(..))));

        store.submit("j", "toy", "", LOCAL, 1, None).await.unwrap();
        let details = job_requester(&store, "j").await.unwrap().unwrap().details;
        let [shown_details] = &details[..] else { panic!("{details:?}") };
        let shown_details =
            [&shown_details.provider, &shown_details.full_name, &shown_details.email]
                .map(Text::as_str);
        assert_eq!(shown_details, ["", "Central team", "team@example.gov"]);
        // A person who is called `local` does not get the details stored for requests from the aggregator's machine.
        assert_eq!(store.details_of("researcher/local").await.unwrap(), []);
    }
}
