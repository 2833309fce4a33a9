//! The rows about who may connect: members, tokens, certificates. Used by [`crate::members`] alone.
//!
//! A certificate is known by its key: one key, one certificate, so that revoking either is the same.

use crate::Store;
use crate::former::{self, Left};
use crate::model::{
    Certificate, CertificateRefusal, MAX_VALID, NewCertificate, Person, RevokedIdentities,
    StoreError, TokenRefusal, TrustedAuthorities,
};
use crate::sql::{Query, Row, Transaction, array, each, query};

const INSERT: &str = "INSERT INTO certificate
     (key, serial, member, issuer, renewed_from, issued_at, ends_at) VALUES ($1, $2, $3, $4, $5, $6, $7)
     ON CONFLICT (key) DO NOTHING";

impl Store {
    /// Remembers a certificate of an agency's own authority when it is seen first.
    pub async fn seen(&self, certificate: &NewCertificate, now: i64) -> Result<(), StoreError> {
        bound(certificate, now).execute(&self.pool).await?;
        Ok(())
    }

    /// The certificate with a key.
    pub async fn certificate(&self, key: &[u8; 32]) -> Result<Option<Certificate>, StoreError> {
        let row = query("SELECT * FROM certificate WHERE key = $1")
            .bind(key.as_slice())
            .fetch_optional(&self.pool)
            .await?;
        row.as_ref().map(certificate_of_row).transpose()
    }

    /// All certificates, newest first.
    pub async fn certificates(&self) -> Result<Vec<Certificate>, StoreError> {
        let rows = query("SELECT * FROM certificate ORDER BY issued_at DESC, ends_at DESC, serial")
            .fetch_all(&self.pool)
            .await?;
        rows.iter().map(certificate_of_row).collect()
    }

    /// Remembers which authorities a member says it trusts.
    pub async fn trusts(
        &self,
        member: &str,
        authorities: &str,
        now: i64,
    ) -> Result<(), StoreError> {
        query(
            "INSERT INTO trusting (member, authorities, said_at) VALUES ($1, $2, $3)
             ON CONFLICT (member) DO UPDATE SET authorities = excluded.authorities,
                 said_at = excluded.said_at",
        )
        .bind(member)
        .bind(authorities)
        .bind(now)
        .execute(&self.pool)
        .await?;
        Ok(())
    }

    /// What each member said last that it trusts.
    pub async fn trusting(&self) -> Result<Vec<TrustedAuthorities>, StoreError> {
        let rows = query("SELECT member, authorities, said_at FROM trusting ORDER BY member")
            .fetch_all(&self.pool)
            .await?;
        each(&rows, |(member, authorities, said_at)| {
            Ok(TrustedAuthorities { member, authorities, said_at })
        })
    }

    /// All people with a role, by name.
    pub async fn persons(&self) -> Result<Vec<Person>, StoreError> {
        let rows = query("SELECT member, enrolled_at, revoked_at FROM person ORDER BY member")
            .fetch_all(&self.pool)
            .await?;
        each(&rows, |(member, enrolled_at, revoked_at)| {
            Ok(Person { member, enrolled_at, revoked_at })
        })
    }

    /// What is refused at `now`.
    pub async fn refused(&self, now: i64) -> Result<RevokedIdentities, StoreError> {
        let mut tx = self.pool.begin_reading().await?;
        let mut refused = RevokedIdentities::default();
        let members = query(
            "SELECT name, enrolled_at, revoked_at FROM agency
             UNION ALL SELECT member, enrolled_at, revoked_at FROM person",
        )
        .fetch_all(&mut tx)
        .await?;
        for row in &members {
            let member: String = row.try_get(0)?;
            if row.try_get::<Option<i64>, _>(2)?.is_some() {
                refused.members.push(member.clone());
            }
            refused.enrolled.push((member, row.try_get(1)?));
        }
        let keys =
            query("SELECT key FROM certificate WHERE revoked_at IS NOT NULL AND ends_at >= $1")
                .bind(now)
                .fetch_all(&mut tx)
                .await?;
        refused.keys = each(&keys, |(key,)| array(key, "certificate.key"))?;
        let people = query(
            "SELECT person.member, max(certificate.revoked_at) FROM person
                 JOIN certificate ON certificate.member = person.member
                     AND certificate.revoked_at > person.enrolled_at
             GROUP BY person.member",
        )
        .fetch_all(&mut tx)
        .await?;
        refused.signed_out = each(&people, Ok)?;
        Ok(refused)
    }
}

