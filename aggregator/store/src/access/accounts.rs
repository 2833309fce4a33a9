//! Single sign-on accounts. Each is identified by an issuer and a subject, and has the same name in all roles. The
//! column `shown` stores the display name. For rate limiting, `wrong_codes` counts the incorrect device codes (the
//! one-time codes of `tributary connect --portal`) that the user has entered since the time `wrong_since`.
//!
//! This module is independent of the sign-in protocol and of the mapping from groups to roles.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{Transaction, map_rows, query, query_as, query_scalar};

/// A user who has signed in through the identity provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The part of the member name after the role, such as `ada-3f9c2a71` in `researcher/ada-3f9c2a71`. It never
    /// changes.
    pub name: String,
    /// The identity provider's issuer identifier.
    pub issuer: String,
    /// The user's identifier at the provider.
    pub subject: String,
    /// The display name at the last sign-in.
    pub display_name: String,
    /// Time of the last sign-in, in Unix seconds.
    pub signed_in_at: i64,
    /// The verified email address at the last sign-in, in lower case; empty if there was none.
    pub email: String,
    /// The roles that the user's groups granted at the last sign-in.
    pub group_roles: Vec<String>,
}

/// The identity provider's claims about a user, and the roles derived from them.
#[derive(Debug, Clone, Copy)]
pub struct ProviderClaims<'a> {
    /// The identity provider's issuer identifier.
    pub issuer: &'a str,
    /// The user's identifier at the provider.
    pub subject: &'a str,
    /// The user's display name.
    pub display_name: &'a str,
    /// The user's verified email address in lower case, or an empty string.
    pub email: &'a str,
    /// The user's groups at the provider.
    pub groups: &'a [String],
    /// The roles that the groups grant. `None` if the provider could not list the groups, in which case the stored
    /// roles are kept.
    pub group_roles: Option<&'a [&'a str]>,
    /// All roles that the user holds, through a group or individually. The user's certificates and sessions in any
    /// other role are invalidated.
    pub roles: &'a [&'a str],
    /// The role in which the user is signing in, if any.
    pub sign_in_role: Option<&'a str>,
    /// Candidate names for a new account. The first name that no account, enrolled user or enrolment token has in any
    /// role is chosen.
    pub names: &'a [String],
}

/// An account's status after a sign-in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountStatus {
    /// The account's name.
    pub name: String,
    /// Whether an operator has revoked the user in any role.
    pub is_revoked: bool,
    /// The member names (`role/name`) whose certificates or sessions this sign-in ended, because the user lost that
    /// role.
    pub ended_members: Vec<String>,
}

impl Store {
    /// Updates an account from the provider's claims. Returns `None` and stores nothing for a new user without a
    /// `sign_in_role`.
    pub async fn record_sign_in(
        &self,
        claims: &ProviderClaims<'_>,
        now: i64,
    ) -> Result<Option<AccountStatus>, StoreError> {
        let mut tx = self.pool.begin().await?;
        let Some(name) = upsert_account(&mut tx, claims, now).await? else { return Ok(None) };
        let update = "UPDATE account SET email = $1 WHERE name = $2";
        query(update).bind(claims.email).bind(&name).execute(&mut tx).await?;
        if let Some(roles) = claims.group_roles {
            replace_groups(&mut tx, &name, claims.groups, roles).await?;
        }
        let is_revoked =
            members(&mut tx, &name).await?.iter().any(|(_, revoked_at)| revoked_at.is_some());
        let ended = end_other_roles(&mut tx, &name, claims.roles, now).await?;
        if let Some(role) = claims.sign_in_role.filter(|_| !is_revoked) {
            let insert =
                "INSERT INTO person (member, enrolled_at) VALUES ($1, $2) ON CONFLICT DO NOTHING";
            query(insert).bind(format!("{role}/{name}")).bind(now).execute(&mut tx).await?;
        }
        tx.commit().await?;
        Ok(Some(AccountStatus { name, is_revoked, ended_members: ended }))
    }

    /// Backfills the roles that an account's groups grant, if none are stored. Older software versions stored only the
    /// groups.
    pub async fn fill_group_roles(&self, account: &str, roles: &[&str]) -> Result<(), StoreError> {
        let update = "UPDATE account SET group_roles = $1 WHERE name = $2 AND group_roles = ''";
        query(update).bind(roles.join(" ")).bind(account).execute(&self.pool).await.map(drop)
    }

