//! Members in and out: tokens, enrolment, renewal and revocation, each under the write lock.

use crate::former::Left;
use crate::model::{Agency, CertificateRefusal, NewCertificate, StoreError, TokenRefusal};
use crate::sql::{array, each, query};
use crate::{Store, identity};

impl Store {
    /// Remembers a one-time token for a member by the hash of its secret.
    pub async fn put_token(
        &self,
        secret_hash: &[u8; 32],
        member: &str,
        expires_at: i64,
    ) -> Result<(), StoreError> {
        query("INSERT INTO token (secret_hash, agency, expires_at) VALUES ($1, $2, $3)")
            .bind(secret_hash.as_slice())
            .bind(member)
            .bind(expires_at)
            .execute(&self.pool)
            .await?;
        Ok(())
    }

    /// Uses a token up and enrols its member: an agency with a signing key, a person without;
    /// exactly one caller wins. Who enrols again with a fresh token is let in again with the new
    /// keys, and every certificate from before is refused for good.
    pub async fn enrol(
        &self,
        secret_hash: &[u8; 32],
        signing_key: Option<&[u8; 32]>,
        certificate: &NewCertificate,
        now: i64,
    ) -> Result<Result<String, TokenRefusal>, StoreError> {
        let mut tx = self.pool.begin().await?;
        let enrolled = identity::enrol(&mut tx, secret_hash, signing_key, certificate, now).await?;
        if enrolled.is_ok() {
            tx.commit().await?;
        }
        Ok(enrolled)
    }

    /// Remembers a certificate that was renewed from another, before it is handed out.
    pub async fn renewed(
        &self,
        certificate: &NewCertificate,
        now: i64,
    ) -> Result<Result<(), CertificateRefusal>, StoreError> {
        let mut tx = self.pool.begin().await?;
        let renewed = identity::renew(&mut tx, certificate, now).await?;
        if renewed.is_ok() {
            tx.commit().await?;
        }
        Ok(renewed)
    }

    /// All agencies by name.
    pub async fn agencies(&self) -> Result<Vec<Agency>, StoreError> {
        let rows =
            query("SELECT name, signing_key, enrolled_at, revoked_at FROM agency ORDER BY name")
                .fetch_all(&self.pool)
                .await?;
        each(&rows, |(name, key, enrolled_at, revoked_at)| {
            let signing_key = array(key, "agency.signing_key")?;
            Ok(Agency { name, signing_key, enrolled_at, revoked_at })
        })
    }

    /// Revokes a member with every certificate and unused token; `None` if there is neither a member of that name nor
    /// such a token for one. What a person has submitted belongs to nobody from then on: see [`crate::former`]. Their jobs that
    /// are not over end, if `end_jobs` says why, else they go on.
    pub async fn revoke(
        &self,
        member: &str,
        end_jobs: Option<&str>,
        now: i64,
    ) -> Result<Option<Left>, StoreError> {
        let mut tx = self.pool.begin().await?;
        let found = identity::revoke(&mut tx, member, end_jobs, now).await?;
        tx.commit().await?;
        Ok(found)
    }

    /// Revokes one certificate and those that were renewed from it, whoever did that; returns how
    /// many there are, none if the serial number is unknown.
    pub async fn revoke_certificate(&self, serial: &str, now: i64) -> Result<u64, StoreError> {
        let mut tx = self.pool.begin().await?;
        let count = identity::revoke_certificate(&mut tx, serial, now).await?;
        tx.commit().await?;
        Ok(count)
    }
}
