//! Studies (data access requests) and the agencies' answers to them.
//!
//! This module stores both without interpreting them.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{array, map_rows, query, query_as};

/// The statement that ends the study `$2` at the time `$1`, unless it has already been ended early.
pub(crate) const CLOSE_STUDY: &str =
    "UPDATE study SET ended_at = $1 WHERE hash = $2 AND ended_at IS NULL";

/// An access request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredStudy {
    /// The hash that identifies the study.
    pub hash: [u8; 32],
    /// The study in canonical JSON.
    pub text: String,
    /// The requester's role and name, or `local` for a command on the aggregator's own machine.
    pub submitter: String,
    /// Time of the request, in Unix seconds.
    pub at: i64,
    /// The time in Unix seconds at which the study was ended early, if it was.
    pub ended_at: Option<i64>,
}

/// An agency's latest answer to a study.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredAnswer {
    /// The agency.
    pub agency: String,
    /// The answer's status word, such as `approved`.
    pub answer: String,
    /// The approval's expiry time in Unix seconds, or 0 if the answer is not an approval.
    pub until: i64,
    /// Time of the answer, in Unix seconds.
    pub at: i64,
    /// The message for the requester that the data steward attached to a refusal; empty if there is none.
    pub message: String,
}

impl Store {
    /// Stores a study and returns whether it is new. A revoked member's study is not stored.
    pub async fn put_study(&self, study: &StoredStudy) -> Result<bool, StoreError> {
        let insert = "INSERT INTO study (hash, text, submitter, at, names_recipients) SELECT $1, $2, $3, $4, 1
             WHERE NOT EXISTS (SELECT 1 FROM person WHERE member = $3 AND revoked_at IS NOT NULL)
             ON CONFLICT DO NOTHING";
        let result = query(insert)
            .bind(study.hash)
            .bind(&study.text)
            .bind(&study.submitter)
            .bind(study.at)
            .execute(&self.pool)
            .await?;
        Ok(result.rows_affected() > 0)
    }

    /// Whether a study was proposed since requests say that members outside a job may receive its model. Returns false if
    /// the study does not exist.
    pub async fn study_names_recipients(&self, study: &[u8; 32]) -> Result<bool, StoreError> {
        let select = "SELECT count(*) FROM study WHERE hash = $1 AND names_recipients = 1";
        let (count,): (u64,) = query_as(select).bind(study).fetch_one(&self.pool).await?;
        Ok(count > 0)
    }

    /// Returns two change counters that are cheap to poll: the largest row identifier, and the number of stored studies
    /// that ended early. The pair changes whenever a study is added or ends early.
    pub async fn study_changes(&self) -> Result<(u64, u64), StoreError> {
        // Row identifiers only increase, so the largest one serves as a change counter for new studies.
        let count = query_as("SELECT coalesce(max(rowid), 0), count(ended_at) FROM study");
        count.fetch_one(&self.pool).await
    }

    /// Deletes those of `studies` that ended early, with their answers. The most recently stored study of the whole
    /// table is always kept, so that its row identifier is not reused.
    pub async fn delete_ended_studies(&self, studies: &[[u8; 32]]) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        for study in studies {
            for delete in [
                "DELETE FROM study_answer WHERE study IN (SELECT hash FROM study WHERE hash = $1 AND
                 ended_at IS NOT NULL AND rowid < (SELECT max(rowid) FROM study))",
                "DELETE FROM study WHERE hash = $1 AND ended_at IS NOT NULL AND
                 rowid < (SELECT max(rowid) FROM study)",
            ] {
                query(delete).bind(study).execute(&mut tx).await?;
            }
        }
        tx.commit().await?;
        Ok(())
    }

    /// Ends a study before its end date. Returns false if it does not exist or has already been ended early.
    pub async fn close_study(&self, study: &[u8; 32], at: i64) -> Result<bool, StoreError> {
        let update = query(CLOSE_STUDY).bind(at).bind(study);
        Ok(update.execute(&self.pool).await?.rows_affected() > 0)
    }

    /// All studies, the newest first.
    pub async fn studies(&self) -> Result<Vec<StoredStudy>, StoreError> {
        let select = "SELECT hash, text, submitter, at, ended_at FROM study ORDER BY at DESC, hash";
        let rows = query(select).fetch_all(&self.pool).await?;
        map_rows(&rows, |(hash, text, submitter, at, ended_at)| {
            Ok(StoredStudy { hash: array(hash, "study.hash")?, text, submitter, at, ended_at })
        })
    }

    /// Replaces an agency's answer to a study. Returns false if the study does not exist. Resetting `noted` and
    /// `notified` makes the new answer pending for the audit log and for notifications.
    pub async fn put_answer(
        &self,
        study: &[u8; 32],
        answer: &StoredAnswer,
    ) -> Result<bool, StoreError> {
        let insert = "INSERT INTO study_answer (study, agency, answer, until, at, message)
             SELECT hash, $1, $2, $3, $4, $6 FROM study WHERE hash = $5
             ON CONFLICT (study, agency) DO UPDATE SET answer = excluded.answer, until = excluded.until,
                 at = excluded.at, message = excluded.message, noted = 0, notified = 0";
        let result = query(insert)
            .bind(&answer.agency)
            .bind(&answer.answer)
            .bind(answer.until)
            .bind(answer.at)
            .bind(study)
            .bind(&answer.message)
            .execute(&self.pool)
            .await?;
        Ok(result.rows_affected() > 0)
    }

    /// Returns the answers to a study, ordered by agency.
    pub async fn answers(&self, study: &[u8; 32]) -> Result<Vec<StoredAnswer>, StoreError> {
        let select = "SELECT agency, answer, until, at, message FROM study_answer WHERE study = $1 ORDER BY agency";
        let rows = query(select).bind(study).fetch_all(&self.pool).await?;
        map_rows(&rows, |(agency, answer, until, at, message)| {
            Ok(StoredAnswer { agency, answer, until, at, message })
        })
    }

    /// Returns one agency's answers with their study hashes.
    pub async fn agency_answers(
        &self,
        agency: &str,
    ) -> Result<Vec<([u8; 32], StoredAnswer)>, StoreError> {
        let select =
            "SELECT study, agency, answer, until, at, message FROM study_answer WHERE agency = $1";
        let rows = query(select).bind(agency).fetch_all(&self.pool).await?;
        map_rows(&rows, |(study, agency, answer, until, at, message)| {
            Ok((
                array(study, "study_answer.study")?,
                StoredAnswer { agency, answer, until, at, message },
            ))
        })
    }
}
