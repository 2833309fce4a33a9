//! Stores users' notifications about their own work, and finds events that have not yet been considered for a
//! notification.
//!
//! This module is independent of access control and of the notifications' wording.

mod mail_settings;

pub use self::mail_settings::MailSetting;
use crate::Store;
use crate::model::StoreError;
use crate::sql::{Transaction, array, map_rows, query, query_scalar};

/// Maximum number of notifications kept per user.
pub const MAX_NOTIFICATIONS: u32 = 200;

/// Maximum number of events of each kind that are read at a time.
const EVENT_BATCH_SIZE: u32 = 64;

/// A notification for one user.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notification {
    /// An identifier that is derived from the event.
    pub id: String,
    /// The recipient.
    pub member: String,
    /// Creation time, in Unix seconds.
    pub at: i64,
    /// The name of the notification's type.
    pub kind: String,
    /// The job's identifier or the study's hash.
    pub subject: String,
    /// The project of the job or study, or empty.
    pub project: String,
    /// The agency that decided on the study, or empty.
    pub agency: String,
    /// The dataset of the job or study.
    pub dataset: String,
    /// The description of the event.
    pub text: String,
    /// Whether the notification still has to be sent by email.
    pub mail_due: bool,
}

/// An event about which the owner of a job or study may need a notification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A job has ended.
    JobEnded {
        /// The job's identifier.
        job: String,
        /// The job's submitter.
        submitter: String,
    },
    /// An agency has sent a new response, such as an approval or refusal, to the request for a study.
    StudyAnswered {
        /// The study's hash.
        study: [u8; 32],
        /// The study's requester.
        submitter: String,
        /// The agency.
        agency: String,
        /// The answer's status word, such as `approved`.
        answer: String,
    },
}

impl Store {
    /// Returns a batch of events that [`Store::notify`] has not handled yet.
    pub async fn unnotified_events(&self) -> Result<Vec<Event>, StoreError> {
        let answers = "SELECT study, submitter, agency, answer
             FROM study_answer JOIN study ON study.hash = study_answer.study WHERE notified = 0 LIMIT $1";
        let answers = query(answers).bind(EVENT_BATCH_SIZE).fetch_all(&self.pool).await?;
        let mut events = map_rows(&answers, |(study, submitter, agency, answer)| {
            let study = array(study, "study_answer.study")?;
            Ok(Event::StudyAnswered { study, submitter, agency, answer })
        })?;
        let jobs =
            "SELECT id, submitter FROM job WHERE end_notified = 0 AND state IN ('done', 'failed')
             ORDER BY submitted_at, id LIMIT $1";
        let jobs = query(jobs).bind(EVENT_BATCH_SIZE).fetch_all(&self.pool).await?;
        events.extend(map_rows(&jobs, |(job, submitter)| Ok(Event::JobEnded { job, submitter }))?);
        Ok(events)
    }

    /// Marks an event as handled, and stores its notification in the same transaction. Nothing is stored if the event was
    /// handled before, or if the recipient has been revoked meanwhile.
    pub async fn notify(
        &self,
        event: &Event,
        notification: Option<&Notification>,
    ) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        // Both statements match on the submitter's name. Revoking a user appends a suffix to the stored submitter name,
        // so the statements then update no row and no notification is stored.
        let mark = match event {
            Event::JobEnded { job, submitter } => query(
                "UPDATE job SET end_notified = 1 WHERE id = $1 AND submitter = $2 AND end_notified = 0",
            )
            .bind(job)
            .bind(submitter),
            Event::StudyAnswered { study, submitter, agency, answer } => query(
                "UPDATE study_answer SET notified = 1
                 WHERE study = $1 AND agency = $2 AND answer = $3 AND notified = 0
                     AND EXISTS (SELECT 1 FROM study WHERE hash = $1 AND submitter = $4)",
            )
            .bind(study)
            .bind(agency)
            .bind(answer)
            .bind(submitter),
        };
        let is_new = mark.execute(&mut tx).await?.rows_affected() > 0;
        if let Some(notification) = notification.filter(|_| is_new) {
            insert(&mut tx, notification).await?;
        }
        tx.commit().await
    }

    /// Stores a notification about a job, unless one with its identifier exists or the job's submitter has been
    /// revoked meanwhile.
    pub async fn notify_once(
        &self,
        submitter: &str,
        notification: &Notification,
    ) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        let is_submitter =
            query("UPDATE job SET submitter = submitter WHERE id = $1 AND submitter = $2");
        let is_submitter = is_submitter.bind(&notification.subject).bind(submitter);
        if is_submitter.execute(&mut tx).await?.rows_affected() > 0 {
            insert(&mut tx, notification).await?;
        }
        tx.commit().await
    }

    /// Returns a user's notifications, newest first.
    pub async fn notifications(&self, member: &str) -> Result<Vec<Notification>, StoreError> {
        let select =
            "SELECT id, member, at, kind, subject, project, agency, dataset, text, mail_due
             FROM notification WHERE member = $1 ORDER BY at DESC, id";
        let rows = query(select).bind(member).fetch_all(&self.pool).await?;
        map_rows(
            &rows,
            |(id, member, at, kind, subject, project, agency, dataset, text, mail_due)| {
                Ok(Notification {
                    id,
                    member,
                    at,
                    kind,
                    subject,
                    project,
                    agency,
                    dataset,
                    text,
                    mail_due,
                })
            },
        )
    }

    /// Returns the users for whom a notification or a confirmation code has yet to be sent by email.
    pub async fn members_with_mail_due(&self) -> Result<Vec<String>, StoreError> {
        let select = "SELECT member FROM notification WHERE mail_due = 1
             UNION SELECT member FROM mail_setting WHERE pending_address IS NOT NULL AND code IS NULL";
        query_scalar(select).fetch_all(&self.pool).await
    }

    /// Records that these notifications no longer need to be sent by email.
    pub async fn clear_mail_due(&self, ids: &[String]) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        for id in ids {
            let update = "UPDATE notification SET mail_due = 0 WHERE id = $1";
            query(update).bind(id).execute(&mut tx).await?;
        }
        tx.commit().await
    }
}

