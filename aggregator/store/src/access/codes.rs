//! Device codes for command-line sign-in. A command waits until the user enters its code at the portal, and each step
//! from code to certificate succeeds only once.
//!
//! The user enters the *code*, the command polls with its *secret*, and an approved command receives an enrolment
//! *token*. All three are stored only as hashes.

use crate::Store;
use crate::access::accounts::name_of;
use crate::access::identity;
use crate::model::{CertificateRefusal, NewCertificate, StoreError};
use crate::sql::{Transaction, query, query_as, query_scalar};

/// Maximum number of wrong codes that one user may enter within [`WRONG_CODE_WINDOW_SECONDS`].
pub const MAX_WRONG_CODES: i64 = 5;

/// Length of the rate-limiting window, which starts at the first wrong code.
pub const WRONG_CODE_WINDOW_SECONDS: i64 = 600;

/// A command that waits for its code to be approved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitingCommand {
    /// The machine name that the command reports.
    pub machine: String,
    /// When the command started, in Unix seconds.
    pub begun_at: i64,
}

/// A user's action on a code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CodeUse {
    /// Shows the command that the code belongs to.
    Inspect,
    /// Allows the command to obtain a certificate in the user's name.
    Allow {
        /// The certificate's expiry time, in Unix seconds.
        ends_at: i64,
    },
    /// Denies the request.
    Deny,
}

/// The reason why a code is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CodeRefusal {
    /// No command is waiting for this code.
    Unknown,
    /// The user has entered too many wrong codes, so this one was not checked.
    TooMany,
}

/// The status returned to a polling command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CodeAnswer {
    /// No user has decided yet.
    Waiting,
    /// The user with this role and name, as in `researcher/ada`, has approved the request.
    Allowed(String),
    /// A user denied the request.
    Denied,
    /// The code is expired, already redeemed or unknown.
    Expired,
}

impl Store {
    /// Stores a command's code until `expires_at`, and deletes expired codes. Returns `false` if another command
    /// already has this code.
    pub async fn put_code(
        &self,
        secret_hash: &[u8; 32],
        code_hash: &[u8; 32],
        command: &WaitingCommand,
        expires_at: i64,
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin().await?;
        let delete_expired = "DELETE FROM connect_code WHERE expires_at <= $1";
        query(delete_expired).bind(command.begun_at).execute(&mut tx).await?;
        let insert = "INSERT INTO connect_code (secret, code, machine, begun_at, expires_at, state)
             VALUES ($1, $2, $3, $4, $5, 'waiting') ON CONFLICT DO NOTHING";
        let insert = query(insert).bind(secret_hash).bind(code_hash);
        let insert = insert.bind(&command.machine).bind(command.begun_at).bind(expires_at);
        let result = insert.execute(&mut tx).await?;
        tx.commit().await?;
        Ok(result.rows_affected() == 1)
    }

    /// Applies an account holder's action to a code. All roles and sessions of a user share one count of wrong codes.
    pub async fn use_code(
        &self,
        code_hash: &[u8; 32],
        member: &str,
        action: CodeUse,
        now: i64,
    ) -> Result<Result<WaitingCommand, CodeRefusal>, StoreError> {
        let mut tx = self.pool.begin().await?;
        if !count_attempt(&mut tx, name_of(member), now).await? {
            return Ok(Err(CodeRefusal::TooMany));
        }
        let (state, ends_at) = match action {
            CodeUse::Inspect => ("waiting", 0),
            CodeUse::Allow { ends_at } => ("allowed", ends_at),
            CodeUse::Deny => ("denied", 0),
        };
        let update = "UPDATE connect_code SET state = $1, member = $2, ends_at = $3
             WHERE code = $4 AND state = 'waiting' AND expires_at > $5 RETURNING machine, begun_at";
        let update = query_as(update).bind(state).bind(member).bind(ends_at);
        let found: Option<(String, i64)> =
            update.bind(code_hash).bind(now).fetch_optional(&mut tx).await?;
        if found.is_some() {
            let undo_attempt = "UPDATE account SET wrong_codes = wrong_codes - 1 WHERE name = $1";
            query(undo_attempt).bind(name_of(member)).execute(&mut tx).await?;
        }
        tx.commit().await?;
        let found = found.map(|(machine, begun_at)| WaitingCommand { machine, begun_at });
        Ok(found.ok_or(CodeRefusal::Unknown))
    }

