//! Stores the studies (data access requests) that were offered to this node, and tracks which are pending (awaiting a
//! data steward's decision). Each is stored as text, which `tributary_catalogue` interprets.
//!
//! Decisions about studies share the table `decision` with decisions about jobs, so its column `job` may hold a study's
//! hash.

use std::collections::BTreeMap;

use sqlx::sqlite::SqliteConnection;
use tributary_catalogue::{Study, study_digest};

use super::{Storage, StorageError};

/// A study that the aggregator has offered to this node for approval.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StudyRow {
    /// The study's hash, in hex.
    pub hash: String,
    /// Canonical text.
    pub text: String,
    /// When the aggregator first offered the study to this node, in RFC 3339 format.
    pub first_seen: String,
}

impl StudyRow {
    /// Parses the study. Returns `None` if it is unreadable or does not match the row's hash, so that a modified row
    /// cannot change what was approved.
    pub fn read(&self) -> Option<Study> {
        let hash_matches = study_digest(self.text.as_bytes()).to_string() == self.hash;
        Study::from_canonical(&self.text).ok().filter(|_| hash_matches)
    }
}

/// Deletes ended studies together with the decision that ended them. A study with any other decision is kept.
pub(super) async fn delete_ended(
    connection: &mut SqliteConnection,
    studies: &[String],
) -> Result<(), StorageError> {
    for study in studies {
        let delete = "DELETE FROM study WHERE hash IN \
                      (SELECT job FROM decision WHERE job = ? GROUP BY job HAVING count(*) = 1)";
        if sqlx::query(delete).bind(study).execute(&mut *connection).await?.rows_affected() > 0 {
            let delete = sqlx::query("DELETE FROM decision WHERE job = ?").bind(study);
            delete.execute(&mut *connection).await?;
        }
    }
    Ok(())
}

/// Stores a study unless it exists, and deletes expired studies that have no decision. None is deleted while a job is
/// open, which may need its study to find a successor. `until` is the study's end date
/// (`YYYY-MM-DD`), and `at` is the current time in RFC 3339 format.
pub(super) async fn insert(
    connection: &mut SqliteConnection,
    (hash, text): (&str, &str),
    until: &str,
    at: &str,
) -> Result<(), StorageError> {
    let delete = "DELETE FROM study WHERE until < substr(?, 1, 10) AND \
                  hash NOT IN (SELECT job FROM decision) AND NOT EXISTS (SELECT 1 FROM job WHERE outcome IS NULL)";
    sqlx::query(delete).bind(at).execute(&mut *connection).await?;
    let insert = "INSERT OR IGNORE INTO study (hash, text, until, first_seen) VALUES (?, ?, ?, ?)";
    sqlx::query(insert).bind(hash).bind(text).bind(until).bind(at).execute(connection).await?;
    Ok(())
}

