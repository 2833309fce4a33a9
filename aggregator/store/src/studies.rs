//! Access requests, and what agencies say to them.
//!
//! Must not know: what a study says, and what an answer means.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{array, each, query, query_as};

/// Ends the study `$2` at the time `$1`, unless it has ended.
pub(crate) const CLOSE_STUDY: &str =
    "UPDATE study SET ended_at = $1 WHERE hash = $2 AND ended_at IS NULL";

/// An access request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredStudy {
    /// Its identity.
    pub hash: [u8; 32],
    /// The text.
    pub text: String,
    /// Who asks: role and name, or the word `local`.
    pub submitter: String,
    /// When, Unix seconds.
    pub at: i64,
    /// When it ended before its last day, Unix seconds, if it did.
    pub ended_at: Option<i64>,
}

/// What an agency said last to a study.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredAnswer {
    /// The agency.
    pub agency: String,
    /// The answer's word.
    pub answer: String,
    /// Until when it holds, Unix seconds; 0 if it has no end.
    pub until: i64,
    /// When the agency said so, Unix seconds.
    pub at: i64,
    /// What a data steward has written for the requester with a refusal; empty without that.
    pub message: String,
}

impl Store {
    /// Keeps a study; says whether it is new. Nobody asks for one whose access has ended.
    pub async fn put_study(&self, study: &StoredStudy) -> Result<bool, StoreError> {
        let insert = "INSERT INTO study (hash, text, submitter, at) SELECT $1, $2, $3, $4
             WHERE NOT EXISTS (SELECT 1 FROM person WHERE member = $3 AND revoked_at IS NOT NULL)
             ON CONFLICT DO NOTHING";
        let done = query(insert)
            .bind(study.hash)
            .bind(&study.text)
            .bind(&study.submitter)
            .bind(study.at)
            .execute(&self.pool)
            .await?;
        Ok(done.rows_affected() > 0)
    }

    /// Two numbers: the first grows with every study that comes, and one of them changes with every one that ends before its
    /// last day. Cheap enough to ask all the time.
    pub async fn study_changes(&self) -> Result<(u64, u64), StoreError> {
        // A row's number is above all before it.
        let count = query_as("SELECT coalesce(max(rowid), 0), count(ended_at) FROM study");
        count.fetch_one(&self.pool).await
    }

    /// Takes studies away that have ended before their last day, with what agencies have said to them. The newest study of
    /// all stays.
    pub async fn forget_studies(&self, studies: &[[u8; 32]]) -> Result<(), StoreError> {
        let mut all = self.pool.begin().await?;
        for study in studies {
            for delete in [
                "DELETE FROM study_answer WHERE study IN (SELECT hash FROM study WHERE hash = $1 AND
                 ended_at IS NOT NULL AND rowid < (SELECT max(rowid) FROM study))",
                "DELETE FROM study WHERE hash = $1 AND ended_at IS NOT NULL AND
                 rowid < (SELECT max(rowid) FROM study)",
            ] {
                query(delete).bind(study).execute(&mut all).await?;
            }
        }
        all.commit().await?;
        Ok(())
    }

    /// Ends a study before its last day; false if there is none, or if it has ended.
    pub async fn close_study(&self, study: &[u8; 32], at: i64) -> Result<bool, StoreError> {
        let update = query(CLOSE_STUDY).bind(at).bind(study);
        Ok(update.execute(&self.pool).await?.rows_affected() > 0)
    }

    /// All studies, the newest first.
    pub async fn studies(&self) -> Result<Vec<StoredStudy>, StoreError> {
        let select = "SELECT hash, text, submitter, at, ended_at FROM study ORDER BY at DESC, hash";
        let rows = query(select).fetch_all(&self.pool).await?;
        each(&rows, |(hash, text, submitter, at, ended_at)| {
            Ok(StoredStudy { hash: array(hash, "study.hash")?, text, submitter, at, ended_at })
        })
    }

    /// Keeps what an agency says to a study in the place of what it said before; false if there is no such study.
    pub async fn put_answer(
        &self,
        study: &[u8; 32],
        answer: &StoredAnswer,
    ) -> Result<bool, StoreError> {
        let insert = "INSERT INTO study_answer (study, agency, answer, until, at, message)
             SELECT hash, $1, $2, $3, $4, $6 FROM study WHERE hash = $5
             ON CONFLICT (study, agency) DO UPDATE SET answer = excluded.answer, until = excluded.until,
                 at = excluded.at, message = excluded.message, noted = 0, notified = 0";
        let done = query(insert)
            .bind(&answer.agency)
            .bind(&answer.answer)
            .bind(answer.until)
            .bind(answer.at)
            .bind(study)
            .bind(&answer.message)
            .execute(&self.pool)
            .await?;
        Ok(done.rows_affected() > 0)
    }

    /// What agencies say to a study, by name.
    pub async fn answers(&self, study: &[u8; 32]) -> Result<Vec<StoredAnswer>, StoreError> {
        let select = "SELECT agency, answer, until, at, message FROM study_answer WHERE study = $1 ORDER BY agency";
        let rows = query(select).bind(study).fetch_all(&self.pool).await?;
        each(&rows, |(agency, answer, until, at, message)| {
            Ok(StoredAnswer { agency, answer, until, at, message })
        })
    }

    /// What one agency has said, with the hashes of the studies.
    pub async fn answers_of(
        &self,
        agency: &str,
    ) -> Result<Vec<([u8; 32], StoredAnswer)>, StoreError> {
        let select =
            "SELECT study, agency, answer, until, at, message FROM study_answer WHERE agency = $1";
        let rows = query(select).bind(agency).fetch_all(&self.pool).await?;
        each(&rows, |(study, agency, answer, until, at, message)| {
            Ok((
                array(study, "study_answer.study")?,
                StoredAnswer { agency, answer, until, at, message },
            ))
        })
    }
}
