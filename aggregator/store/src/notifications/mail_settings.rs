//! Whether a person wants mail, and the address that they have confirmed.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{map_rows, query};

const CREATE: &str =
    "INSERT INTO mail_setting (member) VALUES ($1) ON CONFLICT (member) DO NOTHING";

/// A person's mail settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MailSetting {
    /// False after they have opted out.
    pub wants_mail: bool,
    /// The address that they have confirmed.
    pub address: Option<String>,
    /// An address that waits for its confirmation.
    pub pending_address: Option<String>,
    /// When they gave that address, Unix seconds.
    pub pending_since: i64,
    /// Whether its code has been made.
    pub has_code: bool,
}

impl Store {
    /// A person's settings. Without any they want mail and have no address.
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

    /// Opts a person in or out.
    pub async fn put_wants_mail(&self, member: &str, wants_mail: bool) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        query(CREATE).bind(member).execute(&mut tx).await?;
        let update = query("UPDATE mail_setting SET wants_mail = $1 WHERE member = $2");
        update.bind(wants_mail).bind(member).execute(&mut tx).await?;
        tx.commit().await
    }

    /// Stores an address that has to be confirmed. Returns false if the person has given `max_requests` addresses in a period
    /// that began after `since`. Times are Unix seconds.
    pub async fn request_address(
        &self,
        member: &str,
        address: &str,
        now: i64,
        (since, max_requests): (i64, u32),
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin().await?;
        query(CREATE).bind(member).execute(&mut tx).await?;
        let restart = "UPDATE mail_setting SET requests = 0, requests_since = $1
             WHERE member = $2 AND requests_since <= $3";
        query(restart).bind(now).bind(member).bind(since).execute(&mut tx).await?;
        let update =
            "UPDATE mail_setting SET pending_address = $1, pending_since = $2, code = NULL,
                 requests = requests + 1
             WHERE member = $3 AND requests < $4";
        let update = query(update).bind(address).bind(now).bind(member).bind(max_requests);
        let is_stored = update.execute(&mut tx).await?.rows_affected() > 0;
        tx.commit().await?;
        Ok(is_stored)
    }

    /// Stores the hash of the code for this address, if it is still the pending one. `None` causes a new code to be
    /// generated.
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

    /// Confirms the pending address, if this is the hash of its code and it was given after `since`.
    pub async fn confirm_address(
        &self,
        member: &str,
        code: [u8; 32],
        since: i64,
    ) -> Result<bool, StoreError> {
        let update =
            "UPDATE mail_setting SET address = pending_address, pending_address = NULL, code = NULL
             WHERE member = $1 AND code = $2 AND pending_since > $3";
        let done = query(update).bind(member).bind(code).bind(since).execute(&self.pool).await?;
        Ok(done.rows_affected() > 0)
    }
}