    /// Ends a user's portal sessions, in all roles, that started at or before `until` (Unix seconds). Returns the
    /// number of sessions ended.
    pub async fn end_sessions_of(
        &self,
        (issuer, subject): (&str, &str),
        until: i64,
    ) -> Result<u64, StoreError> {
        let select = "SELECT name FROM account WHERE issuer = $1 AND subject = $2";
        let name: Option<String> =
            query_scalar(select).bind(issuer).bind(subject).fetch_optional(&self.pool).await?;
        let Some(name) = name else { return Ok(0) };
        let delete = query("DELETE FROM portal_session WHERE member LIKE $1 AND since <= $2");
        Ok(delete.bind(in_any_role(&name)).bind(until).execute(&self.pool).await?.rows_affected())
    }

    /// Records a sign-in refusal, and returns true. If the same reason was already recorded for this account after
    /// `since`, it records nothing and returns false. Times are Unix seconds.
    pub async fn is_new_refusal(
        &self,
        (account, reason): (&str, &str),
        since: i64,
        now: i64,
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin().await?;
        let delete_old = "DELETE FROM account_refusal WHERE account = $1 AND noted_at <= $2";
        query(delete_old).bind(account).bind(since).execute(&mut tx).await?;
        let insert = "INSERT INTO account_refusal (account, reason, noted_at) VALUES ($1, $2, $3)
             ON CONFLICT DO NOTHING";
        let result = query(insert).bind(account).bind(reason).bind(now).execute(&mut tx).await?;
        tx.commit().await?;
        Ok(result.rows_affected() > 0)
    }

    /// Returns the sorted groups that a member, such as `researcher/ada-3f9c2a71`, had at the last sign-in. The list is
    /// empty for agencies and for users without single sign-on.
    pub async fn groups_of(&self, member: &str) -> Result<Vec<String>, StoreError> {
        let select = "SELECT name FROM account_group WHERE account = $1";
        let select = query_scalar(select).bind(name_of(member));
        let mut groups: Vec<String> = select.fetch_all(&self.pool).await?;
        groups.sort();
        Ok(groups)
    }

    /// Returns whether a member's name belongs to a single sign-on account, in any role.
    pub async fn has_account(&self, member: &str) -> Result<bool, StoreError> {
        let select = query("SELECT name FROM account WHERE name = $1").bind(name_of(member));
        Ok(select.fetch_optional(&self.pool).await?.is_some())
    }

    /// Returns all single sign-on accounts.
    pub async fn accounts(&self) -> Result<Vec<Account>, StoreError> {
        let select =
            "SELECT name, issuer, subject, shown, signed_in_at, email, group_roles FROM account
             ORDER BY name";
        map_rows(&query(select).fetch_all(&self.pool).await?, account_from_row)
    }

    /// Returns the account of a member, such as `researcher/ada-3f9c2a71`. Returns `None` for agencies and for users
    /// without single sign-on.
    pub async fn account_of(&self, member: &str) -> Result<Option<Account>, StoreError> {
        let select =
            "SELECT name, issuer, subject, shown, signed_in_at, email, group_roles FROM account
             WHERE name = $1";
        let rows = query(select).bind(name_of(member)).fetch_all(&self.pool).await?;
        Ok(map_rows(&rows, account_from_row)?.pop())
    }

    /// Returns the user's member name in every unrevoked role that they have used. The list is empty for a member
    /// without an account.
    pub async fn roles_in_use(&self, member: &str) -> Result<Vec<String>, StoreError> {
        let select = "SELECT person.member FROM person, account
             WHERE account.name = $1 AND person.member LIKE $2 AND person.revoked_at IS NULL
             ORDER BY person.member";
        let name = name_of(member);
        let select = query_scalar(select).bind(name).bind(in_any_role(name));
        select.fetch_all(&self.pool).await
    }

    /// Readmits a revoked account and returns whether it was revoked. Certificates, sessions and sign-in links from
    /// before the revocation stay invalid.
    pub async fn readmit_account(&self, member: &str, now: i64) -> Result<bool, StoreError> {
        if !self.has_account(member).await? {
            return Ok(false);
        }
        let mut tx = self.pool.begin().await?;
        let mut revoked = members(&mut tx, name_of(member)).await?;
        revoked.retain(|(_, revoked_at)| revoked_at.is_some());
        for (member, _) in &revoked {
            end_access(&mut tx, member, now).await?;
            let update = "UPDATE person SET enrolled_at = $1, revoked_at = NULL WHERE member = $2";
            query(update).bind(now).bind(member).execute(&mut tx).await?;
        }
        tx.commit().await?;
        Ok(!revoked.is_empty())
    }
}

impl From<StoreError> for tributary_daemon::sign_in::Refusal {
    fn from(error: StoreError) -> Self {
        Self::Internal(error.to_string())
    }
}

/// A person's name without the role; empty for an agency.
pub(crate) fn name_of(member: &str) -> &str {
    member.split_once('/').map_or("", |(_, name)| name)
}

