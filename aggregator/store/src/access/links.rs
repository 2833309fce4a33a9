//! One-time portal sign-in links, and users who sign in only through them.
//!
//! Secrets are stored only as hashes.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{query, query_as};

impl Store {
    /// Registers a user who has no certificate, so that the user can later be revoked. A revoked user is readmitted. A
    /// user who is registered and not revoked is unchanged.
    pub async fn admit_person(&self, member: &str, now: i64) -> Result<(), StoreError> {
        let insert = "INSERT INTO person (member, enrolled_at) VALUES ($1, $2)
             ON CONFLICT (member) DO UPDATE SET enrolled_at = excluded.enrolled_at, revoked_at = NULL
                 WHERE person.revoked_at IS NOT NULL";
        query(insert).bind(member).bind(now).execute(&self.pool).await?;
        Ok(())
    }

    /// Stores a member's sign-in link, and deletes all members' links that have expired by `now`.
    pub async fn put_link(
        &self,
        secret_hash: &[u8; 32],
        member: &str,
        expires_at: i64,
        now: i64,
    ) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        let delete = "DELETE FROM portal_link WHERE expires_at <= $1";
        query(delete).bind(now).execute(&mut tx).await?;
        query("INSERT INTO portal_link (secret, member, expires_at) VALUES ($1, $2, $3)")
            .bind(secret_hash)
            .bind(member)
            .bind(expires_at)
            .execute(&mut tx)
            .await?;
        tx.commit().await
    }

    /// Returns the member of a link without consuming it, unless the link is unknown or expired at `now`.
    pub async fn find_link(
        &self,
        secret_hash: &[u8; 32],
        now: i64,
    ) -> Result<Option<String>, StoreError> {
        let select = "SELECT member FROM portal_link WHERE secret = $1 AND expires_at > $2";
        let link = query_as::<(String,)>(select).bind(secret_hash).bind(now);
        Ok(link.fetch_optional(&self.pool).await?.map(|(member,)| member))
    }

    /// Consumes a link and returns its member, unless the link is unknown or expired at `now`. If several callers
    /// present the same valid link, exactly one succeeds.
    pub async fn take_link(
        &self,
        secret_hash: &[u8; 32],
        now: i64,
    ) -> Result<Option<String>, StoreError> {
        let delete = "DELETE FROM portal_link WHERE secret = $1 RETURNING member, expires_at";
        let link =
            query_as::<(String, i64)>(delete).bind(secret_hash).fetch_optional(&self.pool).await?;
        Ok(link.filter(|(_, expires_at)| *expires_at > now).map(|(member, _)| member))
    }
}
