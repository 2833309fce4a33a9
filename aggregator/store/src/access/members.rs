//! Members in and out: tokens, enrolment, renewal and revocation, each under the write lock.

use crate::Store;
use crate::access::former::{self, Left};
use crate::access::identity;
use crate::model::{Agency, CertificateRefusal, NewCertificate, StoreError, TokenRefusal};
use crate::sql::{Transaction, array, each, query, query_as};

impl Store {
    /// Remembers a one-time token for a member by the hash of its secret.
    pub async fn put_token(
        &self,
        secret_hash: &[u8; 32],
        member: &str,
        expires_at: i64,
    ) -> Result<(), StoreError> {
        query("INSERT INTO token (secret_hash, agency, expires_at) VALUES ($1, $2, $3)")
            .bind(secret_hash)
            .bind(member)
            .bind(expires_at)
            .execute(&self.pool)
            .await?;
        Ok(())
    }

    /// Members that have an unused token, by name, each with the latest expiry in Unix seconds. Expired tokens are included.
    pub async fn open_invitations(&self) -> Result<Vec<(String, i64)>, StoreError> {
        let select = "SELECT agency, max(expires_at) FROM token WHERE used_at IS NULL GROUP BY agency ORDER BY agency";
        each(&query(select).fetch_all(&self.pool).await?, |(member, expires_at)| {
            Ok((member, expires_at))
        })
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
        let select =
            query_as("SELECT agency, expires_at, used_at FROM token WHERE secret_hash = $1");
        let token: Option<(String, i64, Option<i64>)> =
            select.bind(secret_hash).fetch_optional(&mut tx).await?;
        let Some((member, expires_at, used_at)) = token else {
            return Ok(Err(TokenRefusal::Unknown));
        };
        if used_at.is_some() {
            return Ok(Err(TokenRefusal::Used));
        }
        if expires_at < now {
            return Ok(Err(TokenRefusal::Expired));
        }
        if let Some(key) = signing_key {
            let taken = query("SELECT 1 FROM agency WHERE signing_key = $1 AND name <> $2")
                .bind(key)
                .bind(&member)
                .fetch_optional(&mut tx)
                .await?;
            if taken.is_some() {
                return Ok(Err(TokenRefusal::KeyTaken));
            }
        }
        // Whoever has one of them may have been somebody else.
        end_credentials(&mut tx, &member, now).await?;
        if identity::insert(certificate, now).execute(&mut tx).await?.rows_affected() == 0 {
            return Ok(Err(TokenRefusal::KeyUsed));
        }
        query("UPDATE token SET used_at = $1 WHERE secret_hash = $2")
            .bind(now)
            .bind(secret_hash)
            .execute(&mut tx)
            .await?;
        match signing_key {
            Some(key) => {
                query(
                    "INSERT INTO agency (name, signing_key, enrolled_at) VALUES ($1, $2, $3)
                     ON CONFLICT (name) DO UPDATE SET signing_key = excluded.signing_key,
                         enrolled_at = excluded.enrolled_at, revoked_at = NULL",
                )
                .bind(&member)
                .bind(key)
                .bind(now)
                .execute(&mut tx)
                .await?;
                // Cards are signed with the key of before; the node says at once what it has on offer.
                query("DELETE FROM offer WHERE agency = $1").bind(&member).execute(&mut tx).await?;
            }
            None => {
                query(
                    "INSERT INTO person (member, enrolled_at) VALUES ($1, $2)
                     ON CONFLICT (member) DO UPDATE SET enrolled_at = excluded.enrolled_at,
                         revoked_at = NULL",
                )
                .bind(&member)
                .bind(now)
                .execute(&mut tx)
                .await?;
            }
        }
        tx.commit().await?;
        Ok(Ok(member))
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
    /// such a token for one. What a person has submitted belongs to nobody from then on: see [`crate::access::former`]. Their jobs that
    /// are not over end, if `end_jobs` says why, else they go on.
    pub async fn revoke(
        &self,
        member: &str,
        end_jobs: Option<(&str, &str)>,
        now: i64,
    ) -> Result<Option<Left>, StoreError> {
        let mut tx = self.pool.begin().await?;
        let mut found = 0;
        for statement in [
            "UPDATE agency SET revoked_at = $1 WHERE name = $2",
            "UPDATE person SET revoked_at = $1 WHERE member = $2",
        ] {
            let done = query(statement).bind(now).bind(member).execute(&mut tx).await?;
            found += done.rows_affected();
        }
        end_credentials(&mut tx, member, now).await?;
        // A token from before would let the member, or whoever has found it, back in.
        let void = query("DELETE FROM token WHERE agency = $1 AND used_at IS NULL")
            .bind(member)
            .execute(&mut tx)
            .await?;
        found += void.rows_affected();
        let left = former::leave(&mut tx, member, end_jobs, now).await?;
        tx.commit().await?;
        Ok((found > 0).then_some(left))
    }

    /// Revokes one certificate and those that were renewed from it, whoever did that; returns how
    /// many there are, none if the serial number is unknown.
    pub async fn revoke_certificate(&self, serial: &str, now: i64) -> Result<u64, StoreError> {
        let mut tx = self.pool.begin().await?;
        // Whoever has the certificate may have made links with it.
        query(
            "DELETE FROM portal_link
             WHERE member IN (SELECT member FROM certificate WHERE serial = $1)",
        )
        .bind(serial)
        .execute(&mut tx)
        .await?;
        // A thief may have renewed: what came of a certificate goes with it.
        let done = query(
            "WITH RECURSIVE line (serial, member) AS (
                 SELECT serial, member FROM certificate WHERE serial = $1
                 UNION
                 SELECT c.serial, c.member FROM certificate c
                     JOIN line ON c.renewed_from = line.serial AND c.member = line.member)
             UPDATE certificate SET revoked_at = coalesce(revoked_at, $2)
             WHERE (serial, member) IN (SELECT serial, member FROM line)",
        )
        .bind(serial)
        .bind(now)
        .execute(&mut tx)
        .await?;
        tx.commit().await?;
        Ok(done.rows_affected())
    }
}

/// Certificates and links that a member has had let nobody in any more, also when the member is let in again.
async fn end_credentials(tx: &mut Transaction, member: &str, now: i64) -> Result<(), StoreError> {
    let revoke = "UPDATE certificate SET revoked_at = $1 WHERE member = $2 AND revoked_at IS NULL";
    query(revoke).bind(now).bind(member).execute(&mut *tx).await?;
    query("DELETE FROM portal_link WHERE member = $1").bind(member).execute(tx).await.map(drop)
}