    /// Returns the sign-in status for a polling CLI command. Writes nothing, because callers are unauthenticated.
    pub async fn code_answer(
        &self,
        secret_hash: &[u8; 32],
        now: i64,
    ) -> Result<CodeAnswer, StoreError> {
        let select = "SELECT state, coalesce(member, '') FROM connect_code
             WHERE secret = $1 AND expires_at > $2";
        let select = query_as(select).bind(secret_hash).bind(now);
        let found: Option<(String, String)> = select.fetch_optional(&self.pool).await?;
        Ok(found.map_or(CodeAnswer::Expired, |(state, member)| match state.as_str() {
            "waiting" => CodeAnswer::Waiting,
            "allowed" => CodeAnswer::Allowed(member),
            "denied" => CodeAnswer::Denied,
            _ => CodeAnswer::Expired,
        }))
    }

    /// Stores the single enrolment token of an approved command, valid until `expires_at`. Returns true only for the
    /// first call after the approval.
    pub async fn put_code_token(
        &self,
        secret_hash: &[u8; 32],
        token_hash: &[u8; 32],
        expires_at: i64,
    ) -> Result<bool, StoreError> {
        let update = "UPDATE connect_code SET state = 'fetched', token = $1, expires_at = $2
             WHERE secret = $3 AND state = 'allowed'";
        let update = query(update).bind(token_hash).bind(expires_at);
        let result = update.bind(secret_hash).execute(&self.pool).await?;
        Ok(result.rows_affected() == 1)
    }

    /// Returns the certificate expiry (Unix seconds) for an enrolment token that was issued for a device code, or
    /// `None` for any other token.
    pub async fn code_certificate_expiry(
        &self,
        token_hash: &[u8; 32],
        now: i64,
    ) -> Result<Option<i64>, StoreError> {
        let select = "SELECT ends_at FROM connect_code WHERE token = $1 AND expires_at > $2";
        let select = query_scalar(select).bind(token_hash).bind(now);
        select.fetch_optional(&self.pool).await
    }

    /// Consumes a code's token and stores its certificate; exactly one caller succeeds. Unlike [`Store::enrol`], this
    /// keeps the user's other certificates and sessions, because the identity provider has confirmed the user's
    /// identity.
    pub async fn enrol_by_code(
        &self,
        token_hash: &[u8; 32],
        certificate: &NewCertificate,
        now: i64,
    ) -> Result<Result<(), CertificateRefusal>, StoreError> {
        let mut tx = self.pool.begin().await?;
        let delete =
            "DELETE FROM connect_code WHERE token = $1 AND member = $2 AND expires_at > $3";
        let delete = query(delete).bind(token_hash).bind(&certificate.member);
        if delete.bind(now).execute(&mut tx).await?.rows_affected() == 0 {
            return Ok(Err(CertificateRefusal::NotEnrolled));
        }
        let added = identity::renew(&mut tx, certificate, now).await?;
        if added.is_ok() {
            tx.commit().await?;
        }
        Ok(added)
    }
}

/// Counts an entered code as wrong before the caller checks it, so that concurrent entries cannot exceed the limit.
/// Returns `false` if the user had already reached the limit.
async fn count_attempt(tx: &mut Transaction, name: &str, now: i64) -> Result<bool, StoreError> {
    let reset_window = "UPDATE account SET wrong_codes = 0, wrong_since = $1
         WHERE name = $2 AND (wrong_codes = 0 OR wrong_since <= $3)";
    query(reset_window)
        .bind(now)
        .bind(name)
        .bind(now - WRONG_CODE_WINDOW_SECONDS)
        .execute(&mut *tx)
        .await?;
    let count =
        "UPDATE account SET wrong_codes = wrong_codes + 1 WHERE name = $1 AND wrong_codes < $2";
    let result = query(count).bind(name).bind(MAX_WRONG_CODES).execute(&mut *tx).await?;
    Ok(result.rows_affected() == 1)
}
