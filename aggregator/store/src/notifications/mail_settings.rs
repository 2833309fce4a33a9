//! Stores each user's email preference and address. A new address is pending until the user enters its confirmation
//! code.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{map_rows, query};

const INSERT_DEFAULT_ROW: &str =
    "INSERT INTO mail_setting (member) VALUES ($1) ON CONFLICT (member) DO NOTHING";

/// A user's email settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MailSetting {
    /// Whether the user wants notifications by email; false after an opt-out.
    pub wants_mail: bool,
    /// The user's confirmed email address.
    pub address: Option<String>,
    /// A new address that the user has not confirmed yet.
    pub pending_address: Option<String>,
    /// When the user entered the pending address, in Unix seconds.
    pub pending_since: i64,
    /// Whether a confirmation code has been generated for the pending address.
    pub has_code: bool,
}

impl Store {
    /// Returns a user's mail settings. By default, email is enabled and there is no address.
    pub async fn mail_setting(&self, member: &str) -> Result<MailSetting, StoreError> {
        let select = "SELECT wants_mail, address, pending_address, pending_since, code
             FROM mail_setting WHERE member = $1";
        let rows = query(select).bind(member).fetch_all(&self.pool).await?;
        let mut found =
            map_rows(&rows, |(wants_mail, address, pending_address, pending_since, code)| {
                let has_code = Option::<Vec<u8>>::is_some(&code);
                Ok(MailSetting { wants_mail, address, pending_address, pending_since, has_code })
            })?;
        Ok(found.pop().unwrap_or(MailSetting {
            wants_mail: true,
            address: None,
            pending_address: None,
            pending_since: 0,
            has_code: false,
        }))
    }

    /// Enables or disables email notifications for a user.
    pub async fn put_wants_mail(&self, member: &str, wants_mail: bool) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        query(INSERT_DEFAULT_ROW).bind(member).execute(&mut tx).await?;
        let update = query("UPDATE mail_setting SET wants_mail = $1 WHERE member = $2");
        update.bind(wants_mail).bind(member).execute(&mut tx).await?;
        tx.commit().await
    }

    /// Stores a pending address. Returns false if the user has already entered `max_requests` addresses in a
    /// rate-limiting window that began after `since`. Times are Unix seconds.
    pub async fn request_address(
        &self,
        member: &str,
        address: &str,
        now: i64,
        (since, max_requests): (i64, u32),
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin().await?;
        query(INSERT_DEFAULT_ROW).bind(member).execute(&mut tx).await?;
        let reset_window = "UPDATE mail_setting SET requests = 0, requests_since = $1
             WHERE member = $2 AND requests_since <= $3";
        query(reset_window).bind(now).bind(member).bind(since).execute(&mut tx).await?;
        let update =
            "UPDATE mail_setting SET pending_address = $1, pending_since = $2, code = NULL,
                 requests = requests + 1
             WHERE member = $3 AND requests < $4";
        let update = query(update).bind(address).bind(now).bind(member).bind(max_requests);
        let is_stored = update.execute(&mut tx).await?.rows_affected() > 0;
        tx.commit().await?;
        Ok(is_stored)
    }

    /// Stores `code`, the hash of the confirmation code, if `address` is still the user's pending address. `None`
    /// clears the hash, so that the mailer later generates and sends a new code.
    pub async fn put_address_code(
        &self,
        member: &str,
        address: &str,
        code: Option<[u8; 32]>,
    ) -> Result<(), StoreError> {
        let update = "UPDATE mail_setting SET code = $1 WHERE member = $2 AND pending_address = $3";
        query(update).bind(code).bind(member).bind(address).execute(&self.pool).await.map(drop)
    }

    /// Discards a pending address.
    pub async fn drop_pending_address(
        &self,
        member: &str,
        address: &str,
    ) -> Result<(), StoreError> {
        let update = "UPDATE mail_setting SET pending_address = NULL, code = NULL
             WHERE member = $1 AND pending_address = $2";
        query(update).bind(member).bind(address).execute(&self.pool).await.map(drop)
    }

    /// Confirms the pending address if `code` is the hash of its confirmation code and the address was entered after
    /// `since`. Returns whether the address was confirmed.
    pub async fn confirm_address(
        &self,
        member: &str,
        code: [u8; 32],
        since: i64,
    ) -> Result<bool, StoreError> {
        let update =
            "UPDATE mail_setting SET address = pending_address, pending_address = NULL, code = NULL
             WHERE member = $1 AND code = $2 AND pending_since > $3";
        let result = query(update).bind(member).bind(code).bind(since).execute(&self.pool).await?;
        Ok(result.rows_affected() > 0)
    }
}