/// Deletes a revoked user's notifications and email address, so that a later user with the same name gets neither.
pub(crate) async fn delete_for_member(
    tx: &mut Transaction,
    member: &str,
) -> Result<(), StoreError> {
    for delete in
        ["DELETE FROM notification WHERE member = $1", "DELETE FROM mail_setting WHERE member = $1"]
    {
        query(delete).bind(member).execute(&mut *tx).await?;
    }
    Ok(())
}

async fn insert(tx: &mut Transaction, notification: &Notification) -> Result<(), StoreError> {
    let insert = "INSERT INTO notification (id, member, kind, subject, project, agency, dataset, text, at, mail_due)
         VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) ON CONFLICT (id) DO NOTHING";
    let Notification { id, member, at, kind, subject, project, agency, dataset, text, mail_due } =
        notification;
    let texts = [id, member, kind, subject, project, agency, dataset, text];
    let insert = texts.into_iter().fold(query(insert), |insert, text| insert.bind(text));
    insert.bind(*at).bind(*mail_due).execute(&mut *tx).await?;
    let prune = "DELETE FROM notification WHERE member = $1 AND id NOT IN
         (SELECT id FROM notification WHERE member = $1 ORDER BY at DESC, id LIMIT $2)";
    query(prune).bind(member).bind(MAX_NOTIFICATIONS).execute(&mut *tx).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::on_sqlite_and_postgres;
    use crate::{Commit, JobState, StoredAnswer, StoredStudy};

    const ADA: &str = "researcher/ada";

    #[tokio::test]
    async fn each_event_is_notified_once_and_an_email_address_needs_confirmation() {
        on_sqlite_and_postgres(async |store: Store| {
            store.submit("job", "toy", "", ADA, 1, None).await.unwrap();
            let state = Some((JobState::Done, String::new()));
            store.commit("job", &Commit { state, ..Commit::default() }).await.unwrap();
            let (hash, text, submitter) = ([7; 32], String::new(), ADA.to_owned());
            let study = StoredStudy { hash, text, submitter, at: 1, ended_at: None };
            store.put_study(&study).await.unwrap();
            let (agency, answer, message) = ("nih".into(), "yes".into(), String::new());
            let answer = StoredAnswer { agency, answer, until: 0, at: 1, message };
            store.put_answer(&hash, &answer).await.unwrap();
            let events = store.unnotified_events().await.unwrap();
            // Handle both events twice. The second pass must store no notification.
            for (at, event) in (0..).zip(events.iter().chain(&events)) {
                let (id, member) = (format!("n{at}"), ADA.to_owned());
                let notification =
                    Notification { id, member, at, mail_due: true, ..Default::default() };
                store.notify(event, Some(&notification)).await.unwrap();
            }
            let notifications = store.notifications(ADA).await.unwrap();
            let ids: Vec<String> = notifications.into_iter().map(|stored| stored.id).collect();
            assert_eq!(ids, ["n1", "n0"]);
            assert_eq!(store.members_with_mail_due().await.unwrap(), [ADA]);
            store.clear_mail_due(&ids).await.unwrap();
            assert!(store.members_with_mail_due().await.unwrap().is_empty());
            assert_eq!(store.unnotified_events().await.unwrap(), []);
            store.put_answer(&hash, &answer).await.unwrap();
            assert_eq!(store.unnotified_events().await.unwrap().len(), 1);

            // The last argument is the rate limit `(since, max_requests)`. The request count is reset if counting began
            // at or before `since`.
            assert!(store.request_address(ADA, "a@x.example", 100, (0, 2)).await.unwrap());
            store.put_address_code(ADA, "a@x.example", Some([1; 32])).await.unwrap();
            assert!(store.request_address(ADA, "b@x.example", 101, (0, 2)).await.unwrap());
            assert!(!store.request_address(ADA, "c@x.example", 102, (0, 2)).await.unwrap());
            store.put_address_code(ADA, "a@x.example", Some([1; 32])).await.unwrap();
            assert!(
                !store.confirm_address(ADA, [1; 32], 0).await.unwrap(),
                "the code was issued for another address"
            );
            // `confirm_address` accepts only an address that was entered after the time in its last argument. This
            // address was entered at time 101.
            store.put_address_code(ADA, "b@x.example", Some([2; 32])).await.unwrap();
            assert!(
                !store.confirm_address(ADA, [2; 32], 500).await.unwrap(),
                "the code has expired"
            );
            assert!(store.confirm_address(ADA, [2; 32], 0).await.unwrap());
            store.put_wants_mail(ADA, false).await.unwrap();
            let setting = store.mail_setting(ADA).await.unwrap();
            assert_eq!(
                (setting.address.as_deref(), setting.wants_mail),
                (Some("b@x.example"), false)
            );
            assert!(store.request_address(ADA, "c@x.example", 900, (500, 2)).await.unwrap());

            // Also check that an agency's published limits can be replaced and deleted.
            store.put_limits("nih", Some("{}")).await.unwrap();
            store.put_limits("nih", Some("[]")).await.unwrap();
            assert_eq!(store.limits().await.unwrap()["nih"], "[]");
            store.put_limits("nih", None).await.unwrap();
            assert!(store.limits().await.unwrap().is_empty());
        })
        .await;
    }
}
