//! Portal sessions, shared by all processes that use this database.
//!
//! The secrets in session cookies are stored only as hashes. This module does not check whether a session's user has
//! been revoked.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{query, query_as, query_scalar};

/// Maximum number of concurrent sessions per member. A further session ends the oldest one.
pub const MAX_SESSIONS: i64 = 32;

/// A user's portal session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredSession {
    /// The user's role and name, as in `researcher/ada`.
    pub member: String,
    /// The session's start time, in Unix seconds.
    pub since: i64,
    /// Expiry time, in Unix seconds. The portal moves it while the user is active.
    pub ends_at: i64,
    /// Whether the user signed in through the identity provider rather than with a one-time link. It is stored in the
    /// column `vouched`.
    pub is_single_sign_on: bool,
}

impl Store {
    /// Stores a session and deletes the expired sessions of all users.
    pub async fn put_session(
        &self,
        secret_hash: &[u8; 32],
        session: &StoredSession,
    ) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        let delete_expired = "DELETE FROM portal_session WHERE ends_at <= $1";
        query(delete_expired).bind(session.since).execute(&mut tx).await?;
        let delete_oldest = "DELETE FROM portal_session WHERE member = $1 AND secret NOT IN
             (SELECT secret FROM portal_session WHERE member = $1 ORDER BY since DESC LIMIT $2)";
        query(delete_oldest).bind(&session.member).bind(MAX_SESSIONS - 1).execute(&mut tx).await?;
        let insert = "INSERT INTO portal_session (secret, member, since, ends_at, vouched)
             VALUES ($1, $2, $3, $4, $5)";
        let insert = query(insert).bind(secret_hash).bind(&session.member);
        let insert = insert.bind(session.since).bind(session.ends_at);
        insert.bind(session.is_single_sign_on).execute(&mut tx).await?;
        tx.commit().await
    }

    /// Returns a session unless it has expired at `now`.
    pub async fn session(
        &self,
        secret_hash: &[u8; 32],
        now: i64,
    ) -> Result<Option<StoredSession>, StoreError> {
        let select = "SELECT member, since, ends_at, vouched FROM portal_session
             WHERE secret = $1 AND ends_at > $2";
        let select = query_as(select).bind(secret_hash).bind(now);
        let found = select.fetch_optional(&self.pool).await?;
        Ok(found.map(|(member, since, ends_at, is_single_sign_on)| StoredSession {
            member,
            since,
            ends_at,
            is_single_sign_on,
        }))
    }

    /// Moves the expiry of a session. A session that has been deleted stays deleted.
    pub async fn move_session_end(
        &self,
        secret_hash: &[u8; 32],
        ends_at: i64,
    ) -> Result<(), StoreError> {
        let update = query("UPDATE portal_session SET ends_at = $1 WHERE secret = $2");
        update.bind(ends_at).bind(secret_hash).execute(&self.pool).await?;
        Ok(())
    }

    /// Deletes a session.
    pub async fn end_session(&self, secret_hash: &[u8; 32]) -> Result<(), StoreError> {
        let delete = query("DELETE FROM portal_session WHERE secret = $1");
        delete.bind(secret_hash).execute(&self.pool).await?;
        Ok(())
    }

    /// Returns the latest expiry of a member's unrevoked certificates, in Unix seconds.
    pub async fn certified_until(&self, member: &str) -> Result<Option<i64>, StoreError> {
        let select = "SELECT ends_at FROM certificate WHERE member = $1 AND revoked_at IS NULL
             ORDER BY ends_at DESC LIMIT 1";
        query_scalar(select).bind(member).fetch_optional(&self.pool).await
    }
}