pub(crate) async fn enrol(
    tx: &mut Transaction,
    secret_hash: &[u8; 32],
    signing_key: Option<&[u8; 32]>,
    certificate: &NewCertificate,
    now: i64,
) -> Result<Result<String, TokenRefusal>, StoreError> {
    let row = query("SELECT agency, expires_at, used_at FROM token WHERE secret_hash = $1")
        .bind(secret_hash.as_slice())
        .fetch_optional(&mut *tx)
        .await?;
    let Some(row) = row else { return Ok(Err(TokenRefusal::Unknown)) };
    let member: String = row.try_get(0)?;
    if row.try_get::<Option<i64>, _>(2)?.is_some() {
        return Ok(Err(TokenRefusal::Used));
    }
    if row.try_get::<i64, _>(1)? < now {
        return Ok(Err(TokenRefusal::Expired));
    }
    if let Some(key) = signing_key {
        let taken = query("SELECT 1 FROM agency WHERE signing_key = $1 AND name <> $2")
            .bind(key.as_slice())
            .bind(&member)
            .fetch_optional(&mut *tx)
            .await?;
        if taken.is_some() {
            return Ok(Err(TokenRefusal::KeyTaken));
        }
    }
    // Whoever has one of them may have been somebody else.
    query("UPDATE certificate SET revoked_at = $1 WHERE member = $2 AND revoked_at IS NULL")
        .bind(now)
        .bind(&member)
        .execute(&mut *tx)
        .await?;
    forget_links(tx, &member).await?;
    if bound(certificate, now).execute(&mut *tx).await?.rows_affected() == 0 {
        return Ok(Err(TokenRefusal::KeyUsed));
    }
    query("UPDATE token SET used_at = $1 WHERE secret_hash = $2")
        .bind(now)
        .bind(secret_hash.as_slice())
        .execute(&mut *tx)
        .await?;
    match signing_key {
        Some(key) => {
            query(
                "INSERT INTO agency (name, signing_key, enrolled_at) VALUES ($1, $2, $3)
                 ON CONFLICT (name) DO UPDATE SET signing_key = excluded.signing_key,
                     enrolled_at = excluded.enrolled_at, revoked_at = NULL",
            )
            .bind(&member)
            .bind(key.as_slice())
            .bind(now)
            .execute(&mut *tx)
            .await?;
            // Cards are signed with the key of before; the node says at once what it has on offer.
            query("DELETE FROM offer WHERE agency = $1").bind(&member).execute(&mut *tx).await?;
        }
        None => {
            query(
                "INSERT INTO person (member, enrolled_at) VALUES ($1, $2)
                 ON CONFLICT (member) DO UPDATE SET enrolled_at = excluded.enrolled_at,
                     revoked_at = NULL",
            )
            .bind(&member)
            .bind(now)
            .execute(&mut *tx)
            .await?;
        }
    }
    Ok(Ok(member))
}

