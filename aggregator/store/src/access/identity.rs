//! Certificates, the certificate authorities that members (agencies and users) trust, and revocations.
//!
//! A certificate is identified by its key, so revoking either revokes both.

use crate::Store;
use crate::model::{
    Certificate, CertificateRefusal, MAX_VALID_CERTIFICATES, NewCertificate, Person,
    RevokedIdentities, StoreError, TrustedAuthorities,
};
use crate::sql::{Query, Row, Transaction, array, map_rows, query, query_as, query_scalar};

const INSERT: &str = "INSERT INTO certificate
     (key, serial, member, issuer, renewed_from, issued_at, ends_at) VALUES ($1, $2, $3, $4, $5, $6, $7)
     ON CONFLICT (key) DO NOTHING";

impl Store {
    /// Stores a certificate that an agency's own certificate authority issued, unless its key is already stored.
    pub async fn put_foreign_certificate(
        &self,
        certificate: &NewCertificate,
        now: i64,
    ) -> Result<(), StoreError> {
        insert(certificate, now).execute(&self.pool).await?;
        Ok(())
    }

    /// Returns the certificate with this public key hash.
    pub async fn certificate(&self, key: &[u8; 32]) -> Result<Option<Certificate>, StoreError> {
        let row = query("SELECT * FROM certificate WHERE key = $1")
            .bind(key)
            .fetch_optional(&self.pool)
            .await?;
        row.as_ref().map(certificate_from_row).transpose()
    }

    /// All certificates, newest first.
    pub async fn certificates(&self) -> Result<Vec<Certificate>, StoreError> {
        let rows = query("SELECT * FROM certificate ORDER BY issued_at DESC, ends_at DESC, serial")
            .fetch_all(&self.pool)
            .await?;
        rows.iter().map(certificate_from_row).collect()
    }

    /// Stores the authorities that a member reports trusting.
    pub async fn put_trusted_authorities(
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

    /// Returns each member's last reported trusted authorities.
    pub async fn trusted_authorities(&self) -> Result<Vec<TrustedAuthorities>, StoreError> {
        let rows = query("SELECT member, authorities, said_at FROM trusting ORDER BY member")
            .fetch_all(&self.pool)
            .await?;
        map_rows(&rows, |(member, authorities, reported_at)| {
            Ok(TrustedAuthorities { member, authorities, reported_at })
        })
    }

    /// Returns all users of any role, including revoked users, ordered by member name.
    pub async fn persons(&self) -> Result<Vec<Person>, StoreError> {
        let rows = query("SELECT member, enrolled_at, revoked_at FROM person ORDER BY member")
            .fetch_all(&self.pool)
            .await?;
        map_rows(&rows, |(member, enrolled_at, revoked_at)| {
            Ok(Person { member, enrolled_at, revoked_at })
        })
    }

    /// Returns the revocations in force at `now`.
    pub async fn revoked_identities(&self, now: i64) -> Result<RevokedIdentities, StoreError> {
        let mut tx = self.pool.begin_reading().await?;
        let mut revoked = RevokedIdentities::default();
        let members = "SELECT name, enrolled_at, revoked_at FROM agency
             UNION ALL SELECT member, enrolled_at, revoked_at FROM person";
        let members = query_as::<(String, i64, Option<i64>)>(members).fetch_all(&mut tx).await?;
        for (member, enrolled_at, revoked_at) in members {
            revoked.members.extend(revoked_at.map(|_| member.clone()));
            revoked.enrolled.push((member, enrolled_at));
        }
        let keys =
            query("SELECT key FROM certificate WHERE revoked_at IS NOT NULL AND ends_at >= $1")
                .bind(now)
                .fetch_all(&mut tx)
                .await?;
        revoked.keys = map_rows(&keys, |(key,)| array(key, "certificate.key"))?;
        // Revoking a certificate also ends its user's portal sessions, so find each user's latest revocation since
        // enrolment.
        revoked.signed_out = query_as(
            "SELECT person.member, max(certificate.revoked_at) FROM person
                 JOIN certificate ON certificate.member = person.member
                     AND certificate.revoked_at > person.enrolled_at
             GROUP BY person.member",
        )
        .fetch_all(&mut tx)
        .await?;
        Ok(revoked)
    }
}

/// Stores another certificate for an enrolled member, unless the certificate that it renews is revoked, the new
/// certificate's key was used before, or the member has too many valid certificates.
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
    let revoked_parent = query(
        "SELECT 1 FROM certificate WHERE serial = $1 AND member = $2 AND revoked_at IS NOT NULL",
    )
    .bind(&certificate.renewed_from)
    .bind(&certificate.member)
    .fetch_optional(&mut *tx)
    .await?;
    if revoked_parent.is_some() {
        return Ok(Err(CertificateRefusal::Revoked));
    }
    let valid_count: i64 = query_scalar(
        "SELECT count(*) FROM certificate
         WHERE member = $1 AND revoked_at IS NULL AND ends_at > $2",
    )
    .bind(&certificate.member)
    .bind(now)
    .fetch_one(&mut *tx)
    .await?;
    if valid_count >= MAX_VALID_CERTIFICATES {
        return Ok(Err(CertificateRefusal::TooMany));
    }
    if insert(certificate, now).execute(&mut *tx).await?.rows_affected() == 0 {
        return Ok(Err(CertificateRefusal::KeyUsed));
    }
    Ok(Ok(()))
}

/// Builds the SQL statement that inserts a certificate, unless its key is already stored.
pub(crate) fn insert(certificate: &NewCertificate, now: i64) -> Query {
    query(INSERT)
        .bind(certificate.key)
        .bind(&certificate.serial)
        .bind(&certificate.member)
        .bind(&certificate.issuer)
        .bind(&certificate.renewed_from)
        .bind(now)
        .bind(certificate.ends_at)
}

fn certificate_from_row(row: &Row) -> Result<Certificate, StoreError> {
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