/// Returns a `LIKE` pattern for a name in any role. Names contain neither `%` nor `_`.
fn in_any_role(name: &str) -> String {
    format!("%/{name}")
}

/// Updates a user's account, or creates one if the user has a `sign_in_role`, and returns the account's name.
async fn upsert_account(
    tx: &mut Transaction,
    claims: &ProviderClaims<'_>,
    now: i64,
) -> Result<Option<String>, StoreError> {
    let update = "UPDATE account SET shown = $1, signed_in_at = $2
         WHERE issuer = $3 AND subject = $4 RETURNING name";
    let update = query_scalar(update).bind(claims.display_name).bind(now);
    let existing_name: Option<String> =
        update.bind(claims.issuer).bind(claims.subject).fetch_optional(&mut *tx).await?;
    if existing_name.is_some() || claims.sign_in_role.is_none() {
        return Ok(existing_name);
    }
    for name in claims.names {
        // The column `token.agency` stores the name of any invited member, including users.
        let holders = "SELECT name FROM account WHERE name = $1
             UNION ALL SELECT member FROM person WHERE member LIKE $2
             UNION ALL SELECT agency FROM token WHERE agency LIKE $2";
        let holders = query(holders).bind(name).bind(in_any_role(name));
        if holders.fetch_all(&mut *tx).await?.is_empty() {
            let insert = "INSERT INTO account
                 (name, issuer, subject, shown, signed_in_at, wrong_codes, wrong_since)
                 VALUES ($1, $2, $3, $4, $5, 0, 0)";
            let insert = query(insert).bind(name).bind(claims.issuer).bind(claims.subject);
            insert.bind(claims.display_name).bind(now).execute(&mut *tx).await?;
            return Ok(Some(name.clone()));
        }
    }
    Err(StoreError::Corrupt("account.name"))
}

fn account_from_row(
    row: (String, String, String, String, i64, String, String),
) -> Result<Account, StoreError> {
    let (name, issuer, subject, display_name, signed_in_at, email, roles) = row;
    let group_roles = roles.split_whitespace().map(str::to_owned).collect();
    Ok(Account { name, issuer, subject, display_name, signed_in_at, email, group_roles })
}

async fn replace_groups(
    tx: &mut Transaction,
    name: &str,
    groups: &[String],
    roles: &[&str],
) -> Result<(), StoreError> {
    let update = "UPDATE account SET group_roles = $1 WHERE name = $2";
    query(update).bind(roles.join(" ")).bind(name).execute(&mut *tx).await?;
    query("DELETE FROM account_group WHERE account = $1").bind(name).execute(&mut *tx).await?;
    for group in groups {
        let insert =
            "INSERT INTO account_group (account, name) VALUES ($1, $2) ON CONFLICT DO NOTHING";
        query(insert).bind(name).bind(group).execute(&mut *tx).await?;
    }
    Ok(())
}

/// Ends an account's access in all roles except `held_roles`, and returns the member names that lost a credential.
async fn end_other_roles(
    tx: &mut Transaction,
    name: &str,
    held_roles: &[&str],
    now: i64,
) -> Result<Vec<String>, StoreError> {
    let mut ended = Vec::new();
    for (member, _) in members(tx, name).await? {
        let is_held = member.split_once('/').is_some_and(|(role, _)| held_roles.contains(&role));
        if !is_held && end_access(tx, &member, now).await? {
            ended.push(member);
        }
    }
    Ok(ended)
}

/// Returns the member entries of a name in all roles, each with its revocation time.
async fn members(
    tx: &mut Transaction,
    name: &str,
) -> Result<Vec<(String, Option<i64>)>, StoreError> {
    let select = "SELECT member, revoked_at FROM person WHERE member LIKE $1 ORDER BY member";
    query_as(select).bind(in_any_role(name)).fetch_all(tx).await
}

/// Invalidates a member's certificates, portal sessions, sign-in links and device codes, and returns whether there were
/// any. Studies and jobs are unaffected.
pub(crate) async fn end_access(
    tx: &mut Transaction,
    member: &str,
    now: i64,
) -> Result<bool, StoreError> {
    let mut affected_rows = 0;
    for statement in [
        "UPDATE certificate SET revoked_at = $1 WHERE member = $2 AND revoked_at IS NULL AND ends_at >= $1",
        "DELETE FROM portal_session WHERE ends_at > $1 AND member = $2",
        "DELETE FROM portal_link WHERE expires_at > $1 AND member = $2",
        "DELETE FROM connect_code WHERE expires_at > $1 AND member = $2",
    ] {
        let result = query(statement).bind(now).bind(member).execute(&mut *tx).await?;
        affected_rows += result.rows_affected();
    }
    Ok(affected_rows > 0)
}
