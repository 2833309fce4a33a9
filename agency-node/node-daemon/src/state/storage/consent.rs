//! Stores data stewards, approval requests, decisions, pinned keys and the latest observed time.
//!
//! Like the rest of the storage, this module does not interpret them. [`judge_job`](crate::consent::judge_job) decides
//! whether an approval is valid.

use std::collections::BTreeSet;

use sqlx::sqlite::SqliteConnection;
use tributary_data::mapping::Mapping;
use tributary_secagg::VerifyingKey;

use super::{DatasetRow, PasskeyRow, Storage, StorageError, WithdrawnRow, to_sql_integer};
use crate::consent::{
    Consent, Decision, DerivedColumns, MAX_WAITING, PeerRow, RequestRow, StewardRow,
};

/// A change that is committed together with an audit event.
#[derive(Debug)]
pub enum Change<'a> {
    /// Only the audit event is written.
    None,
    /// A steward is registered.
    AddSteward(&'a StewardRow),
    /// A steward is removed.
    RemoveSteward(&'a str),
    /// A pending passkey is registered, and the steward's other pending passkeys are deleted.
    AddPasskey(&'a PasskeyRow),
    /// A steward's passkeys are removed, including pending ones.
    RemovePasskey(&'a str),
    /// Another agency's signing key is pinned.
    Pin(&'a PeerRow),
    /// Another agency's signing key is unpinned.
    Unpin(&'a str),
    /// A dataset's standing set of agencies is replaced.
    StandingSet {
        /// The dataset's name.
        dataset: &'a str,
        /// The agencies.
        agencies: &'a BTreeSet<String>,
    },
    /// A decision about a job or study is stored.
    Decide {
        /// The hash of the job or study, in hex.
        job: &'a str,
        /// The decision.
        decision: &'a Decision,
    },
    /// A finished job's client state (what the agency keeps privately, such as personalised layers) is deleted.
    DeleteClientState(&'a str),
    /// A dataset is withdrawn.
    Withdraw(&'a WithdrawnRow),
    /// A registered dataset's mapping is replaced.
    Map {
        /// The dataset's name.
        dataset: &'a str,
        /// The mapping's text, or `None` to read the dataset without a mapping.
        mapping: Option<&'a str>,
    },
    /// A registered dataset's path is replaced.
    Relocate {
        /// The dataset's name.
        dataset: &'a str,
        /// The new path.
        path: &'a str,
    },
    /// A registered dataset's declared record count is changed.
    Declare {
        /// The dataset's name.
        dataset: &'a str,
        /// The new declared number of records.
        records: u64,
    },
}

pub(super) async fn apply(
    connection: &mut SqliteConnection,
    change: Change<'_>,
) -> Result<(), StorageError> {
    let query = match change {
        Change::None => return Ok(()),
        Change::Withdraw(WithdrawnRow { withdrawal, reason }) => {
            let seconds = to_sql_integer(withdrawal.unix_seconds, "time of a withdrawal")?;
            let insert = "INSERT INTO withdrawal (dataset, unix_seconds, signature, reason) VALUES (?, ?, ?, ?)";
            let insert = sqlx::query(insert).bind(withdrawal.dataset.as_str()).bind(seconds);
            insert.bind(withdrawal.signature.as_slice()).bind(reason)
        }
        Change::AddSteward(row) => {
            sqlx::query("INSERT INTO steward (name, key, added) VALUES (?, ?, ?)")
                .bind(&row.name)
                .bind(row.key.to_string())
                .bind(&row.added)
        }
        Change::RemoveSteward(name) => sqlx::query("DELETE FROM steward WHERE name = ?").bind(name),
        Change::AddPasskey(PasskeyRow { steward, passkey, added }) => {
            let delete_pending = "DELETE FROM passkey WHERE steward = ? AND added IS NULL";
            sqlx::query(delete_pending).bind(steward).execute(&mut *connection).await?;
            let text = serde_json::to_string(passkey);
            let text = text.map_err(|e| StorageError::Corrupt(e.to_string()))?;
            let insert =
                "INSERT INTO passkey (steward, fingerprint, passkey, added) VALUES (?, ?, ?, ?)";
            sqlx::query(insert).bind(steward).bind(passkey.fingerprint()).bind(text).bind(added)
        }
        Change::RemovePasskey(name) => {
            sqlx::query("DELETE FROM passkey WHERE steward = ?").bind(name)
        }
        Change::Pin(row) => {
            sqlx::query("INSERT INTO peer (agency, fingerprint, how, added) VALUES (?, ?, ?, ?)")
                .bind(&row.agency)
                .bind(&row.fingerprint)
                .bind(&row.origin)
                .bind(&row.added)
        }
        Change::DeleteClientState(job) => {
            // In the schema, `own` is the client state, and `piece` holds the chunks of large values.
            let delete_chunks = "DELETE FROM piece WHERE what = 'own' AND job IN \
                        (SELECT hash FROM job WHERE hash = ? AND outcome IS NOT NULL)";
            sqlx::query(delete_chunks).bind(job).execute(&mut *connection).await?;
            sqlx::query("UPDATE job SET own = NULL WHERE hash = ? AND outcome IS NOT NULL")
                .bind(job)
        }
        Change::Map { dataset, mapping } => {
            let update = "UPDATE dataset SET mapping = ? WHERE name = ?";
            sqlx::query(update).bind(mapping).bind(dataset)
        }
        Change::Relocate { dataset, path } => {
            sqlx::query("UPDATE dataset SET path = ? WHERE name = ?").bind(path).bind(dataset)
        }
        Change::Declare { dataset, records } => {
            let update = "UPDATE dataset SET declared_records = ? WHERE name = ?";
            sqlx::query(update).bind(to_sql_integer(records, "declared records")?).bind(dataset)
        }
        Change::StandingSet { dataset, agencies } => {
            let replace = "INSERT OR REPLACE INTO standing_set (dataset, agencies) VALUES (?, ?)";
            sqlx::query(replace).bind(dataset).bind(serde_json::json!(agencies).to_string())
        }
        Change::Unpin(agency) => sqlx::query("DELETE FROM peer WHERE agency = ?").bind(agency),
        Change::Decide { job, decision } => {
            let text = serde_json::to_string(decision);
            let text = text.map_err(|e| StorageError::Corrupt(e.to_string()))?;
            // Clear the `asked` flag, so that the node can ask a data steward for a new decision once an approval
            // expires.
            for clear_pending_flag in [
                "UPDATE request SET asked = 0 WHERE job = ?",
                "UPDATE study SET asked = 0 WHERE hash = ?",
            ] {
                sqlx::query(clear_pending_flag).bind(job).execute(&mut *connection).await?;
            }
            sqlx::query("INSERT INTO decision (job, decision) VALUES (?, ?)").bind(job).bind(text)
        }
    };
    query.execute(connection).await?;
    Ok(())
}

/// Records an observed time, unless a later one is stored.
pub(super) async fn advance_clock(
    connection: &mut SqliteConnection,
    at: &str,
) -> Result<(), StorageError> {
    let insert = "INSERT INTO clock (id, highest) VALUES (1, ?) \
                  ON CONFLICT (id) DO UPDATE SET highest = max(highest, excluded.highest)";
    sqlx::query(insert).bind(at).execute(connection).await?;
    Ok(())
}

/// Stores a job's approval request, or reopens it if it is already stored. If more than `MAX_WAITING` requests have no
/// decision, the oldest are deleted: first those of ended jobs, and then pending ones. A deleted request is stored
/// again if its job is offered again.
pub(super) async fn open_request(
    connection: &mut SqliteConnection,
    (job, manifest): (&str, &str),
    at: &str,
) -> Result<(), StorageError> {
    let insert = "INSERT INTO request (job, manifest, first_seen) VALUES (?, ?, ?) \
                  ON CONFLICT (job) DO UPDATE SET outcome = NULL";
    sqlx::query(insert).bind(job).bind(manifest).bind(at).execute(&mut *connection).await?;
    // Only requests without a decision may be deleted.
    let delete = "DELETE FROM request WHERE job IN (SELECT job FROM request WHERE job <> ? AND \
                  job NOT IN (SELECT job FROM decision) \
                  ORDER BY outcome IS NOT NULL, first_seen DESC, job LIMIT -1 OFFSET ?)";
    let keep = i64::try_from(MAX_WAITING - 1).unwrap_or(i64::MAX);
    sqlx::query(delete).bind(job).bind(keep).execute(connection).await?;
    Ok(())
}

/// Returns the columns that a dataset's mapping derives, if any. An unreadable mapping is skipped, since no job can use
/// it.
fn derived_columns(row: &DatasetRow) -> Option<(String, DerivedColumns)> {
    let text = row.source.mapping.as_deref().filter(|text| text.contains("columns"))?;
    let mapping = Mapping::parse(text).ok()?;
    let derived = mapping.columns().map(|name| (name.to_owned(), mapping.inputs(name)));
    let derived: DerivedColumns = derived.collect();
    (!derived.is_empty()).then(|| (row.name.clone(), derived))
}

fn requests(rows: Vec<(String, String, String, Option<String>)>) -> Vec<RequestRow> {
    let row =
        |(job, manifest, first_seen, outcome)| RequestRow { job, manifest, first_seen, outcome };
    rows.into_iter().map(row).collect()
}

impl Storage {
    /// Closes the approval requests of jobs that have ended at this node, which a crash or a restore may have left
    /// open.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn close_ended_requests(&self) -> Result<(), StorageError> {
        let update = "UPDATE request SET outcome = (SELECT outcome FROM job WHERE hash = request.job) \
                      WHERE outcome IS NULL AND job IN (SELECT hash FROM job WHERE outcome IS NOT NULL)";
        sqlx::query(update).execute(&self.pool).await?;
        Ok(())
    }

    /// Loads everything that is needed to decide whether a job is approved, such as the stewards' keys and decisions.
    ///
    /// # Errors
    /// Fails on database errors, or if a stored row cannot be parsed.
    pub async fn consent(&self) -> Result<Consent, StorageError> {
        let select = "SELECT job, decision FROM decision ORDER BY sequence";
        let rows: Vec<(String, String)> = sqlx::query_as(select).fetch_all(&self.pool).await?;
        let stewards = self.stewards().await?.into_iter().map(|row| (row.name, row.key));
        let peers = self.peers().await?.into_iter().map(|row| (row.agency, row.fingerprint));
        let mut consent = Consent {
            stewards: stewards.collect(),
            passkeys: self
                .passkeys()
                .await?
                .into_iter()
                .map(|row| (row.steward, row.passkey))
                .collect(),
            peers: peers.collect(),
            studies: self.known_studies().await?,
            withdrawn_cards: self.withdrawn_cards().await?,
            derived_columns: self.datasets().await?.iter().filter_map(derived_columns).collect(),
            ..Consent::default()
        };
        for (job, text) in rows {
            let decision: Decision = serde_json::from_str(&text)
                .map_err(|e| StorageError::Corrupt(format!("decision: {e}")))?;
            consent.decide(&job, decision);
        }
        let select = "SELECT dataset, agencies FROM standing_set";
        let sets: Vec<(String, String)> = sqlx::query_as(select).fetch_all(&self.pool).await?;
        for (dataset, text) in sets {
            let agencies = serde_json::from_str(&text)
                .map_err(|e| StorageError::Corrupt(format!("standing set: {e}")))?;
            consent.standing_sets.insert(dataset, agencies);
        }
        Ok(consent)
    }

    /// Returns SQLite's `data_version`, which changes when another process modifies the database.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn data_version(&self) -> Result<i64, StorageError> {
        Ok(sqlx::query_scalar("PRAGMA data_version").fetch_one(&self.pool).await?)
    }

    /// Returns the registered data stewards, sorted by name.
    ///
    /// # Errors
    /// Fails on database errors, or if a key is not valid.
    pub async fn stewards(&self) -> Result<Vec<StewardRow>, StorageError> {
        let select = "SELECT name, key, added FROM steward ORDER BY name";
        let rows = sqlx::query_as(select).fetch_all(&self.pool).await?;
        let steward = |(name, key, added): (String, String, String)| {
            let key = VerifyingKey::from_hex(&key);
            let key = key.map_err(|_| StorageError::Corrupt("key of a steward".into()))?;
            Ok(StewardRow { name, key, added })
        };
        rows.into_iter().map(steward).collect()
    }

    /// Returns the pinned keys, sorted by agency.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn peers(&self) -> Result<Vec<PeerRow>, StorageError> {
        let select = "SELECT agency, fingerprint, how, added FROM peer ORDER BY agency";
        let rows = sqlx::query_as(select).fetch_all(&self.pool).await?;
        let peer =
            |(agency, fingerprint, origin, added)| PeerRow { agency, fingerprint, origin, added };
        Ok(rows.into_iter().map(peer).collect())
    }

    /// Returns the approval requests of offered jobs, both open and closed, oldest first.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn requests(&self) -> Result<Vec<RequestRow>, StorageError> {
        let select =
            "SELECT job, manifest, first_seen, outcome FROM request ORDER BY first_seen, job";
        Ok(requests(sqlx::query_as(select).fetch_all(&self.pool).await?))
    }

    /// Returns the jobs with this hash prefix whose approval requests were deleted to stay within the limit on stored
    /// requests. `first_seen` is empty, because it was deleted with the request.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn jobs_without_request(
        &self,
        prefix: &str,
    ) -> Result<Vec<RequestRow>, StorageError> {
        let select = "SELECT hash, manifest, '', outcome FROM job WHERE substr(hash, 1, length(?)) = ? AND \
                      hash NOT IN (SELECT job FROM request) ORDER BY rowid";
        Ok(requests(sqlx::query_as(select).bind(prefix).bind(prefix).fetch_all(&self.pool).await?))
    }

    /// Returns the latest time that this node has observed, in RFC 3339 format.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn latest_observed_time(&self) -> Result<Option<String>, StorageError> {
        Ok(sqlx::query_scalar("SELECT highest FROM clock").fetch_optional(&self.pool).await?)
    }

    /// Records an observed time, unless a later one is stored.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn record_time(&self, at: &str) -> Result<(), StorageError> {
        let mut connection = self.pool.acquire().await?;
        advance_clock(&mut connection, at).await
    }

    /// Overwrites the latest observed time, when an operator knows that the stored time came from a wrong clock.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn set_time(&self, at: &str) -> Result<(), StorageError> {
        sqlx::query("UPDATE clock SET highest = ?").bind(at).execute(&self.pool).await?;
        Ok(())
    }

    /// Returns the secret salt with which dataset versions and the reported budget ledger heads are hashed. It never
    /// leaves the node.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn salt(&self) -> Result<Vec<u8>, StorageError> {
        Ok(sqlx::query_scalar("SELECT bytes FROM salt").fetch_one(&self.pool).await?)
    }
}