impl Storage {
    /// All studies, the oldest first.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn studies(&self) -> Result<Vec<StudyRow>, StorageError> {
        let select = "SELECT hash, text, first_seen FROM study ORDER BY first_seen, hash";
        let rows = sqlx::query_as(select).fetch_all(&self.pool).await?;
        let study = |(hash, text, first_seen)| StudyRow { hash, text, first_seen };
        Ok(rows.into_iter().map(study).collect())
    }

    /// Returns the studies by hash. An unreadable one is omitted, so no job runs under it.
    pub(super) async fn known_studies(&self) -> Result<BTreeMap<String, Study>, StorageError> {
        let known = |row: StudyRow| row.read().map(|study| (row.hash, study));
        Ok(self.studies().await?.into_iter().filter_map(known).collect())
    }

    /// Returns the hash and text of each pending study for which the notification hook has not yet succeeded
    /// (`told = 0`), oldest first.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn studies_not_notified(&self) -> Result<Vec<(String, String)>, StorageError> {
        let select =
            "SELECT hash, text FROM waiting_study WHERE told = 0 ORDER BY first_seen, hash";
        Ok(sqlx::query_as(select).fetch_all(&self.pool).await?)
    }

    /// Counts the studies that await a data steward's decision.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn count_pending_studies(&self) -> Result<u64, StorageError> {
        Ok(sqlx::query_scalar("SELECT count(*) FROM waiting_study").fetch_one(&self.pool).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consent::Decision;
    use crate::engine::StateChange;
    use crate::fixtures::studies::{canonical, study};
    use crate::state::storage::{Change, DurableStore as _, consent};

    async fn offer(storage: &Storage, study: &str, until: &str, at: &str) {
        let (study, text) = (study.to_owned(), "{}".to_owned());
        let (until, at) = (until.to_owned(), at.to_owned());
        storage.persist(&StateChange::StudyOffered { study, text, until, at }).await.unwrap();
    }

    async fn hashes(storage: &Storage) -> Vec<String> {
        storage.studies().await.unwrap().into_iter().map(|row| row.hash).collect()
    }

    async fn deny(storage: &Storage, study: &str) {
        let (by, at, reason) = ("joe".to_owned(), String::new(), "no".to_owned());
        let decision = Decision::Denied { by, at, reason, message: None };
        let change = Change::Decide { job: study, decision: &decision };
        let mut connection = storage.pool.acquire().await.unwrap();
        consent::apply(&mut connection, change).await.unwrap();
    }

    #[tokio::test]
    async fn study_whose_text_does_not_match_its_hash_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        let original = study("Delays");
        let (hash, text) = canonical(&original);
        let (_, tampered) =
            canonical(&Study { epsilon: 2.0 * original.epsilon, ..original.clone() });
        for (text, expected) in [(tampered, None), (text, Some(&original))] {
            sqlx::query("DELETE FROM study").execute(&storage.pool).await.unwrap();
            let (until, at) = (original.until.clone(), "2026-01-01T00:00:00Z".to_owned());
            let change = StateChange::StudyOffered { study: hash.clone(), text, until, at };
            storage.persist(&change).await.unwrap();
            assert_eq!(storage.consent().await.unwrap().studies.get(&hash), expected);
        }
    }

    #[tokio::test]
    async fn a_steward_is_asked_once_for_each_study() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        storage.record_time("2026-01-02T00:00:00Z").await.unwrap();
        offer(&storage, "a", "2026-01-02", "2026-01-01T00:00:00Z").await;
        assert_eq!(
            storage.count_pending_studies().await.unwrap(),
            0,
            "no steward has been asked yet, as the study's dataset may be unknown"
        );
        assert!(storage.mark_steward_asked("a").await.unwrap());
        assert!(!storage.mark_steward_asked("a").await.unwrap());
        assert_eq!(storage.count_pending_studies().await.unwrap(), 1);
        let pending = [("a".to_owned(), "{}".to_owned())];
        assert_eq!(storage.studies_not_notified().await.unwrap(), pending);
        storage.mark_notified("a").await.unwrap();
        // The aggregator offers the study again in the next session.
        offer(&storage, "a", "2026-01-02", "2026-01-02T00:00:00Z").await;
        assert_eq!(storage.studies_not_notified().await.unwrap(), []);
        assert_eq!(storage.count_pending_studies().await.unwrap(), 1);
        storage.record_time("2026-01-03T00:00:00Z").await.unwrap();
        assert_eq!(storage.count_pending_studies().await.unwrap(), 0, "the study has expired");
    }

    #[tokio::test]
    async fn decided_study_is_pending_again_once_a_steward_is_asked_again() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        offer(&storage, "a", "2026-01-02", "2026-01-01T00:00:00Z").await;
        storage.mark_steward_asked("a").await.unwrap();
        storage.mark_notified("a").await.unwrap();
        deny(&storage, "a").await;
        assert_eq!(storage.count_pending_studies().await.unwrap(), 0, "the study is decided");
        // The node asks again when a decision is no longer valid, as when an approval expires. The denial above stands
        // in for such a decision.
        assert!(storage.mark_steward_asked("a").await.unwrap());
        assert_eq!(storage.waiting_for_steward().await.unwrap(), ["a"]);
        assert_eq!(storage.studies_not_notified().await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn ended_study_is_deleted_unless_it_has_another_decision() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        // Ends `study`, and asks for the previously ended studies in `forgotten` to be deleted.
        let end = async |study: &str, forgotten: &[&str]| {
            let (by, at, reason) =
                ("the aggregator".to_owned(), String::new(), "closed".to_owned());
            let decision = Decision::Denied { by, at, reason, message: None };
            let forgotten = forgotten.iter().map(|hash| (*hash).to_owned()).collect();
            let change = StateChange::StudyEnded { study: study.to_owned(), decision, forgotten };
            storage.persist(&change).await.unwrap();
        };
        for study in ["a", "b", "c"] {
            offer(&storage, study, "2026-01-02", "2026-01-01T00:00:00Z").await;
        }
        end("a", &[]).await;
        end("b", &[]).await;
        deny(&storage, "b").await;
        end("c", &["a", "b"]).await;
        assert_eq!(hashes(&storage).await, ["b", "c"]);
        let decisions = storage.consent().await.unwrap().decisions;
        assert!(decisions.keys().eq(["b", "c"]), "{decisions:?}");
    }

    #[tokio::test]
    async fn expired_study_is_deleted_unless_it_has_a_decision() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        for study in ["a", "b", "c"] {
            offer(&storage, study, "2026-01-02", "2026-01-01T00:00:00Z").await;
        }
        deny(&storage, "b").await;
        offer(&storage, "d", "2026-02-01", "2026-01-02T23:00:00Z").await;
        assert_eq!(hashes(&storage).await, ["a", "b", "c", "d"]);
        offer(&storage, "e", "2026-02-01", "2026-01-03T00:00:00Z").await;
        assert_eq!(hashes(&storage).await, ["b", "d", "e"]);
        assert!(
            storage.consent().await.unwrap().studies.is_empty(),
            "the placeholder text that `offer` stores is not a valid study"
        );
    }
}
