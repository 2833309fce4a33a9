//! Full names, organisations and email addresses of people, each with the party that asserts them.
//!
//! This module is independent of access control.

use super::accounts::name_of;
use crate::Store;
use crate::model::StoreError;
use crate::sql::{map_rows, query, query_scalar};

/// The `source` value of details that an operator has entered. Existing databases contain this value, so it must not
/// change.
pub const OPERATOR: &str = "operator";

/// One party's description of a person. A detail that the party has not given is an empty string.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PersonDetails {
    /// The person who is described. If the source is [`OPERATOR`], this is a member name, or `local` for the person who
    /// runs commands on the aggregator's own machine. Otherwise it is the name of a single sign-on account without a
    /// role prefix, and the details apply in all of the account's roles.
    pub subject: String,
    /// [`OPERATOR`], or the identity provider's issuer identifier.
    pub source: String,
    /// The full name.
    pub full_name: String,
    /// The organisation.
    pub organisation: String,
    /// The email address.
    pub email: String,
}

impl PersonDetails {
    /// Returns whether these details describe `member`, which is a name such as `researcher/ada`, or `local`.
    pub fn describes(&self, member: &str) -> bool {
        self.subject == if self.source == OPERATOR { member } else { name_of(member) }
    }
}

impl Store {
    /// Replaces one source's details of a person. If the full name, organisation and email address are all empty, the
    /// row is deleted.
    pub async fn put_details(&self, details: &PersonDetails) -> Result<(), StoreError> {
        let PersonDetails { subject, source, full_name, organisation, email } = details;
        if [full_name, organisation, email].iter().all(|text| text.is_empty()) {
            let delete = query("DELETE FROM person_details WHERE subject = $1 AND source = $2");
            return delete.bind(subject).bind(source).execute(&self.pool).await.map(drop);
        }
        let upsert = "INSERT INTO person_details (subject, source, full_name, organisation, email)
             VALUES ($1, $2, $3, $4, $5)
             ON CONFLICT (subject, source) DO UPDATE SET full_name = excluded.full_name,
                 organisation = excluded.organisation, email = excluded.email";
        let upsert = query(upsert).bind(subject).bind(source).bind(full_name);
        upsert.bind(organisation).bind(email).execute(&self.pool).await.map(drop)
    }

    /// Returns the details of a member, such as `researcher/ada`, or of `local`.
    pub async fn details_of(&self, member: &str) -> Result<Vec<PersonDetails>, StoreError> {
        let select = "SELECT subject, source, full_name, organisation, email FROM person_details
             WHERE subject = $1 OR subject = $2 ORDER BY source";
        let rows = query(select).bind(member).bind(name_of(member)).fetch_all(&self.pool).await?;
        let mut details = map_rows(&rows, from_row)?;
        details.retain(|details| details.describes(member));
        Ok(details)
    }

    /// Returns the details of all people.
    pub async fn all_details(&self) -> Result<Vec<PersonDetails>, StoreError> {
        let select = "SELECT subject, source, full_name, organisation, email FROM person_details
             ORDER BY source, subject";
        map_rows(&query(select).fetch_all(&self.pool).await?, from_row)
    }

    /// Returns a job's submitter; `None` if there is no such job.
    pub async fn job_submitter(&self, job: &str) -> Result<Option<String>, StoreError> {
        let select = query_scalar("SELECT submitter FROM job WHERE id = $1");
        select.bind(job).fetch_optional(&self.pool).await
    }
}

fn from_row(row: (String, String, String, String, String)) -> Result<PersonDetails, StoreError> {
    let (subject, source, full_name, organisation, email) = row;
    Ok(PersonDetails { subject, source, full_name, organisation, email })
}
