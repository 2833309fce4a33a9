//! Stores data stewards' passkeys and the requester of each job or study.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Storage, StorageError};
use crate::consent::{Passkey, Requester};

/// Maximum number of passkeys per steward that await registration by the node's operator. A further passkey replaces
/// the oldest.
const MAX_PENDING: i64 = 10;

/// A passkey that the node's operator has registered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PasskeyRow {
    /// The steward who owns the passkey.
    pub steward: String,
    /// The passkey.
    pub passkey: Passkey,
    /// When it was registered, RFC 3339.
    pub added: String,
}

impl Storage {
    /// Returns the registered passkeys, sorted by steward.
    ///
    /// # Errors
    /// Fails on database errors, or if a row was not written by this software.
    pub async fn passkeys(&self) -> Result<Vec<PasskeyRow>, StorageError> {
        let select =
            "SELECT steward, passkey, added FROM passkey WHERE added IS NOT NULL ORDER BY steward";
        let rows: Vec<(String, String, String)> =
            sqlx::query_as(select).fetch_all(&self.pool).await?;
        let row = |(steward, text, added): (String, String, String)| {
            Ok(PasskeyRow { steward, passkey: from_json(&text)?, added })
        };
        rows.into_iter().map(row).collect()
    }

    /// Stores a passkey that was created at the desk, the stewards' web interface. The passkey cannot sign approvals
    /// until the operator registers it.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn add_pending_passkey(
        &self,
        steward: &str,
        passkey: &Passkey,
    ) -> Result<(), StorageError> {
        let insert = "INSERT INTO passkey (steward, fingerprint, passkey) VALUES (?, ?, ?) ON CONFLICT DO NOTHING";
        let insert = sqlx::query(insert).bind(steward).bind(passkey.fingerprint());
        insert.bind(to_json(passkey)?).execute(&self.pool).await?;
        let delete = "DELETE FROM passkey WHERE rowid IN (SELECT rowid FROM passkey \
                      WHERE steward = ? AND added IS NULL ORDER BY rowid DESC LIMIT -1 OFFSET ?)";
        sqlx::query(delete).bind(steward).bind(MAX_PENDING).execute(&self.pool).await?;
        Ok(())
    }

    /// Returns a steward's passkeys that await registration by the operator.
    ///
    /// # Errors
    /// Fails on database errors, or if a row was not written by this software.
    pub async fn pending_passkeys(&self, steward: &str) -> Result<Vec<Passkey>, StorageError> {
        let select = "SELECT passkey FROM passkey WHERE steward = ? AND added IS NULL";
        let rows: Vec<String> =
            sqlx::query_scalar(select).bind(steward).fetch_all(&self.pool).await?;
        rows.iter().map(|text| from_json(text)).collect()
    }

    /// Stores or replaces the requester of a known job or study.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn set_requester(
        &self,
        hash: &str,
        requester: &Requester,
    ) -> Result<(), StorageError> {
        let text = to_json(requester)?;
        for update in [
            "UPDATE request SET requester = ?1 WHERE job = ?2 AND requester IS NOT ?1",
            "UPDATE study SET requester = ?1 WHERE hash = ?2 AND requester IS NOT ?1",
        ] {
            sqlx::query(update).bind(&text).bind(hash).execute(&self.pool).await?;
        }
        Ok(())
    }

    /// Returns the requesters, by job or study hash.
    ///
    /// # Errors
    /// Fails on database errors, or if a row was not written by this software.
    pub async fn requesters(&self) -> Result<BTreeMap<String, Requester>, StorageError> {
        let select = "SELECT job, requester FROM request WHERE requester IS NOT NULL \
                      UNION ALL SELECT hash, requester FROM study WHERE requester IS NOT NULL";
        let rows: Vec<(String, String)> = sqlx::query_as(select).fetch_all(&self.pool).await?;
        rows.into_iter().map(|(hash, text)| Ok((hash, from_json(&text)?))).collect()
    }
}

fn to_json(value: &impl Serialize) -> Result<String, StorageError> {
    serde_json::to_string(value).map_err(|error| StorageError::Corrupt(error.to_string()))
}

fn from_json<T: DeserializeOwned>(text: &str) -> Result<T, StorageError> {
    let corrupt = |error| StorageError::Corrupt(format!("passkey or requester: {error}"));
    serde_json::from_str(text).map_err(corrupt)
}
