//! Events that must appear exactly once in the audit log, whichever process detects them first.
//!
//! This module does not interpret the contents of audit log entries. In table and column names, `noted` means "written
//! to the audit log".

use std::collections::BTreeSet;

use crate::Store;
use crate::access::accounts::end_access;
use crate::model::{JobState, StoreError};
use crate::sql::{Transaction, array, map_rows, query, query_as, query_scalar};
use crate::studies::CLOSE_STUDY;

/// Maximum pending events of each kind per read.
const MAX_BATCH_ROWS: u32 = 64;

/// An event to log. It is marked as logged in the transaction that appends its entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PendingEvent {
    /// This job has ended.
    JobEnd(String),
    /// An agency has sent its decision on a study.
    Answer(UnloggedAnswer),
    /// This agency has withdrawn this dataset.
    Withdrawal(String, String),
    /// The named alert condition, such as a disconnected agency, has started.
    ConditionStart(String),
    /// The named condition has ended.
    ConditionEnd(String),
    /// This member loses a role at this time, in Unix seconds. Marking the event as logged also revokes the member's
    /// certificates and ends their portal sessions.
    RoleEnd(String, i64),
    /// This study ends at this time. Marking the event as logged also closes the study, unless it is already closed.
    StudyEnd([u8; 32], i64),
}

/// An agency's answer to a study, before that answer is written to the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnloggedAnswer {
    /// The study's hash.
    pub study: [u8; 32],
    /// The agency.
    pub agency: String,
    /// The agency's decision, such as `approved`.
    pub answer: String,
}

/// A job's state, without its large columns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobStateRow {
    /// The job's identifier.
    pub id: String,
    /// The lifecycle state.
    pub state: JobState,
    /// The reason why the job failed or is waiting.
    pub reason: String,
    /// The typed form of `reason`, as JSON; `None` if older software wrote the row.
    pub reason_code: Option<String>,
    /// Progress as JSON.
    pub progress: String,
}

impl PendingEvent {
    /// Marks the event as logged, and returns whether it was still pending.
    pub(crate) async fn mark_logged(&self, tx: &mut Transaction) -> Result<bool, StoreError> {
        let mark = match self {
            Self::JobEnd(job) => {
                query("UPDATE job SET end_noted = 1 WHERE id = $1 AND end_noted = 0").bind(job)
            }
            Self::Answer(UnloggedAnswer { study, agency, answer }) => query(
                "UPDATE study_answer SET noted = 1
                 WHERE study = $1 AND agency = $2 AND answer = $3 AND noted = 0",
            )
            .bind(study)
            .bind(agency)
            .bind(answer),
            Self::Withdrawal(agency, dataset) => {
                query("UPDATE withdrawal SET noted = 1 WHERE agency = $1 AND dataset = $2 AND noted = 0")
                    .bind(agency)
                    .bind(dataset)
            }
            Self::ConditionStart(subject) => {
                query("INSERT INTO noted_condition (subject) VALUES ($1) ON CONFLICT (subject) DO NOTHING")
                    .bind(subject)
            }
            Self::ConditionEnd(subject) => query("DELETE FROM noted_condition WHERE subject = $1").bind(subject),
            Self::RoleEnd(member, at) => return end_access(tx, member, *at).await,
            Self::StudyEnd(study, at) => query(CLOSE_STUDY).bind(*at).bind(study),
        };
        Ok(mark.execute(tx).await?.rows_affected() > 0)
    }
}

impl Store {
    /// Marks an event as handled without logging it.
    pub async fn skip_event(&self, event: &PendingEvent) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        event.mark_logged(&mut tx).await?;
        tx.commit().await
    }

    /// Returns a batch of finished jobs whose end is not yet in the audit log, in order of submission. This is cheap
    /// enough to poll.
    pub async fn unlogged_job_ends(&self) -> Result<Vec<JobStateRow>, StoreError> {
        let select = "SELECT id, state, reason, reason_code, progress FROM job
             WHERE end_noted = 0 AND state IN ('done', 'failed') ORDER BY submitted_at, id LIMIT $1";
        map_rows(&query(select).bind(MAX_BATCH_ROWS).fetch_all(&self.pool).await?, job_state_row)
    }

    /// Returns a batch of unlogged study answers with this decision, such as `approved`. This is cheap enough to poll.
    pub async fn unlogged_answers(&self, answer: &str) -> Result<Vec<UnloggedAnswer>, StoreError> {
        let select = "SELECT study, agency, answer FROM study_answer WHERE noted = 0 AND answer = $1 LIMIT $2";
        let rows = query(select).bind(answer).bind(MAX_BATCH_ROWS).fetch_all(&self.pool).await?;
        map_rows(&rows, |(study, agency, answer)| {
            Ok(UnloggedAnswer { study: array(study, "study_answer.study")?, agency, answer })
        })
    }

    /// Returns the agency and dataset of a batch of unlogged withdrawals. This is cheap enough to poll.
    pub async fn unlogged_withdrawals(&self) -> Result<Vec<(String, String)>, StoreError> {
        let select = "SELECT agency, dataset FROM withdrawal WHERE noted = 0 LIMIT $1";
        query_as(select).bind(MAX_BATCH_ROWS).fetch_all(&self.pool).await
    }

    /// Returns the alert conditions that have started and not yet ended.
    pub async fn active_conditions(&self) -> Result<BTreeSet<String>, StoreError> {
        let select = query_scalar("SELECT subject FROM noted_condition");
        let conditions: Vec<String> = select.fetch_all(&self.pool).await?;
        Ok(conditions.into_iter().collect())
    }

    /// Returns the unfinished jobs that are not on hold.
    pub async fn unheld_jobs(&self) -> Result<Vec<JobStateRow>, StoreError> {
        let select = "SELECT job.id, job.state, job.reason, job.reason_code, job.progress
             FROM job LEFT JOIN arrangement ON arrangement.job = job.id
             WHERE job.state IN ('waiting', 'training') AND coalesce(arrangement.held, 0) = 0";
        map_rows(&query(select).fetch_all(&self.pool).await?, job_state_row)
    }

    /// Returns the member, issue time and expiry (Unix seconds) of each certificate valid at `now`, ordered by expiry.
    pub async fn valid_certificates(
        &self,
        now: i64,
    ) -> Result<Vec<(String, i64, i64)>, StoreError> {
        let select = "SELECT member, issued_at, ends_at FROM certificate
             WHERE revoked_at IS NULL AND ends_at > $1 ORDER BY ends_at";
        query_as(select).bind(now).fetch_all(&self.pool).await
    }
}