pub(crate) async fn renew(
    tx: &mut Transaction,
    certificate: &NewCertificate,
    now: i64,
) -> Result<Result<(), CertificateRefusal>, StoreError> {
    let enrolled = query(
        "SELECT 1 FROM agency WHERE name = $1 AND revoked_at IS NULL
         UNION ALL SELECT 1 FROM person WHERE member = $1 AND revoked_at IS NULL",
    )
    .bind(&certificate.member)
    .fetch_optional(&mut *tx)
    .await?;
    if enrolled.is_none() {
        return Ok(Err(CertificateRefusal::NotEnrolled));
    }
    let parent = query(
        "SELECT 1 FROM certificate WHERE serial = $1 AND member = $2 AND revoked_at IS NOT NULL",
    )
    .bind(&certificate.renewed_from)
    .bind(&certificate.member)
    .fetch_optional(&mut *tx)
    .await?;
    if parent.is_some() {
        return Ok(Err(CertificateRefusal::Revoked));
    }
    let valid: i64 = query(
        "SELECT count(*) FROM certificate
         WHERE member = $1 AND revoked_at IS NULL AND ends_at > $2",
    )
    .bind(&certificate.member)
    .bind(now)
    .fetch_one(&mut *tx)
    .await?
    .try_get(0)?;
    if valid >= MAX_VALID {
        return Ok(Err(CertificateRefusal::TooMany));
    }
    if bound(certificate, now).execute(&mut *tx).await?.rows_affected() == 0 {
        return Ok(Err(CertificateRefusal::KeyUsed));
    }
    Ok(Ok(()))
}

pub(crate) async fn revoke(
    tx: &mut Transaction,
    member: &str,
    end_jobs: Option<&str>,
    now: i64,
) -> Result<Option<Left>, StoreError> {
    let mut found = 0;
    for statement in [
        "UPDATE agency SET revoked_at = $1 WHERE name = $2",
        "UPDATE person SET revoked_at = $1 WHERE member = $2",
    ] {
        let done = query(statement).bind(now).bind(member).execute(&mut *tx).await?;
        found += done.rows_affected();
    }
    query("UPDATE certificate SET revoked_at = $1 WHERE member = $2 AND revoked_at IS NULL")
        .bind(now)
        .bind(member)
        .execute(&mut *tx)
        .await?;
    forget_links(tx, member).await?;
    // A token from before would let the member, or whoever has found it, back in.
    let void = query("DELETE FROM token WHERE agency = $1 AND used_at IS NULL")
        .bind(member)
        .execute(&mut *tx)
        .await?;
    found += void.rows_affected();
    let left = former::leave(tx, member, end_jobs, now).await?;
    Ok((found > 0).then_some(left))
}

/// Links that were made for a member before sign nobody in any more, also when the member is let in again.
async fn forget_links(tx: &mut Transaction, member: &str) -> Result<(), StoreError> {
    let delete = "DELETE FROM portal_link WHERE member = $1";
    query(delete).bind(member).execute(&mut *tx).await?;
    Ok(())
}

pub(crate) async fn revoke_certificate(
    tx: &mut Transaction,
    serial: &str,
    now: i64,
) -> Result<u64, StoreError> {
    // Whoever has the certificate may have made links with it.
    query(
        "DELETE FROM portal_link
         WHERE member IN (SELECT member FROM certificate WHERE serial = $1)",
    )
    .bind(serial)
    .execute(&mut *tx)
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
    .execute(&mut *tx)
    .await?;
    Ok(done.rows_affected())
}

/// The statement that inserts a certificate, unless its key is known.
fn bound(certificate: &NewCertificate, now: i64) -> Query {
    query(INSERT)
        .bind(certificate.key.as_slice())
        .bind(&certificate.serial)
        .bind(&certificate.member)
        .bind(&certificate.issuer)
        .bind(&certificate.renewed_from)
        .bind(now)
        .bind(certificate.ends_at)
}

fn certificate_of_row(row: &Row) -> Result<Certificate, StoreError> {
    Ok(Certificate {
        certificate: NewCertificate {
            member: row.try_get("member")?,
            serial: row.try_get("serial")?,
            key: array(row.try_get("key")?, "certificate.key")?,
            issuer: row.try_get("issuer")?,
            renewed_from: row.try_get("renewed_from")?,
            ends_at: row.try_get("ends_at")?,
        },
        issued_at: row.try_get("issued_at")?,
        revoked_at: row.try_get("revoked_at")?,
    })
}