fn job_state_row(
    (id, state, reason, reason_code, progress): (String, String, String, Option<String>, String),
) -> Result<JobStateRow, StoreError> {
    Ok(JobStateRow { id, state: state.parse()?, reason, reason_code, progress })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::on_sqlite_and_postgres;
    use crate::{Commit, StoredAnswer, StoredStudy, StoredWithdrawal};

    #[tokio::test]
    async fn events_are_logged_exactly_once_and_notification_cursors_persist() {
        on_sqlite_and_postgres(async |store: Store| {
            for job in ["over", "waits"] {
                store.submit(job, "toy", "", "local", 1, None).await.unwrap();
            }
            let state = Some((JobState::Done, String::new()));
            store.commit("over", &Commit { state, ..Commit::default() }).await.unwrap();
            let (hash, text, submitter) = ([7; 32], String::new(), "local".to_owned());
            store
                .put_study(&StoredStudy { hash, text, submitter, at: 1, ended_at: None })
                .await
                .unwrap();
            let approval = StoredAnswer {
                agency: "nih".into(),
                answer: "yes".into(),
                until: 0,
                at: 1,
                message: String::new(),
            };
            store.put_answer(&hash, &approval).await.unwrap();
            let (agency, dataset) = ("nih".to_owned(), "stays".to_owned());
            let withdrawn = StoredWithdrawal { agency, dataset, at: 1, signature: [0; 64] };
            store.put_withdrawal(&withdrawn).await.unwrap();
            let unlogged = async || {
                let ends = store.unlogged_job_ends().await.unwrap().into_iter();
                let answers = store.unlogged_answers("yes").await.unwrap().into_iter();
                let withdrawn = store.unlogged_withdrawals().await.unwrap().into_iter();
                let events = ends
                    .map(|job| PendingEvent::JobEnd(job.id))
                    .chain(answers.map(PendingEvent::Answer));
                events
                    .chain(
                        withdrawn
                            .map(|(agency, dataset)| PendingEvent::Withdrawal(agency, dataset)),
                    )
                    .collect::<Vec<_>>()
            };
            let mut events = unlogged().await;
            events.extend([
                PendingEvent::ConditionStart("away".into()),
                PendingEvent::ConditionEnd("away".into()),
            ]);
            assert_eq!(events.len(), 5);
            for (number, event) in (0..).zip(&events) {
                let refused =
                    store.append_audit_entry(Some(event), |_| Err(StoreError::Corrupt("line")));
                refused.await.unwrap_err();
                // The failed append left the event pending. Of the next two appends, only the first takes effect.
                for line in ["first", "second"] {
                    store
                        .append_audit_entry(Some(event), |_| Ok((number, line.into())))
                        .await
                        .unwrap();
                }
                assert_eq!(store.audit_log_length().await.unwrap(), number + 1);
                assert_eq!(
                    store.active_conditions().await.unwrap().len(),
                    usize::from(matches!(event, PendingEvent::ConditionStart(_)))
                );
            }
            assert_eq!(store.audit_entries_from(2, 2).await.unwrap(), ["first"; 2]);
            assert_eq!(unlogged().await, []);
            store.put_answer(&hash, &StoredAnswer { until: 9, ..approval }).await.unwrap();
            assert_eq!(unlogged().await.len(), 1, "a changed approval must be logged again");
            assert_eq!(store.unheld_jobs().await.unwrap()[0].id, "waits");
            assert!(store.valid_certificates(0).await.unwrap().is_empty());
            for (target, cursor) in [("a", Some(1)), ("b", Some(1)), ("a", Some(2)), ("b", None)] {
                store.set_notification_cursor(target, cursor).await.unwrap();
            }
            assert_eq!(
                store.notification_cursors().await.unwrap().into_iter().collect::<Vec<_>>(),
                [("a".to_owned(), 2)]
            );
        })
        .await;
    }
}
